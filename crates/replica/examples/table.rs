//! Stores the messages of a chat room under two-part keys, and reads them in pages.
//!
//! The room is the partition key, which decides placement. The time of a message is its sort key.
//!
//! ```text
//! cargo run -p replica --example table
//! ```

use replica::policies::table::{KeyRange, Reply, Scan, Step, Table};
use replica::{Cluster, Level, NodeId};
use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::builder(3).build_for::<Table>()?;
    let a = cluster.node(NodeId(1));
    let b = cluster.node(NodeId(2));

    // The steps of one call are one atomic write.
    let messages = [
        ("03-01 18:00", "good night"),
        ("03-02 09:00", "hello"),
        ("03-02 09:05", "lunch?"),
        ("03-02 09:06", "at noon"),
    ];
    let puts = messages.map(|(time, text)| Step::Put(time.into(), text.into()));
    a.run("lobby", puts, Level::Quorum)?;
    cluster.fail(a.id());

    // Read one day through another node, newest first, two messages at a time.
    let mut scan = Scan::new(KeyRange::prefix("03-02")).reverse().limit(2);
    let mut texts = Vec::new();
    loop {
        let mut replies = b.run("lobby", [Step::Scan(scan.clone())], Level::Quorum)?;
        let Some(Reply::Page(page)) = replies.pop() else {
            return Err("a scan replies with a page".into());
        };
        texts.extend(page.entries.into_iter().map(|(_, text)| text));
        let Some(next) = page.next else { break };
        scan = scan.resume(next);
    }
    assert_eq!(texts, ["at noon", "lunch?", "hello"]);

    // Delete that day, and count the messages that remain.
    let steps = [Step::DeleteRange(KeyRange::prefix("03-02")), Step::Count];
    let replies = b.run("lobby", steps, Level::Quorum)?;
    assert_eq!(replies, [Reply::Count(3), Reply::Count(1)]);
    Ok(())
}
