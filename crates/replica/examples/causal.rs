//! Uses session guarantees so that no client sees an answer before the question it replies to.
//!
//! The store has twelve nodes and keeps each key on three of them. A single replica serves each
//! request, which keeps the store highly available. A session token records what a session has
//! seen, and clients pass tokens to each other as bytes.
//!
//! ```text
//! cargo run -p replica --example causal
//! ```

use replica::{CausalStore, ClockKind, Cluster, RequestError, SessionError, Token};
use std::error::Error;
use std::time::Duration;

fn main() -> Result<(), Box<dyn Error>> {
    let drift_bound_ms = 60_000;
    let cluster = Cluster::builder(12).configure(|config| {
        config.clock = ClockKind::Hybrid { drift_bound_ms };
        config.partitions = 48;
        *config = config.clone().with_owners(3);
        // This timeout also limits how long a request waits for the writes its session depends on.
        config.request_timeout_ms = 300;
    });
    let store = CausalStore::from(cluster.build()?);

    // Ann writes a question through one node. Bob reads it and answers through another node.
    let mut ann = store.session();
    ann.put(&store.node(1), "question", "where shall we meet?")?;
    let note: Vec<u8> = ann.token().to_bytes();
    let mut bob = store.resume(Token::from_bytes(&note)?);
    let question = bob.get(&store.node(7), "question")?;
    assert_eq!(question.as_deref(), Some(&b"where shall we meet?"[..]));
    bob.put(&store.node(7), "answer", "at the harbour")?;

    // Bob's token also covers Ann's write. A session resumed from it sees both writes through any
    // node.
    let note = bob.token().to_bytes();
    let mut eve = store.resume(Token::from_bytes(&note)?);
    for number in 1..=12 {
        let answer = eve.get(&store.node(number), "answer")?;
        assert_eq!(answer.as_deref(), Some(&b"at the harbour"[..]));
        assert!(eve.get(&store.node(number), "question")?.is_some());
    }

    // One replica fails and loses its data. The session continues with the other two.
    store
        .cluster()
        .wait_until_settled(Duration::from_secs(10))?;
    let placement = store.cluster().placement();
    let owners = placement.owners(placement.partition_of(b"answer"));
    let (failed, up) = (owners[0], &owners[1..]);
    store.cluster().fail(failed);
    let (one, other) = (store.node(up[0].0), store.node(up[1].0));
    assert!(eve.get(&one, "answer")?.is_some());

    // Partition the two remaining replicas from each other, and let Eve write on one side. On the
    // other side, a new session reads the stale value. Eve's session gets an error there instead,
    // because the stale value would violate read-your-writes.
    store.cluster().partition(&up[..1], &up[1..]);
    eve.put(&one, "answer", "at the station")?;
    let stale = store.session().get(&other, "answer")?;
    assert_eq!(stale.as_deref(), Some(&b"at the harbour"[..]));
    let refused = eve.get(&other, "answer");
    assert!(matches!(
        refused,
        Err(SessionError::Request(RequestError::SessionUnmet { .. }))
    ));
    store.cluster().heal();
    let answer = eve.get(&other, "answer")?;
    assert_eq!(answer.as_deref(), Some(&b"at the station"[..]));
    Ok(())
}
