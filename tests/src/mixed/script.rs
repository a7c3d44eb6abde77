//! Draws the requests of a round.

use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::collections::VecDeque;

use super::history::Pattern;
use super::model::{Command, Kind, STRING_UNIT, State, Value};

/// The time within which an acknowledged write reaches all replicas.
const SETTLE_MS: u64 = 300;

/// A command or a transaction that a client will send.
#[derive(Debug)]
pub(super) struct Planned {
    /// The pause after the client's previous reply.
    pub(super) pause_ms: u64,
    pub(super) commands: Vec<Command>,
}

/// The requests of one client, in order.
pub(super) type Script = VecDeque<Planned>;

/// The source of the requests on one key.
#[derive(Debug)]
pub(super) struct Scripts {
    rng: ChaCha8Rng,
    has_types: bool,
    /// The longest pause that still lets requests overlap.
    jitter_ms: u64,
    /// Whether a request may start before the previous one has reached all replicas.
    is_hasty: bool,
    /// The number of strings so far. Each is written once.
    strings: i64,
}

impl Scripts {
    pub(super) fn new(mut rng: ChaCha8Rng, has_types: bool, jitter_ms: u64) -> Self {
        Self {
            is_hasty: rng.random_bool(0.5),
            rng,
            has_types,
            jitter_ms,
            strings: 0,
        }
    }

    /// Draws the clients of a round on a key that is in `state`.
    pub(super) fn round(&mut self, state: &State) -> (Pattern, Vec<Script>) {
        let kind = match state.kind() {
            Some(kind) if self.has_types && self.rng.random_bool(0.6) => kind,
            _ => self.kind(),
        };
        let (pattern, clients) = match self.rng.random_range(0..10) {
            0..2 if state.kind().is_none() => (Pattern::Lock, 3),
            0..7 if state.kind().is_none() => (Pattern::Sequence, 1),
            0..3 => (Pattern::Sequence, 1),
            _ => (Pattern::Race, self.pick(&[2, 2, 3, 4])),
        };
        let jitter_ms = self.pick(&[3, 10, self.jitter_ms]);
        let scripts = (0..clients).map(|_| {
            let mut script = match pattern {
                Pattern::Lock => (0..4).flat_map(|_| self.lock()).collect(),
                Pattern::Sequence => (0..self.pick(&[1, 3, 4]))
                    .map(|_| self.request(kind, state))
                    .collect(),
                Pattern::Race => Script::from([self.request(kind, state)]),
            };
            script[0].pause_ms = self.rng.random_range(1..=jitter_ms);
            script
        });
        (pattern, scripts.collect())
    }

    /// Draws a transaction that reads everything about the key.
    pub(super) fn inspection(&mut self) -> Script {
        let mut commands = vec![Command::Get, Command::Deadline];
        if self.has_types {
            commands.extend([Command::Members, Command::Fields]);
        }
        let pause_ms = self.pause_ms();
        [Planned { pause_ms, commands }].into()
    }

    /// Draws an attempt to take the lock, and the release that follows if it succeeds.
    fn lock(&mut self) -> [Planned; 2] {
        let token = self.string();
        let release = self.pick(&[
            Command::Del,
            Command::Del,
            Command::GetDel,
            Command::DelIfEq(token),
        ]);
        [(Command::SetNx(token), 3), (release, 4)].map(|(command, trips)| Planned {
            pause_ms: self.rng.random_range(1..=trips * self.jitter_ms),
            commands: vec![command],
        })
    }

    fn request(&mut self, usual: Kind, state: &State) -> Planned {
        let kind = if self.rng.random_bool(0.9) {
            usual
        } else {
            self.kind()
        };
        let write = self.write(kind, state);
        let expire = Command::Expire(self.ttl_ms());
        let read = match kind {
            Kind::String | Kind::Counter => Command::Get,
            Kind::Set => Command::Members,
            Kind::Hash => Command::Fields,
        };
        let commands = match self.rng.random_range(0..26) {
            0..10 => vec![write],
            10..16 if state.kind().is_none() => vec![write],
            10..14 => vec![Command::Del],
            14..17 => vec![expire],
            17 => vec![self.pick(&[Command::Persist, Command::Deadline])],
            18 => vec![read],
            19 => vec![read, write],
            20 => vec![write, expire],
            _ => vec![Command::Del, write],
        };
        let pause_ms = self.pause_ms();
        Planned { pause_ms, commands }
    }

    fn write(&mut self, kind: Kind, state: &State) -> Command {
        let value = self.string();
        let ttl_ms = self.ttl_ms();
        let item = self.pick(&[1, 1, 2]);
        let by = self.rng.random_range(1..1_000);
        let expected = match state.value {
            Value::Number(number) => number,
            _ => value - STRING_UNIT,
        };
        let add = Command::SAdd(item);
        let increment = Command::HIncrBy(item, by);
        match kind {
            Kind::String => self.pick(&[
                Command::Set(value),
                Command::Set(value),
                Command::SetPx(value, ttl_ms),
                Command::SetNx(value),
                Command::SetIfEq(value, expected),
                Command::GetSet(value),
                Command::GetDel,
                Command::DelIfEq(expected),
                Command::IncrBy(by),
            ]),
            Kind::Counter => Command::IncrBy(by),
            Kind::Set => self.pick(&[add, add, Command::SRem(item)]),
            Kind::Hash => self.pick(&[
                increment,
                increment,
                Command::HSet(item, value),
                Command::HDel(item),
            ]),
        }
    }

    fn kind(&mut self) -> Kind {
        if self.has_types {
            self.pick(&[
                Kind::String,
                Kind::String,
                Kind::Counter,
                Kind::Set,
                Kind::Hash,
                Kind::Hash,
            ])
        } else {
            Kind::String
        }
    }

    const fn string(&mut self) -> i64 {
        self.strings += 1;
        self.strings * STRING_UNIT
    }

    /// Draws a time to live that ends within a few rounds, or after the run.
    fn ttl_ms(&mut self) -> u64 {
        self.pick(&[1, 1_000]) * self.rng.random_range(500..2_000)
    }

    fn pause_ms(&mut self) -> u64 {
        if self.is_hasty {
            self.pick(&[1, 1, 10, SETTLE_MS])
        } else {
            SETTLE_MS
        }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.random_range(0..choices.len())]
    }
}
