//! The clients of a [`Feature`](crate::sim::Feature): their sessions, and the record of their
//! requests. A [`Model`] chooses the commands and judges the record.

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Debug};

use super::{Answer, Kind, Open, Operation, Task, Workload};
use crate::sim::oracle::Simulated;
use crate::sim::schedule::Schedule;
use crate::sim::simulation::Simulation;
use replica_proto::api::{
    ClockKind, Command, Guarantees, Level, NodeId, Outcome, Policy, Request, RequestError, Session,
};

/// The number of sessions that are open at a time.
const SESSIONS: usize = 3;

/// The time within which an idle cluster must have collected all garbage.
const COLLECTION_MS: u64 = 60_000;

pub(in crate::sim) type CellOf<M> = <<M as Model>::Policy as Policy>::Cell;
pub(in crate::sim) type CommandOf<M> = Command<<<M as Model>::Policy as Policy>::Write>;

/// The commands and the guarantees of one workload.
pub(in crate::sim) trait Model {
    type Policy: Simulated;

    /// The meaning of a request, with its results once it has succeeded.
    type Action: Debug;

    /// The levels of the liveness check.
    const LEVELS: &'static [Level] = &[Level::One, Level::Quorum, Level::All];

    const USES_SESSIONS: bool = true;

    /// Whether most runs replace each key with a fresh one after a few requests. A write with an
    /// unknown outcome explains many results, and a later write hides a loss, but only for its key.
    const ROTATES_KEYS: bool = true;

    /// Chooses a request, and may change its level.
    fn draw(&mut self, draw: &mut Draw<'_, CellOf<Self>>) -> (CommandOf<Self>, Self::Action);

    /// Adds the results of a request to its action. Returns the request that continues the action.
    fn note(action: &mut Self::Action, outcome: &Outcome<CellOf<Self>>) -> Option<CommandOf<Self>>;

    /// Returns the violations in the records of one key, or `None` if they cannot be decided.
    fn judge(&self, records: &[&Record<Self::Action>]) -> Option<Vec<String>>;

    /// Returns the command after which nothing must remain of `key`.
    fn removal(key: Bytes) -> CommandOf<Self>;

    /// Returns whether the record's error is allowed in a run without faults.
    fn may_fail(_: &Record<Self::Action>) -> bool {
        false
    }

    /// Checks a state that a replica holds at any time.
    fn check_cell(_: &CellOf<Self>) -> Result<(), String> {
        Ok(())
    }
}

/// The inputs from which a [`Model`] chooses a request.
pub(in crate::sim) struct Draw<'a, C> {
    pub(super) rng: &'a mut ChaCha8Rng,
    pub(super) key: Bytes,
    pub(super) operation: Operation,
    pub(super) level: Level,
    /// Whether the request must be a single, simple one at the given level.
    pub(super) is_trial: bool,
    /// The key's state at a random replica. It suggests values to compare with or to remove.
    pub(super) held: C,
    pub(super) unix_ms: u64,
}

impl<C> Draw<'_, C> {
    pub(super) fn puts(&self, value: &[u8]) -> bool {
        matches!(&self.operation, Operation::Put(put) if put == value)
    }
}

/// One action of a client. Moments are positions in the order of all invocations and replies.
#[derive(Debug)]
pub(in crate::sim) struct Record<A> {
    pub(super) key: Bytes,
    pub(super) node: NodeId,
    pub(super) level: Level,
    pub(super) session: Option<usize>,
    pub(super) action: A,
    /// Whether the command is a [`Command::Write`].
    pub(super) is_plain_write: bool,
    pub(super) invoked: u64,
    /// The moment at which the action succeeded.
    pub(super) completed: Option<u64>,
    pub(super) error: Option<RequestError>,
    /// Whether the action has changed the key or may still do so.
    pub(super) may_take_effect: bool,
    /// The lowest reading of any wall clock during the action.
    pub(super) earliest_ms: u64,
    /// The highest reading of any wall clock up to the completion.
    pub(super) latest_ms: u64,
}

/// The clients of one run.
pub(in crate::sim) struct Clients<M: Model> {
    model: M,
    records: Vec<Record<M::Action>>,
    open: Open<usize>,
    /// All sessions so far, and the indexes of those that are neither busy nor abandoned.
    sessions: Vec<Session>,
    idle: Vec<usize>,
    mixes: bool,
    /// The number of requests after which a key is replaced, and the requests for each key so far.
    key_lifetime: u64,
    uses: BTreeMap<Bytes, u64>,
    moment: u64,
    latest_ms: u64,
    unjudged: usize,
    violations: Vec<String>,
}

impl<M: Model> Clients<M> {
    pub(in crate::sim) fn new(model: M) -> Self {
        Self {
            model,
            records: Vec::new(),
            open: Open::default(),
            sessions: Vec::new(),
            idle: Vec::new(),
            mixes: false,
            key_lifetime: u64::MAX,
            uses: BTreeMap::new(),
            moment: 0,
            latest_ms: 0,
            unjudged: 0,
            violations: Vec::new(),
        }
    }

