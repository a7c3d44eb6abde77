//! Decides which commands of a load are sent, and which are sent again. It does no I/O.
//!
//! The final state is that of executing the loaded rows in order, because of three rules:
//!
//! 1. A command waits until the earlier commands on its keys are finished. Only commands that
//!    commute, or that overwrite each other, are in flight together.
//! 2. After a transient failure, nothing is sent until every reply has arrived. The commands
//!    are then sent in their original order.
//! 3. A command that succeeds removes what it has overwritten from the commands that await a retry.
//!
//! For example, `HSET k a 1 b 1` is refused while `HSET k a 2` is in flight and `DEL k` waits. The
//! second command succeeds, so the retry is `HSET k b 1`. Only its reply releases `DEL k`.

use hashbrown::HashMap;
use std::collections::{BTreeSet, VecDeque};

use super::command::{Command, key_note};
use super::effect::Effect;
use super::stragglers::Stragglers;
use super::turns::{Number, Turns};
use crate::cli::patience::Failure;
use crate::cli::rows::{Words, memory_of};

/// The limit on unfinished commands. It is enough to fill the nodes' group commits.
const WINDOW_COMMANDS: usize = 512;
/// The limit on the arguments of unfinished commands. Further pieces of large collections would
/// wait in the node until their requests time out.
const WINDOW_ARGUMENTS: usize = 16 * 1024;
/// The limit on the memory of unfinished commands. By default, a node takes half as much from one
/// connection.
const WINDOW_BYTES: usize = 32 * 1024 * 1024;

/// How the connected node executes writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// The node coordinates every write.
    Direct,
    /// The node may forward a write.
    Forwarded,
    /// The node may forward a write, and two replicas would keep the same string as two siblings.
    ForwardedToSiblings,
}

/// The outcome of a row.
pub(super) struct Verdict {
    pub(super) line: u64,
    /// The size of a loaded row, or the reason why the row is not loaded.
    pub(super) result: Result<u64, String>,
}

/// Whether a reply has brought the load closer to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Progress,
    /// The cluster is unavailable. The caller MUST NOT send until no command is in flight.
    Setback,
}

/// A row with unfinished commands.
struct Row {
    verdict: Verdict,
    unfinished: usize,
    may_have_effect: bool,
}

struct Pending {
    command: Command,
    /// The number of the row's first command.
    row: Number,
    /// The number of subjects on which the command still waits for earlier commands.
    waits: usize,
    /// The command's share of the window, which stays the same if the command shrinks.
    arguments: usize,
    bytes: usize,
}

/// The unfinished commands of a load.
pub(super) struct Window {
    route: Route,
    rows: HashMap<Number, Row>,
    pending: HashMap<Number, Pending>,
    turns: Turns,
    /// The commands that wait for no earlier command, and are not in flight.
    ready: BTreeSet<Number>,
    /// The ready commands that await a retry.
    failed: BTreeSet<Number>,
    in_flight: VecDeque<Number>,
    stragglers: Stragglers,
    verdicts: Vec<Verdict>,
    /// The command that must become ready before the window takes another row.
    gate: Option<Number>,
    next: Number,
    arguments: usize,
    bytes: usize,
}

