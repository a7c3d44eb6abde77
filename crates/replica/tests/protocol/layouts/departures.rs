//! A node shuts down while a plan moves its partition away.

use replica::Level;
use replica::protocol::Departure;

use crate::layouts::world::{ALL, World, to_abd};

#[test]
fn former_owner_stays_until_a_new_owner_has_its_last_write() {
    let mut world = World::new(3);
    world.prepare("ABCD", &to_abd());
    let write = world.put('C', "last", Level::One);
    assert!(matches!(world.answer(write), Some(Ok(_))));
    world.switch("ABCD");

    world.input('C', |node, _| node.handle_leave());
    assert_eq!(world.node('C').departure(), Some(Departure::Waiting));
    let has_ended = |it: &World| it.node('C').departure() != Some(Departure::Waiting);
    world.step_until(&[("ABCD", "ABCD", ALL)], has_ended);
    assert_eq!(world.node('C').departure(), Some(Departure::Done));
    world.kill('C');
    world.pass(20_000, "ABD", ALL);
    world.assert_holds(Some("last"));
}
