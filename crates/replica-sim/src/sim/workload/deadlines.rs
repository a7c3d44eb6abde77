//! Registers whose deadlines race with puts, deletes and atomic operations.

use bytes::Bytes;
use rand::RngExt as _;

use super::Operation;
use super::atomic::first_result;
use super::clients::{CommandOf, Draw, Model, Record};
use super::elements::{Effect, Found, NEVER, Rules};
use replica_proto::api::{Command, Mode, Outcome};
use replica_proto::policies::register::{Expiry, Register, RegisterCell, RegisterWrite, Step};

/// A step with this value writes a value that lives for [`LEASE_MS`].
pub(in crate::sim) const LEASE: &[u8] = b"lease";
pub(in crate::sim) const LEASE_MS: u64 = 600;

/// A step with this value extends a deadline beyond the end of the run.
pub(in crate::sim) const EXTENSION: &[u8] = b"extension";

const LONG_MS: u64 = 1_000_000;

#[derive(Debug)]
pub(in crate::sim) struct ExpiringRegisters {
    written: u64,
    has_atomic_operations: bool,
}

impl ExpiringRegisters {
    pub(in crate::sim) const fn new(seed: u64) -> Self {
        Self {
            written: 0,
            has_atomic_operations: seed.is_multiple_of(4),
        }
    }
}

/// Draws a deadline that passes within a request, within a run, or never.
pub(super) fn draw_deadline<C>(draw: &mut Draw<'_, C>) -> u64 {
    let ttl_ms = match &draw.operation {
        Operation::Put(value) if value == LEASE => LEASE_MS,
        Operation::Put(value) if value == EXTENSION => LONG_MS,
        _ => [10, 150, 400, 1_000, 2_000, LONG_MS][draw.rng.random_range(0..6)],
    };
    draw.unix_ms + ttl_ms
}

impl Model for ExpiringRegisters {
    type Policy = Register;
    type Action = Effect;
    const USES_SESSIONS: bool = false;

    fn draw(&mut self, draw: &mut Draw<'_, RegisterCell>) -> (CommandOf<Self>, Effect) {
        self.written += 1;
        let key = draw.key.clone();
        let value = self.written.to_string();
        let deadline_ms = draw_deadline(draw);
        let mut effect = Effect::default();
        let mut choice = draw
            .rng
            .random_range(if draw.is_trial { 0..1 } else { 0..12 });
        let is_atomic = self.has_atomic_operations && !draw.is_trial && draw.rng.random_bool(0.3);
        let expiry = Expiry::At(deadline_ms);
        if draw.puts(EXTENSION) {
            choice = 5;
        } else if !draw.is_trial && draw.held.dot().is_none() {
            draw.operation = Operation::Put(Bytes::new());
            choice = 1;
        }
        let write = match (&draw.operation, choice) {
            (Operation::Get, _) => {
                effect.found = Some(Found::default());
                if choice < 6 {
                    return (Command::get(key), effect);
                }
                Step::Get.into()
            }
            (Operation::Delete, 0..3) => RegisterWrite::delete(),
            (Operation::Delete, 3..6) => Step::delete().into(),
            (Operation::Put(_), 0) => RegisterWrite::put(value),
            (Operation::Put(_), 1..5) if is_atomic => RegisterWrite::put_if_absent(value, expiry),
            (Operation::Put(_), 1..5) => Step::put(value, expiry).into(),
            (Operation::Put(_), 5..11) => Step::expire(expiry).into(),
            _ => Step::persist().into(),
        };
        match (&write, write.steps()) {
            (RegisterWrite::Put { .. }, _) => effect.adds.push(self.written),
            (_, [Step::Put { .. }]) => {
                effect.adds = vec![self.written];
                effect.deadline_ms = Some(deadline_ms);
            }
            (_, [Step::SetDeadline { expiry: new, .. }]) => {
                effect.deadline_ms = Some(if *new == expiry { deadline_ms } else { NEVER });
            }
            _ => {}
        }
        let amends = effect.deadline_ms.is_some() && effect.adds.is_empty();
        effect.clears = effect.found.is_none() && !amends;
        if amends && is_atomic {
            (Command::execute(key, write, Mode::Atomic), effect)
        } else {
            (write.into_command(key), effect)
        }
    }

    fn note(effect: &mut Effect, outcome: &Outcome<RegisterCell>) -> Option<CommandOf<Self>> {
        if effect.found.is_some() {
            effect.set_found(first_result(outcome).value.as_ref().map(number_of));
        }
        None
    }

    fn judge(&self, records: &[&Record<Effect>]) -> Option<Vec<String>> {
        Some(Rules::new(records).of_register())
    }

    fn removal(key: Bytes) -> CommandOf<Self> {
        RegisterWrite::from(Step::expire(Expiry::After(20))).into_command(key)
    }
}

pub(super) fn number_of(text: &Bytes) -> u64 {
    let number = std::str::from_utf8(text).ok().and_then(|t| t.parse().ok());
    number.expect("clients write only numbers")
}
