//! Grows a store from one node to three, and then replaces a node that is gone for good.
//!
//! ```text
//! cargo run -p replica --example grow
//! ```

use replica::MajorityStore;
use replica::layout::Change;
use std::error::Error;
use std::time::Duration;

#[expect(clippy::disallowed_macros, reason = "an example prints")]
fn main() -> Result<(), Box<dyn Error>> {
    let store = MajorityStore::new(1)?;
    let cluster = store.cluster();
    store.node(1).insert("sky", "blue")?;

    // A plan changes nothing. It lists the copies that move, and the risks.
    let plan = cluster.plan(&Change::new().add(2).add(3).replication_factor(3))?;
    println!("{plan}");

    // Applying the plan starts nodes 2 and 3. They forward requests until they have the data.
    cluster.apply(&plan)?;
    store.node(3).insert("sea", "green")?;
    cluster.wait_for_layout(Duration::from_secs(30))?;
    println!("{}", cluster.layout_status());

    // Two nodes cannot hold three copies, so node 1 can only go if another node takes its place.
    store.fail(1);
    assert!(cluster.plan(&Change::new().dead(1)).is_err());
    cluster.apply(&cluster.plan(&Change::new().replace(1, 4).dead(1))?)?;
    cluster.wait_for_layout(Duration::from_secs(30))?;
    assert_eq!(store.node(4).get("sky")?.as_deref(), Some("blue"));
    assert_eq!(store.node(4).get("sea")?.as_deref(), Some("green"));
    Ok(())
}
