//! The description of a command, and the lookup by name. Each group's file lists its commands.

use bytes::Bytes;
use replica::Level;
use smallvec::SmallVec;
use std::sync::{Arc, LazyLock};

use super::plan::{Plan, stepless};
use super::types::{DataType, TYPES};
use super::{
    Session, Shared, Started, admin, auth, conditional, connection, errors, expiry, extensions,
    keys, keyspace, server, transactions,
};
use crate::model::store::has_string_steps;
use crate::resp::reply::Reply;
use crate::telemetry::metrics::Watch;

/// Which words of a command are keys, counted with its name as word 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Keys {
    /// The first key, 0 if the command takes none.
    pub(super) first: usize,
    /// The last key; -1 if the words up to the last one may be keys.
    pub(super) last: i64,
    /// Distance between keys.
    pub(super) step: usize,
}

impl Keys {
    /// No key.
    pub(super) const NONE: Self = Self::new(0, 0, 0);
    /// The first argument.
    pub(super) const ONE: Self = Self::new(1, 1, 1);
    /// Every argument.
    pub(super) const ALL: Self = Self::new(1, -1, 1);
    /// Every other argument, beginning with the first.
    pub(super) const PAIRS: Self = Self::new(1, -1, 2);

    const fn new(first: usize, last: i64, step: usize) -> Self {
        Self { first, last, step }
    }
}

/// The flags of a command, as Redis names them.
pub(super) type Flags = &'static [&'static str];

/// It reads what one key holds.
pub(super) const READ: Flags = &["readonly", "fast"];
/// It reads more.
pub(super) const READ_MUCH: Flags = &["readonly"];
/// It changes keys.
pub(super) const WRITE: Flags = &["write"];
/// It is about the connection.
pub(super) const TALK: Flags = &["noscript", "fast"];
/// It is about the connection, and needs no authentication.
pub(super) const OPEN: Flags = &["noscript", "fast", "no_auth"];
/// It is about the cluster or its settings.
pub(super) const ADMIN: Flags = &["admin", "noscript"];

/// Which arguments of a command are values or members of a set.
#[derive(Debug, Clone, Copy)]
pub(super) enum Values {
    None,
    /// The argument after the key.
    Second,
    /// The argument after that.
    Third,
    /// All arguments that are not keys.
    Rest,
}

/// How a command removes data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    /// It reads a key and then removes what it has read.
    AfterRead,
    /// It writes a tombstone without reading.
    Blind,
    /// Its steps remove data or change a deadline at the key's coordinator.
    Steps,
}

/// Starts a command with plain requests, given the words after its name.
type Start = fn(&mut Session, &[Bytes]) -> Started;

/// Parses the words after a command's name into its plan.
type Parse = fn(&Arc<Shared>, &[Bytes]) -> Result<Plan, Reply>;

/// When a command runs its plan as steps. Inside a transaction it always does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Planning {
    Always,
    InTransaction,
    /// It has more than the minimum number of arguments.
    WithOptions,
    /// The command runs as steps at level `Linearizable`, where it must read and write in one step.
    /// It also does so for one key above level `One`, because steps can share the lock.
    IfOrdered,
}

/// One command.
pub(super) struct Spec {
    /// Its name in upper case.
    pub(super) name: &'static str,
    /// How it is written: its name and arguments.
    pub(super) syntax: &'static str,
    /// Words it takes, its name included; `-n` means at least `n`.
    pub(super) arity: i64,
    /// Flags as Redis names them.
    pub(super) flags: Flags,
    /// Which words are keys.
    pub(super) keys: Keys,
    /// The group that Redis documents it in.
    pub(super) group: &'static str,
    /// What it does.
    pub(super) summary: &'static str,
    /// Starts it without a plan.
    pub(super) start: Option<Start>,
    /// Parses it into steps.
    pub(super) plan: Option<Parse>,
    planning: Planning,
    /// The only type that it reads or writes, or `None` if it accepts several.
    pub(super) data_type: Option<&'static DataType>,
    /// Set if it only removes data.
    pub(super) removal: Option<Removal>,
    values: Values,
}

/// A command; its name is the first word of the syntax.
pub(super) const fn command(
    syntax: &'static str,
    arity: i64,
    flags: Flags,
    keys: Keys,
    group: &'static str,
    summary: &'static str,
    start: Start,
) -> Spec {
    Spec {
        keys,
        start: Some(start),
        ..spec(syntax, arity, flags, group, summary)
    }
}