impl Window {
    pub(super) fn new(route: Route) -> Self {
        Self {
            route,
            rows: HashMap::new(),
            pending: HashMap::new(),
            turns: Turns::default(),
            ready: BTreeSet::new(),
            failed: BTreeSet::new(),
            in_flight: VecDeque::new(),
            stragglers: Stragglers::default(),
            verdicts: Vec::new(),
            gate: None,
            next: 0,
            arguments: 0,
            bytes: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn has_room(&self) -> bool {
        let gate = self.gate.and_then(|number| self.pending.get(&number));
        gate.is_none_or(|it| it.waits == 0)
            && self.pending.len() < WINDOW_COMMANDS
            && self.arguments < WINDOW_ARGUMENTS
            && self.bytes < WINDOW_BYTES
    }

    pub(super) fn awaits_reply(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Adds a row of `size` bytes behind all others.
    pub(super) fn add(&mut self, line: u64, size: u64, pieces: Vec<Words>) {
        let first = self.next;
        let row = Row {
            verdict: Verdict {
                line,
                result: Ok(size),
            },
            unfinished: pieces.len(),
            may_have_effect: false,
        };
        self.rows.insert(first, row);
        for words in pieces {
            let number = self.next;
            self.next += 1;
            let mut pending = Pending {
                row: first,
                waits: 0,
                arguments: words.len(),
                bytes: memory_of(&words),
                command: Command::new(words),
            };
            for &(subject, company) in &pending.command.claims {
                pending.waits += usize::from(self.turns.join(subject, company, number));
            }
            if pending.waits == 0 {
                self.ready.insert(number);
            }
            self.arguments += pending.arguments;
            self.bytes += pending.bytes;
            self.pending.insert(number, pending);
        }
    }

    /// Takes no more rows until the latest command is ready to be sent.
    pub(super) const fn close_gate(&mut self) {
        self.gate = self.next.checked_sub(1);
    }

    /// Returns the next command to send, which then counts as in flight.
    pub(super) fn poll_command(&mut self) -> Option<&Words> {
        let number = self.ready.pop_first()?;
        self.failed.remove(&number);
        self.in_flight.push_back(number);
        Some(&self.pending[&number].command.words)
    }

    /// Returns the verdicts on the rows that were finished since the last call.
    pub(super) fn take_verdicts(&mut self) -> Vec<Verdict> {
        std::mem::take(&mut self.verdicts)
    }

    /// Handles the reply to the oldest command in flight.
    pub(super) fn handle_reply(&mut self, reply: Result<(), &str>) -> Step {
        let number = self.in_flight.pop_front().expect("a command is in flight");
        let Err(message) = reply else {
            self.handle_success(number);
            return Step::Progress;
        };
        let failure = Failure::of(message);
        let is_retried = match failure {
            Failure::Transient => true,
            Failure::Uncertain => self.handle_uncertain(number),
            Failure::Permanent => false,
        };
        if is_retried {
            self.ready.insert(number);
            self.failed.insert(number);
        } else if failure == Failure::Permanent && self.row_of(number).may_have_effect {
            let flaw =
                format!("refused: {message}; an earlier attempt or part may have taken effect");
            self.finish(number, Some(flaw));
        } else {
            self.finish(number, Some(format!("refused: {message}")));
        }
        match failure {
            Failure::Transient | Failure::Uncertain => Step::Setback,
            Failure::Permanent => Step::Progress,
        }
    }

    /// Marks all unfinished rows as not loaded.
    pub(super) fn abandon(&mut self) {
        for number in std::mem::take(&mut self.in_flight) {
            self.row_of(number).may_have_effect = true;
        }
        let mut numbers: Vec<Number> = self.pending.keys().copied().collect();
        numbers.sort_unstable();
        for number in numbers {
            let reason = if self.row_of(number).may_have_effect {
                "not confirmed, but may have taken effect"
            } else {
                "not loaded"
            };
            self.finish(number, Some(reason.into()));
        }
        self.ready.clear();
        self.failed.clear();
    }

    fn handle_success(&mut self, number: Number) {
        self.row_of(number).may_have_effect = true;
        let threat = self
            .stragglers
            .threat_to(number, &self.pending[&number].command);
        let doubt = threat.map(|line| {
            format!("written, but the UNCERTAIN write of line {line} may still override it")
        });
        let failed: Vec<Number> = self.failed.range(..number).copied().collect();
        for earlier in failed {
            if let [Some(retry), Some(done)] = self.pending.get_disjoint_mut([&earlier, &number])
                && retry.command.yield_to(&done.command)
            {
                self.ready.remove(&earlier);
                self.failed.remove(&earlier);
                self.finish(earlier, None);
            }
        }
        self.finish(number, doubt);
    }

    /// Records that a command may take effect, and returns whether it may be sent again.
    fn handle_uncertain(&mut self, number: Number) -> bool {
        let row = self.row_of(number);
        row.may_have_effect = true;
        let line = row.verdict.line;
        let command = &self.pending[&number].command;
        if self.route != Route::Direct {
            self.stragglers.add(number, line, command);
        }
        let adds_sibling = self.route == Route::ForwardedToSiblings
            && matches!(command.effect, Effect::SetString(_) | Effect::SetStrings);
        command.effect.is_idempotent() && !adds_sibling
    }

    /// Removes a command that waits for no other. A row's first `flaw` becomes the row's error.
    fn finish(&mut self, number: Number, flaw: Option<String>) {
        let done = self.pending.remove(&number).expect("it is pending");
        debug_assert_eq!(done.waits, 0, "command {number} has had its turn");
        self.arguments -= done.arguments;
        self.bytes -= done.bytes;
        for &(subject, _) in &done.command.claims {
            for next in self.turns.leave(subject) {
                let waiting = self.pending.get_mut(&next).expect("it is pending");
                waiting.waits -= 1;
                if waiting.waits == 0 {
                    self.ready.insert(next);
                }
            }
        }
        let row = self.rows.get_mut(&done.row).expect("it is unfinished");
        if let (Ok(_), Some(flaw)) = (&row.verdict.result, flaw) {
            row.verdict.result = Err(flaw + &key_note(&done.command.words));
        }
        row.unfinished -= 1;
        if row.unfinished == 0 {
            let row = self.rows.remove(&done.row);
            self.verdicts.extend(row.map(|row| row.verdict));
        }
    }

    fn row_of(&mut self, number: Number) -> &mut Row {
        let row = self.pending[&number].row;
        self.rows.get_mut(&row).expect("it is unfinished")
    }
}