    /// Counts a use of `key`, and returns the key that currently replaces it.
    fn rotate(&mut self, key: Bytes) -> Bytes {
        let uses = self.uses.entry(key.clone()).or_default();
        let generation = *uses / self.key_lifetime;
        *uses += 1;
        match generation {
            0 => key,
            _ => [&key[..], generation.to_string().as_bytes()]
                .concat()
                .into(),
        }
    }

    fn send(
        &mut self,
        simulation: &mut Simulation<M::Policy>,
        node: NodeId,
        index: usize,
        command: CommandOf<M>,
    ) {
        let record = &self.records[index];
        let request = match record.session {
            Some(session) => self.sessions[session].request(command, record.level),
            None => Request::new(command, record.level),
        };
        self.open.push(simulation.ask(node, request), index);
    }

    /// Records a reply, and returns the request that continues the action.
    fn note(&mut self, index: usize, result: Answer<M::Policy>) -> Option<CommandOf<M>> {
        let record = &mut self.records[index];
        match result {
            Ok(outcome) => {
                if let Some(session) = record.session {
                    let noted = self.sessions[session].note(&record.key, &outcome);
                    noted.expect("the token of a short run is small");
                }
                if let Some(next) = M::note(&mut record.action, &outcome) {
                    return Some(next);
                }
                self.moment += 1;
                record.completed = Some(self.moment);
                record.latest_ms = self.latest_ms;
                if let Outcome::Executed { took_effect, .. } = outcome {
                    record.may_take_effect = took_effect;
                }
            }
            Err(error) => {
                record.may_take_effect &= error.may_take_effect();
                if let (RequestError::SessionLost { .. }, Some(lost)) = (&error, record.session) {
                    let mut session = self.sessions[lost].clone();
                    *session.token_mut() = replica_proto::api::Token::default();
                    record.session = Some(self.sessions.len());
                    self.sessions.push(session);
                }
                record.error = Some(error);
            }
        }
        self.idle.extend(record.session);
        None
    }

    fn keys(&self) -> Vec<Bytes> {
        let keys: BTreeSet<_> = self.records.iter().map(|record| &record.key).collect();
        keys.into_iter().cloned().collect()
    }

    fn wait_for_replies(&mut self, simulation: &mut Simulation<M::Policy>) {
        let end_ms = simulation.now_ms() + COLLECTION_MS;
        while !self.open.tickets.is_empty() && simulation.now_ms() < end_ms {
            simulation.run_for(10);
            self.poll(simulation);
        }
    }

    /// Removes all keys, and checks that the replicas then keep nothing.
    fn check_collection(simulation: &mut Simulation<M::Policy>, keys: &[Bytes]) -> Option<String> {
        // The request of a client whose node has crashed can take effect until it times out.
        if simulation.has_pending() {
            simulation.run_for(simulation.config().request_timeout_ms);
        }
        let end_ms = simulation.now_ms() + COLLECTION_MS;
        let is_hybrid = matches!(simulation.config().clock, ClockKind::Hybrid { .. });
        let mut present = keys.to_vec();
        loop {
            // A clock that was ahead can make a removal fail for a while.
            present.retain(|key| {
                let request = Request::new(M::removal(key.clone()), Level::All);
                let ticket = simulation.ask(first_node(simulation), request);
                simulation.wait(ticket).is_err()
            });
            simulation.run_for(simulation.config().sync_interval_ms);
            let left = simulation.running_partitions().find(|partition| {
                partition.replica().map().entry_count() > 0 || partition.has_fences_or_histories()
            })?;
            // A hybrid clock reaches a timestamp beyond its drift bound only with a later write.
            let is_ahead = |key: &Bytes| {
                left.explain(key)
                    .tombstone
                    .is_some_and(|t| t.own_clock.is_some())
            };
            if is_hybrid && present.is_empty() {
                present.extend(keys.iter().find(|key| is_ahead(key)).cloned());
            }
            if simulation.now_ms() >= end_ms {
                let entries: Vec<_> = left.replica().map().entries().collect();
                return Some(format!(
                    "{} has not collected its garbage: entries {entries:?}, fences or histories: {}",
                    left.config().node,
                    left.has_fences_or_histories(),
                ));
            }
        }
    }
}

impl<M: Model> Workload<M::Policy> for Clients<M> {
    fn set_up(&mut self, schedule: &Schedule) {
        let session = Session::new(schedule.node.placement(), Guarantees::default());
        self.sessions = vec![session; SESSIONS];
        self.idle = (0..SESSIONS).collect();
        self.mixes = schedule.mixes && !schedule.seed.is_multiple_of(3);
        if M::ROTATES_KEYS && schedule.seed % 13 < 9 {
            self.key_lifetime = 3 + schedule.seed % 13;
        }
    }

