//! The costs of the sync protocol, and its bytes.

use crdt::document::DocumentError;

use super::simulation::Random;
use super::*;
use crate::samples::sample;

/// Returns the response of a server that keeps only `file`.
fn serve(file: &mut Vec<u8>, request: &[u8]) -> Vec<u8> {
    let mut server = open(file);
    deliver(&mut server, request);
    *file = save(&server);
    message(&mut server)
}

/// Syncs with a server that keeps only `file`, and returns the numbers of requests and bytes.
fn call(client: &mut Doc, file: &mut Vec<u8>) -> (usize, usize) {
    let mut bytes = 0;
    for requests in 0..6 {
        let Some(request) = poll(client, "peer") else {
            assert_eq!(save(client), *file);
            return (requests, bytes);
        };
        let response = serve(file, &request);
        deliver(client, &response);
        bytes += request.len() + response.len();
    }
    panic!("the client does not go quiet");
}

/// Ticks both documents until all is quiet, and returns the bytes sent. `act` runs before each
/// tick, and returns the delay of its messages.
fn run(docs: &mut [Doc; 2], mut act: impl FnMut(usize, &mut [Doc; 2]) -> usize) -> usize {
    let mut network = Vec::new();
    let mut total = 0;
    for tick in 0..400 {
        let arrival = tick + act(tick, docs);
        for (from, doc) in docs.iter_mut().enumerate() {
            network.extend(poll(doc, "peer").map(|bytes| (arrival, 1 - from, bytes)));
        }
        if network.is_empty() {
            assert_eq!(save(&docs[0]), save(&docs[1]));
            return total;
        }
        for (_, to, bytes) in network.extract_if(.., |(arrival, ..)| *arrival <= tick + 1) {
            deliver(&mut docs[to], &bytes);
            total += bytes.len();
        }
    }
    panic!("the documents do not go quiet");
}

#[test]
fn stateless_server_gets_each_later_edit_in_one_request() {
    let mut client = empty();
    let mut file = save(&empty());
    add(&mut client, "large", &"x".repeat(10_000));
    assert_eq!(call(&mut client, &mut file).0, 2);
    for round in 0..10 {
        match round % 2 {
            0 => add(&mut client, "key", "x"),
            _ => remove(&mut client, "key"),
        }
        assert!(matches!(call(&mut client, &mut file), (1, ..250)));
        if round > 5 {
            client.forget_peer("peer");
            assert!(matches!(call(&mut client, &mut file), (1, ..150)));
        }
    }
}

#[test]
fn clients_of_a_stateless_server_get_each_others_edits_and_restore_its_file() {
    let mut clients = [(); 3].map(|()| empty());
    let mut file = save(&empty());
    for round in 0..12 {
        let client = &mut clients[round % 3];
        add(client, &round.to_string(), &"x".repeat(1_000));
        let cost = call(client, &mut file);
        assert!(matches!(cost, (..=3, ..4_000)), "{cost:?}");
        assert_eq!(client.len(), round + 1);
    }
    file = save(&empty());
    for client in clients.iter_mut().rev() {
        remove(client, "0");
        call(client, &mut file);
        assert_eq!(client.len(), 11);
    }
}

#[test]
fn stale_digest_of_a_stateless_server_repeats_no_upload() {
    for event in ["none", "forget", "restart"] {
        let mut client = empty();
        let mut file = save(&empty());
        add(&mut client, "large", &"x".repeat(100_000));
        (0..9).for_each(|_| drop(message(&mut client)));
        let stale = serve(&mut file, &message(&mut client));
        call(&mut client, &mut file);
        match event {
            "forget" => client.forget_peer("peer"),
            "restart" => client = open(&save(&client)),
            _ => {}
        }
        call(&mut client, &mut file);
        deliver(&mut client, &stale);
        add(&mut client, "key", "x");
        let cost = call(&mut client, &mut file);
        assert!(matches!(cost, (..=3, ..1_000)), "{event}: {cost:?}");
    }
}

#[test]
fn duplicate_acknowledgement_does_not_end_a_poll() {
    for is_answered in [true, false] {
        let mut client = empty();
        let mut other = empty();
        let mut file = save(&empty());
        let acknowledgement = serve(&mut file, &message(&mut client));
        deliver(&mut client, &acknowledgement);
        add(&mut other, "news", "x");
        call(&mut other, &mut file);
        client.forget_peer("peer");
        let response = serve(&mut file, &message(&mut client));
        if is_answered {
            deliver(&mut client, &response);
        }
        deliver(&mut client, &acknowledgement);
        call(&mut client, &mut file);
        assert_eq!(keys(&client), ["news"]);
    }
}

#[test]
fn forgotten_link_costs_one_digest_each_way_while_both_devices_type() {
    let mut all = empty();
    for _ in 0..40 {
        let mut writer = empty();
        add(&mut writer, "key", "x");
        remove(&mut writer, "key");
        all.merge(&save(&writer)).expect("the file is intact");
    }
    let mut docs = [open(&save(&all)), open(&save(&all))];
    run(&mut docs, |_, _| 1);
    let mut network = Vec::new();
    let mut digests = 0;
    for tick in 0..100 {
        if tick == 1 {
            docs[0].forget_peer("peer");
        }
        for (from, doc) in docs.iter_mut().enumerate() {
            if tick % [9, 1][from] == 0 {
                add(doc, &format!("{from}{tick}"), "x");
            }
            network.extend(poll(doc, "peer").map(|bytes| (tick + 2, 1 - from, bytes)));
        }
        for (_, to, bytes) in network.extract_if(.., |(arrival, ..)| *arrival <= tick) {
            deliver(&mut docs[to], &bytes);
            digests += usize::from(bytes.len() > 340 && bytes.starts_with(b"CRDT"));
        }
    }
    assert_eq!(digests, 2);
    run(&mut docs, |_, _| 1);
}