/// Declares a command on one key that has only a plan. By default it runs as steps.
pub(super) const fn planned(
    syntax: &'static str,
    arity: i64,
    flags: Flags,
    group: &'static str,
    summary: &'static str,
    plan: Parse,
) -> Spec {
    spec(syntax, arity, flags, group, summary).with_plan(Planning::Always, plan)
}

const fn spec(
    syntax: &'static str,
    arity: i64,
    flags: Flags,
    group: &'static str,
    summary: &'static str,
) -> Spec {
    Spec {
        name: first_word(syntax),
        syntax,
        arity,
        flags,
        keys: Keys::ONE,
        group,
        summary,
        start: None,
        plan: None,
        planning: Planning::InTransaction,
        data_type: None,
        removal: None,
        values: Values::None,
    }
}

const fn first_word(text: &'static str) -> &'static str {
    let bytes = text.as_bytes();
    let mut end = 0;
    while end < bytes.len() && bytes[end] != b' ' {
        end += 1;
    }
    text.split_at(end).0
}

impl Spec {
    /// Declares the plan that the command runs inside a transaction.
    pub(super) const fn in_transaction(self, plan: Parse) -> Self {
        self.with_plan(Planning::InTransaction, plan)
    }

    /// Declares the plan that the command runs inside a transaction, or if it has options.
    pub(super) const fn with_options(self, plan: Parse) -> Self {
        self.with_plan(Planning::WithOptions, plan)
    }

    /// Runs the plan with [`stepless`] requests, which overlap with a pipelined SET of the key.
    pub(super) const fn plain_outside_transactions(mut self) -> Self {
        self.planning = Planning::InTransaction;
        self
    }

    /// Declares the plan that the command runs in a transaction, and if it is [ordered](Planning).
    pub(super) const fn if_ordered(self, plan: Parse) -> Self {
        self.with_plan(Planning::IfOrdered, plan)
    }

    const fn with_plan(mut self, planning: Planning, plan: Parse) -> Self {
        self.planning = planning;
        self.plan = Some(plan);
        self
    }

    /// Returns whether a command of this many words runs as steps outside a transaction.
    pub(super) fn uses_steps(&self, words: usize, session: &Session) -> bool {
        match self.planning {
            Planning::Always => true,
            Planning::InTransaction => false,
            Planning::WithOptions => words as u64 != self.arity.unsigned_abs(),
            Planning::IfOrdered => match session.level {
                Level::One => false,
                Level::Linearizable => true,
                _ => words == 2 && has_string_steps(session.backend().conflict()),
            },
        }
    }

    /// Parses the words after the command's name into its plan.
    pub(super) fn parse(&self, session: &Session, arguments: &[Bytes]) -> Result<Plan, Reply> {
        self.plan.ok_or_else(errors::mismatch)?(&session.shared, arguments)
    }

    /// Starts the command without steps, given the words after its name.
    pub(super) fn start_plain(&self, session: &mut Session, arguments: &[Bytes]) -> Started {
        if let Some(start) = self.start {
            return start(session, arguments);
        }
        let plan = self.parse(session, arguments);
        let started = plan.and_then(|plan| stepless::start(session.asker(), plan));
        started.unwrap_or_else(Started::from)
    }

    /// Declares the only type that the command reads or writes.
    pub(super) const fn of(mut self, data_type: &'static DataType) -> Self {
        self.data_type = Some(data_type);
        self
    }

    /// Declares that the command only removes data.
    pub(super) const fn removes(mut self, removal: Removal) -> Self {
        self.removal = Some(removal);
        self
    }

    /// Declares the arguments that the limit for values applies to.
    pub(super) const fn with_values(mut self, values: Values) -> Self {
        self.values = values;
        self
    }

    /// Whether the command may have that many words.
    pub(super) fn accepts(&self, words: usize) -> bool {
        let words = i64::try_from(words).unwrap_or(i64::MAX);
        if self.arity < 0 {
            words >= -self.arity
        } else {
            words == self.arity
        }
    }

    /// Whether that word is a key.
    pub(super) fn is_key(&self, index: usize) -> bool {
        let Keys { first, last, step } = self.keys;
        first > 0
            && index >= first
            && (last < 0 || i64::try_from(index).is_ok_and(|index| index <= last))
            && (index - first).is_multiple_of(step)
    }

    /// Whether that word is stored: a value, or a member of a set.
    pub(super) fn is_value(&self, index: usize) -> bool {
        match self.values {
            Values::Second => index == 2,
            Values::Third => index == 3,
            Values::Rest => index > 0 && !self.is_key(index),
            Values::None => false,
        }
    }

    /// Whether it reads or changes what the cluster holds.
    pub(super) fn is_about_data(&self) -> bool {
        self.keys.first > 0 || keyspace::COMMANDS.iter().any(|spec| spec.name == self.name)
    }

    /// Whether it changes keys.
    pub(super) fn is_write(&self) -> bool {
        self.flags.contains(&"write")
    }

    /// Returns whether the command can add data: it is a write and not a removal.
    pub(super) fn adds_data(&self) -> bool {
        self.is_write() && self.removal.is_none()
    }

    /// Whether clients may send it before they have named the password.
    pub(super) fn is_open(&self) -> bool {
        self.flags.contains(&"no_auth")
    }
}

/// The commands that are not listed with a data type.
static GROUPS: &[&[Spec]] = &[
    conditional::COMMANDS,
    keys::COMMANDS,
    expiry::COMMANDS,
    extensions::COMMANDS,
    keyspace::COMMANDS,
    connection::COMMANDS,
    auth::COMMANDS,
    server::COMMANDS,
    admin::COMMANDS,
    transactions::COMMANDS,
];

/// Every command with its [packed] name, sorted by that name.
static INDEX: LazyLock<Vec<(u128, &Spec)>> = LazyLock::new(|| {
    let entry = |spec: &'static Spec| Some((packed(spec.name.as_bytes())?, spec));
    let mut index: Vec<_> = all().filter_map(entry).collect();
    index.sort_unstable_by_key(|(name, _)| *name);
    index
});

/// The position in [`INDEX`] of each packed name.
static POSITIONS: LazyLock<hashbrown::HashMap<u128, usize>> =
    LazyLock::new(|| INDEX.iter().map(|(name, _)| *name).zip(0..).collect());

/// Iterates over all commands.
pub(super) fn all() -> impl Iterator<Item = &'static Spec> {
    let of_types = TYPES.iter().map(|it| it.commands);
    of_types.chain(GROUPS.iter().copied()).flatten()
}

