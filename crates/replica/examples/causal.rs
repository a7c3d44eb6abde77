//! Runs client sessions through a lagging replica and a node failure.
//!
//! Five nodes keep each key on three of them, and a single replica serves each request. A session
//! never reads a value older than one that it has read or written.
//!
//! ```text
//! cargo run -p replica --example causal
//! ```

use replica::stores::SessionError;
use replica::{CausalStore, RequestError, Token};
use std::error::Error;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

fn main() -> Result<(), Box<dyn Error>> {
    let store = CausalStore::new(5, 3)?;
    let cluster = store.cluster();
    let placement = cluster.placement();
    let replicas = placement.owners(placement.partition_of(b"venue"));
    let healthy = cluster.node(replicas[0]);
    let lagging = cluster.node(replicas[2]);

    // Ann reads her own write through any node.
    let mut ann = store.session();
    ann.put(&healthy, "venue", "harbour")?;
    for node in cluster.nodes() {
        assert_eq!(ann.get(&node, "venue")?, Some("harbour".into()));
    }

    // One replica is cut off and misses Ann's next write. A new session reads the old value there.
    cluster.partition(&replicas[..2], &[lagging.id()]);
    ann.put(&healthy, "venue", "station")?;
    let stale = store.session().get(&lagging, "venue")?;
    assert_eq!(stale, Some("harbour".into()));

    // Ann sends Bob her session token. The lagging replica now refuses to give Bob the old value.
    let token: Vec<u8> = ann.token().to_bytes();
    let mut bob = store.resume(Token::from_bytes(&token)?);
    let mut impatient_bob = bob.clone().within(Duration::from_millis(200));
    assert!(matches!(
        impatient_bob.get(&lagging, "venue"),
        Err(SessionError::Request(RequestError::SessionUnmet { .. }))
    ));

    // Once the network heals, the replica fetches the missing write before it replies.
    cluster.heal();
    assert_eq!(bob.get(&lagging, "venue")?, Some("station".into()));

    // A replica fails and loses its data. Bob continues through another node.
    cluster.fail(lagging.id());
    bob.put(&healthy, "venue", "museum")?;

    // The replica restarts empty and catches up. Bob's write wins, because he had seen Ann's.
    cluster.recover(lagging.id())?;
    cluster.wait_until_settled(TIMEOUT)?;
    assert_eq!(ann.get(&lagging, "venue")?, Some("museum".into()));

    // The session guarantees cover deletes too.
    ann.delete(&healthy, "venue")?;
    assert_eq!(ann.get(&lagging, "venue")?, None);
    Ok(())
}
