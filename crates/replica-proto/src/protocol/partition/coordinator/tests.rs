//! Tests of the coordinator's bookkeeping, which no message reveals.

use bytes::Bytes;

use crate::api::{Command, Config, Level, Lww, NodeId, Request, RequestId};
use crate::protocol::{Now, Output, Partition};

/// Delivers all messages between the two nodes, and returns the number of client replies.
fn exchange(nodes: &mut [Partition; 2]) -> usize {
    let mut replies = 0;
    loop {
        let outputs = [0, 1].map(|i| nodes[i].take_ready().outputs);
        if outputs.iter().all(Vec::is_empty) {
            return replies;
        }
        for (from, output) in (1..)
            .zip(outputs)
            .flat_map(|(i, o)| o.into_iter().map(move |o| (i, o)))
        {
            match output {
                Output::Send {
                    to: NodeId(to @ 1..=2),
                    envelope,
                } => {
                    let to = &mut nodes[to as usize - 1];
                    to.handle_message(NodeId(from), envelope, Now::default());
                }
                Output::Reply { .. } => replies += 1,
                Output::Send { .. } => {}
            }
        }
    }
}

/// Only the time until a read has its quorum determines the retransmission timeout.
#[test]
fn replies_after_the_quorum_do_not_change_the_response_time() {
    let at = |elapsed_ms| Now {
        elapsed_ms,
        unix_ms: elapsed_ms,
    };
    let start = |node| {
        let config = Config::new(NodeId(node), 3);
        Partition::bootstrap(config, u64::from(node), at(0)).expect("valid")
    };
    let [mut reader, mut near, mut far]: [Partition; 3] = [1, 2, 3].map(start);
    let mut now_ms = 0;
    for number in 0..100 {
        let get = Request::new(Command::get(Bytes::from_static(b"k")), Level::Quorum);
        reader.handle_request(RequestId(number), get, at(now_ms));
        for output in reader.take_ready().outputs {
            if let Output::Send { to, envelope } = output {
                let owner = if to == NodeId(2) { &mut near } else { &mut far };
                owner.handle_message(NodeId(1), envelope, at(now_ms));
            }
        }
        for (from, owner) in [(NodeId(2), &mut near), (NodeId(3), &mut far)] {
            now_ms += 200;
            for output in owner.take_ready().outputs {
                if let Output::Send { envelope, .. } = output {
                    // A duplicate of a reply is not a second sample.
                    for _ in 0..2 {
                        reader.handle_message(from, envelope.clone(), at(now_ms));
                    }
                }
            }
        }
    }
    let again_ms = reader.cx.response_time.resend_after_ms(reader.config());
    assert!((700..=800).contains(&again_ms), "{again_ms}");
}

#[test]
fn completed_reads_do_not_pile_up_while_a_replica_is_silent() {
    let start = |node| {
        let mut config = Config::new(NodeId(node), 3);
        config.max_pending = 10;
        Partition::bootstrap(config, u64::from(node), Now::default()).expect("valid")
    };
    let mut nodes = [start(1), start(2)];
    let read = |nodes: &mut [Partition; 2], number| {
        let get = Request::new(Command::get(Bytes::from_static(b"k")), Level::Quorum);
        nodes[0].handle_request(RequestId(number), get, Now::default());
        assert_eq!(exchange(nodes), 1);
    };
    // Node 3 is silent but counts as reachable. Reads that wait for it do not count as kept.
    for number in 100..103 {
        let get = Request::new(Command::get(Bytes::from_static(b"k")), Level::All);
        nodes[0].handle_request(RequestId(number), get, Now::default());
        assert_eq!(exchange(&mut nodes), 0);
    }
    (0..50).for_each(|number| read(&mut nodes, number));
    assert_eq!(nodes[0].coordinator.reads.len(), 3);
    assert_eq!(nodes[0].coordinator.reads.completed(), 10);
    // Once node 3 is unreachable, no more reads are kept for it.
    nodes[0].handle_reachable(NodeId(3), false, Now::default());
    assert_eq!(exchange(&mut nodes), 3, "and nothing waits for it");
    let kept = nodes[0].coordinator.reads.completed();
    (50..99).for_each(|number| read(&mut nodes, number));
    assert_eq!(nodes[0].coordinator.reads.completed(), kept);
    let mut nodes = [start(1), start(2)];
    nodes[0].handle_reachable(NodeId(3), false, Now::default());
    read(&mut nodes, 0);
    assert_eq!(nodes[0].coordinator.reads.completed(), 0);
}

#[test]
fn write_that_times_out_leaves_no_state() {
    let mut partition =
        Partition::<Lww>::bootstrap(Config::new(NodeId(1), 3), 1, Now::default()).expect("valid");
    let request = Request::new(Command::put("k".into(), "v".into()), Level::Quorum);
    partition.handle_request(RequestId(1), request, Now::default());
    assert_eq!(partition.coordinator.writes.pending.keys().len(), 1);
    let now = Now {
        elapsed_ms: partition.config().request_timeout_ms,
        unix_ms: 0,
    };
    partition.handle_timeout(now);
    assert!(partition.coordinator.writes.pending.keys().is_empty());
}
