//! Devices with two versions of a struct, in the simulator.

use crdt::laws::{Choices, Generate, Sample};
use crdt::{Crdt, Edit, OrMap, Text, TotalWinsCounter, Unknown};
use replica::sim::DocumentTest;

#[derive(Crdt)]
#[crdt(rename = "Card")]
struct OldCard {
    title: Text,
    rest: Unknown,
}

#[derive(Crdt)]
struct Card {
    title: Text,
    #[crdt(added)]
    notes: Text,
    #[crdt(added)]
    votes: TotalWinsCounter,
    rest: Unknown,
}

/// The seed of a random edit.
#[derive(Debug, Clone, Copy)]
struct Op(u64);

impl Sample for Op {
    fn sample(choices: &mut Choices) -> Self {
        Self(choices.pick(1 << 30) as u64)
    }
}

fn apply<C: Generate>(cards: &mut Edit<'_, OrMap<u8, C>>, op: Op) {
    Generate::generate(cards, &mut Choices::new(op.0));
}

#[test]
fn old_and_new_devices_lose_no_edit() -> Result<(), Box<dyn std::error::Error>> {
    let seeds = std::env::var("APPLICATION_SEEDS").map_or(Ok(1), |it| it.parse::<u64>())?;
    let test = DocumentTest::new(|cards, op| {
        apply::<Card>(cards, op);
        // No edit removes this card, so old devices ask the node to merge its fragments.
        cards.update(9, |card| card.notes().push_str("tea"));
    });
    // The first six seeds have at most three devices.
    Ok(test.old_version(apply::<OldCard>).check(6..6 + seeds)?)
}
