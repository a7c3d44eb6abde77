//! Elects one worker with a lease: a lock that expires unless its holder renews it.
//!
//! The steps with a condition are compare-and-set operations. They need a majority, and no leader.
//!
//! ```text
//! cargo run -p replica --example lease
//! ```

use replica::policies::register::{Condition, Expiry, Register, Step};
use replica::{Cluster, Level, NodeId, RequestError};
use std::error::Error;
use std::thread;
use std::time::Duration;

const TEN_MINUTES: Expiry = Expiry::After(600_000);

fn main() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::builder(3).build_for::<Register>()?;
    // An error can leave the outcome unknown. A worker then reads the lease to learn the holder.
    let applies = |node, step| -> Result<bool, RequestError> {
        let replies = cluster
            .node(NodeId(node))
            .run("lease", [step], Level::Quorum)?;
        Ok(replies[0].applied)
    };
    let acquire = |name: &'static str| Step::put_if(Condition::Absent, name, TEN_MINUTES);
    let held_by = |name: &'static str| Condition::Equals(name.into());

    // Ada gets the lease. Bob can neither take it nor release it.
    assert!(applies(1, acquire("ada"))?);
    assert!(!applies(2, acquire("bob"))?);
    assert!(!applies(2, Step::delete_if(held_by("bob")))?);

    // Her node fails. She renews the lease through another node, for only 50 ms.
    cluster.fail(NodeId(1));
    assert!(applies(
        3,
        Step::put_if(held_by("ada"), "ada", Expiry::After(50))
    )?);

    // Ada stops renewing, so the lease expires and Bob gets it.
    while !applies(2, acquire("bob"))? {
        #[expect(clippy::disallowed_methods, reason = "a client may sleep")]
        thread::sleep(Duration::from_millis(10));
    }
    assert!(!applies(
        3,
        Step::put_if(held_by("ada"), "ada", TEN_MINUTES)
    )?);
    assert!(applies(3, Step::delete_if(held_by("bob")))?);
    Ok(())
}
