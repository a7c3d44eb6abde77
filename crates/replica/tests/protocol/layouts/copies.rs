//! A node starts from a copy of its storage.

use replica::protocol::Start;
use replica::{Level, Request};

use crate::layouts::world::{ALL, DATA, World, put};

#[test]
fn copy_that_has_served_alone_and_restarted_recovers_only_if_it_was_rolled_back() {
    for restart in [Start::Restore, Start::Copied] {
        for is_rolled_back in [false, true] {
            let mut world = World::new(3);
            let backup = world.disks[&('A', DATA)].clone();
            let write = Request::new(put("value"), Level::Quorum);
            world.complete("AB", write).expect("they serve");
            if is_rolled_back {
                world.disks.insert(('A', DATA), backup);
            }
            for start in [Start::Copied, restart] {
                world.start('A', start);
                world.pass(6_000, "A", ALL);
                assert!(world.serves('A'), "its wait has timed out");
            }
            world.pass(20_000, "AB", ALL);
            assert_eq!(world.serves('A'), !is_rolled_back, "{restart:?}");
            world.heal(&[]);
            world.assert_holds(Some("value"));
        }
    }
}