#[test]
fn first_sync_over_a_slow_channel_sends_the_data_once() {
    for (jitter, edits) in [(1, 0), (1, 50), (4, 0), (4, 50)] {
        let mut docs = [empty(), empty()];
        let mut random = Random(1);
        add(&mut docs[0], "large", &"x".repeat(1_000_000));
        let total = run(&mut docs, |tick, docs| {
            if tick < edits {
                add(&mut docs[tick % 2], "key", "x");
            }
            5 + random.below(jitter)
        });
        assert!(total < 1_020_000, "{jitter}, {edits}: {total} bytes");
    }
}

#[test]
fn stream_of_changes_is_sent_once_and_survives_reordering() {
    for (jitter, limit) in [(1, 220_000), (8, 500_000)] {
        let mut docs = [empty(), empty()];
        let mut random = Random(1);
        run(&mut docs, |_, _| 1);
        let total = run(&mut docs, |tick, [a, b]| {
            if tick < 200 {
                add(a, &tick.to_string(), &"x".repeat(1_000));
            }
            assert!(a.len() - b.len() <= 6 * jitter, "tick {tick}");
            5 + random.below(jitter)
        });
        assert!(total < limit, "{total} bytes");
    }
}

#[test]
fn equal_copies_with_many_writers_reconnect_with_hashes() {
    let mut all = empty();
    for _ in 0..sample(300, 10_000) {
        let mut writer = empty();
        add(&mut writer, "key", "x");
        remove(&mut writer, "key");
        all.merge(&save(&writer)).expect("the file is intact");
    }
    let copy = || open(&save(&all));
    let mut docs = [copy(), copy()];
    let crossing = run(&mut docs, |_, _| 1);
    let one_restart = sync(&mut copy(), &mut docs[0]);
    let totals = [crossing, one_restart, sync(&mut copy(), &mut copy())];
    assert!(totals.iter().all(|total| *total < 200), "{totals:?}");
}

/// Syncs two edits between handles with fixed IDs, for at most `count` messages. Returns the
/// messages, and the handle that receives next.
fn transcript(count: usize) -> (Vec<Vec<u8>>, Doc) {
    let [mut a, mut b] = [0, 1].map(|at| Doc::new_with_random(ID, u64::MAX - at));
    add(&mut a, "k", "x");
    let mut messages = Vec::new();
    for _ in 0..count {
        let bytes = poll(&mut a, "peer").unwrap_or_else(|| {
            add(&mut a, "k", "y");
            message(&mut a)
        });
        deliver(&mut b, &bytes);
        messages.push(bytes);
        (a, b) = (b, a);
    }
    (messages, b)
}

/// These bytes are on the wire. They must never change.
#[test]
fn packets_have_frozen_bytes() {
    let (messages, _) = transcript(7);
    let written: Vec<_> = messages.iter().map(|bytes| formats::hex(bytes)).collect();
    let frozen = [
        "4352445404611e000000f5d9f4ce5e3e996a1effffffffffffffff003d82fa269eddd14703344a852ec6260102200000253ece55",
        "43524454046128000000f5d9f4cea4643b291efeffffffffffffff11ffffffffffffffffdbec4e07f4df4bc46a0f0092935ecda6220003000000c8e4c0c3",
        "43524454046133000000f5d9f4ced949ea081effffffffffffffff11feffffffffffffff3d82fa269eddd14703344a852ec62601240132510110150000216b514112781502f1046e42",
        "d77aab4bec3a40211200",
        "9d57d0c3ece300400200216b518112791502",
        "fcfca8640fd500411000",
        "89a5ad338bfc00600201216b518112791526",
    ];
    assert_eq!(written, frozen);
}

#[test]
fn damaged_packet_is_refused_and_changes_nothing() {
    for (index, bytes) in transcript(7).0.iter().enumerate() {
        for mut doc in [transcript(index).1, empty()] {
            let before = format!("{doc:?}");
            for bit in 0..8 * bytes.len() {
                let mut flipped = bytes.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                for damaged in [&flipped, &bytes[..bit / 8]] {
                    let result = doc.receive("peer", damaged);
                    assert!(matches!(result, Err(DocumentError::Envelope(_))));
                }
            }
            assert_eq!(format!("{doc:?}"), before);
        }
    }
}

#[test]
fn forged_packet_causes_no_panic_and_leaves_a_file_that_opens() {
    let checked = |bytes: &[u8]| [bytes, &crc32fast::hash(bytes).to_le_bytes()].concat();
    let (messages, _) = transcript(3);
    let mut random = Random(1);
    let mut accepted = 0;
    for round in 0..900 {
        let original = &messages[round % 3];
        let mut payload = original[18..original.len() - 4].to_vec();
        let at = random.below(payload.len());
        payload[at] = random.next() as u8;
        if round % 2 == 0 {
            // The code 1 and eight bytes are the number `u64::MAX`.
            payload[at] =
                [original[18 + at] & 0xf0 | 1, original[18 + at] & 0xf | 0x10][random.below(2)];
            payload.splice(at + 1..at + 1, [0xff; 8]);
        }
        let length = (payload.len() as u32).to_le_bytes();
        let header = [&original[..6], &length, &original[10..14]].concat();
        let (_, mut doc) = transcript(round % 3);
        let before = save(&doc);
        match doc.receive("peer", &[checked(&header), checked(&payload)].concat()) {
            Ok(_) => accepted += 1,
            Err(_) => assert_eq!(save(&doc), before),
        }
        add(&mut doc, "next", "x");
        message(&mut doc);
        open(&save(&doc));
    }
    assert!((90..810).contains(&accepted), "{accepted}");
}