/// Packs a name in upper case into a number. Returns `None` if it is too long for a command.
fn packed(name: &[u8]) -> Option<u128> {
    // The leading 1 keeps names with leading zero bytes distinct.
    let push = |packed: u128, byte: &u8| packed << 8 | u128::from(byte.to_ascii_uppercase());
    (name.len() < size_of::<u128>()).then(|| name.iter().fold(1, push))
}

fn position(name: &[u8]) -> Option<usize> {
    POSITIONS.get(&packed(name)?).copied()
}

/// Starts timing the command with this name, in any case. Unknown commands are counted together.
pub(crate) fn watch(name: &[u8]) -> Watch {
    match position(name) {
        Some(position) => Watch::begin(position + 1, INDEX[position].1.name),
        None => Watch::begin(0, "UNKNOWN"),
    }
}

/// What a command can change.
pub(crate) enum Reach<'a> {
    /// The command only reads, or is unknown.
    Nothing,
    Keys(SmallVec<[&'a [u8]; 1]>),
    /// The command changes all keys, or the meaning of later commands.
    Everything,
}

/// Returns what a command can change, given its name and arguments.
pub(crate) fn reach(words: &[Vec<u8>]) -> Reach<'_> {
    match words.first().and_then(|name| find(name)) {
        None => Reach::Nothing,
        Some(spec) if spec.flags.contains(&"readonly") => Reach::Nothing,
        Some(spec) if spec.keys == Keys::NONE => Reach::Everything,
        Some(spec) => {
            let keys = (0..words.len()).filter(|index| spec.is_key(*index));
            Reach::Keys(keys.map(|index| &words[index][..]).collect())
        }
    }
}

/// Looks a command up, whatever the case of its name.
pub(super) fn find(name: &[u8]) -> Option<&'static Spec> {
    Some(INDEX[position(name)?].1)
}