    fn levels(&self) -> &'static [Level] {
        M::LEVELS
    }

    fn start(&mut self, simulation: &mut Simulation<M::Policy>, task: Task) {
        let node = task.node;
        let is_trial = matches!(task.kind, Kind::Trial { .. });
        let level = match task.kind {
            Kind::Trial { level, .. } => level,
            _ => match simulation.rng().random_range(0..10) {
                0..3 if self.mixes => Level::One,
                3 if self.mixes => Level::All,
                _ => Level::Quorum,
            },
        };
        let key = if is_trial {
            task.key
        } else {
            self.rotate(task.key)
        };
        let mut held = simulation.held(&key);
        let unix_ms = simulation.unix_ms();
        let rng = simulation.rng();
        let uses_session =
            M::USES_SESSIONS && !is_trial && !self.idle.is_empty() && rng.random_bool(0.5);
        let session = if uses_session {
            Some(self.idle.remove(0))
        } else {
            None
        };
        held.truncate(rng.random_range(1..=held.len().max(1)));
        let mut draw = Draw {
            rng,
            key: key.clone(),
            operation: task.operation,
            level,
            is_trial,
            held: held.pop().map(|(_, cell)| cell).unwrap_or_default(),
            unix_ms,
        };
        let (command, action) = self.model.draw(&mut draw);
        self.moment += 1;
        self.records.push(Record {
            key,
            node,
            level: draw.level,
            session,
            action,
            is_plain_write: matches!(command, Command::Write { .. }),
            invoked: self.moment,
            completed: None,
            error: None,
            may_take_effect: command.is_write(),
            earliest_ms: u64::MAX,
            latest_ms: u64::MAX,
        });
        self.send(simulation, node, self.records.len() - 1, command);
        self.poll(simulation);
    }

    fn poll(&mut self, simulation: &mut Simulation<M::Policy>) {
        self.latest_ms = simulation.clocks_ms().fold(self.latest_ms, u64::max);
        let earliest_ms = simulation.clocks_ms().min().unwrap_or(0);
        for (_, index) in &self.open.tickets {
            let record = &mut self.records[*index];
            record.earliest_ms = record.earliest_ms.min(earliest_ms);
        }
        let replies = self.open.take(simulation);
        let has_replies = !replies.is_empty();
        for (index, result) in replies {
            if let Some(next) = self.note(index, result) {
                let nodes: Vec<NodeId> = simulation.node_ids().collect();
                let node = nodes[simulation.rng().random_range(0..nodes.len() as u32) as usize];
                self.send(simulation, node, index, next);
            }
        }
        if has_replies {
            for partition in simulation.running_partitions() {
                let cells = partition.replica().map().entries();
                (self.violations).extend(cells.filter_map(|(_, cell)| M::check_cell(cell).err()));
            }
            self.poll(simulation);
        }
    }

    fn note_converged(&mut self, simulation: &mut Simulation<M::Policy>) {
        self.wait_for_replies(simulation);
        let node = first_node(simulation);
        let kind = Kind::Trial {
            client: 0,
            level: Level::All,
        };
        for key in self.keys() {
            self.start(simulation, Task::new(node, key, Operation::Get, kind));
        }
        self.wait_for_replies(simulation);
    }

    fn failures(&self) -> Vec<String> {
        let failed = self.records.iter().filter(|record| record.error.is_some());
        let failed = failed.filter(|record| !M::may_fail(record));
        let failed = failed.map(|record| format!("a request fails without faults: {record}"));
        failed.collect()
    }

    fn check(&mut self, simulation: &mut Simulation<M::Policy>, _: &[Bytes]) -> Vec<String> {
        let mut found = std::mem::take(&mut self.violations);
        let keys = self.keys();
        for key in &keys {
            let records: Vec<_> = self.records.iter().filter(|r| r.key == *key).collect();
            match self.model.judge(&records) {
                Some(violations) => found.extend(violations),
                None => self.unjudged += 1,
            }
        }
        found.extend(Self::check_collection(simulation, &keys));
        found
    }

    fn tally(&self, _: &Simulation<M::Policy>) -> (usize, usize) {
        self.open.tally()
    }

    fn unjudged(&self) -> usize {
        self.unjudged
    }
}

fn first_node<P: Simulated>(simulation: &Simulation<P>) -> NodeId {
    simulation.node_ids().next().expect("a cluster has a node")
}

impl<A: Debug> fmt::Display for Record<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} of {:?} through {} at level {:?}",
            self.action, self.key, self.node, self.level
        )?;
        if let Some(session) = self.session {
            write!(f, " in session {session}")?;
        }
        write!(f, " at {}..", self.invoked)?;
        match (self.completed, &self.error) {
            (Some(completed), _) => write!(f, "{completed}"),
            (None, Some(error)) => write!(f, " ({error})"),
            (None, None) => Ok(()),
        }
    }
}
