//! One test for each schedule that the sync protocol must survive, and for its costs.

use super::*;

/// Returns two synced documents of more than 10 kB.
fn large_pair() -> (Doc, Doc) {
    let (mut a, mut b) = pair();
    (0..100).for_each(|key| add(&mut a, &key.to_string(), &"x".repeat(100)));
    sync(&mut a, &mut b);
    (a, b)
}

/// Returns a message with all unconfirmed changes. A handle first needs a sign of loss.
fn resent(a: &mut Doc, b: &mut Doc) -> Vec<u8> {
    assert!(deliver(b, &message(a)).is_empty());
    deliver(a, &message(b));
    message(a)
}

#[test]
fn lost_message_leaves_no_gap() {
    let (mut a, mut b) = pair();
    remove(&mut a, "base");
    let _lost = message(&mut a);
    add(&mut a, "next", "x");
    let both = resent(&mut a, &mut b);
    assert_eq!(deliver(&mut b, &both), ["/base", "/next"]);
    assert_eq!(keys(&b), ["next"]);
}

#[test]
fn lost_acknowledgement_is_repeated() {
    let (mut a, mut b) = pair();
    add(&mut a, "next", "x");
    deliver(&mut b, &message(&mut a));
    let _lost = message(&mut b);
    assert_eq!(poll(&mut b, "peer"), None);
    assert!(sync(&mut b, &mut a) > 0);
}

#[test]
fn duplicated_and_reordered_messages_report_nothing() {
    let (mut a, mut b) = pair();
    add(&mut a, "brief", "x");
    let earlier = message(&mut a);
    remove(&mut a, "brief");
    add(&mut a, "next", "x");
    let later = resent(&mut a, &mut b);
    assert_eq!(deliver(&mut b, &later), ["/next"]);
    assert!(deliver(&mut b, &earlier).is_empty() && deliver(&mut b, &later).is_empty());
    assert_eq!(keys(&b), ["base", "next"]);
}

#[test]
fn reflected_message_acknowledges_nothing_even_after_a_restart() {
    let (mut a, mut b) = pair();
    add(&mut a, "next", "x");
    let own = message(&mut a);
    assert!(deliver(&mut a, &own).is_empty());
    assert_ne!(message(&mut a), own);
    let mut a = open(&save(&a));
    assert!(deliver(&mut a, &own).is_empty());
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["base", "next"]);
}

#[test]
fn delta_for_a_closed_handle_is_not_joined_into_an_older_file() {
    let (mut a, mut b) = pair();
    let backup = save(&b);
    remove(&mut a, "base");
    sync(&mut a, &mut b);
    add(&mut a, "next", "x");
    let mut b = open(&backup);
    assert!(deliver(&mut b, &message(&mut a)).is_empty());
    assert_eq!(keys(&b), ["base"]);
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["next"]);
}

#[test]
fn quiet_side_resends_a_removal_to_a_peer_that_restored_an_older_file() {
    let (mut a, mut b) = pair();
    let backup = save(&b);
    remove(&mut b, "base");
    sync(&mut a, &mut b);
    let mut b = open(&backup);
    assert_eq!(poll(&mut a, "peer"), None);
    sync(&mut a, &mut b);
    assert!(b.is_empty());
}

#[test]
fn late_change_of_a_closed_handle_reaches_its_successor() {
    let (mut a, mut b) = pair();
    let backup = save(&b);
    add(&mut b, "unsaved", "x");
    // Only a message that names its sender is joined late, and a hello asks for one.
    a.forget_peer("peer");
    deliver(&mut b, &message(&mut a));
    let late = message(&mut b);
    let mut b = open(&backup);
    sync(&mut a, &mut b);
    assert_eq!(deliver(&mut a, &late), ["/unsaved"]);
    let _lost = message(&mut a);
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["base", "unsaved"]);
}

#[test]
fn late_acknowledgement_of_a_closed_handle_does_not_silence_its_successor() {
    let (mut a, mut b) = pair();
    let backup = save(&b);
    add(&mut a, "next", "x");
    deliver(&mut b, &message(&mut a));
    let late = message(&mut b);
    let mut b = open(&backup);
    deliver(&mut a, &message(&mut b));
    deliver(&mut b, &message(&mut a));
    let _lost_digest = message(&mut b);
    deliver(&mut a, &message(&mut b));
    // `a` acknowledges the new handle, but has no digest to compute a delta from.
    deliver(&mut b, &message(&mut a));
    let _lost_digest = message(&mut b);
    deliver(&mut a, &late);
    let _lost = message(&mut a);
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["base", "next"]);
}

#[test]
fn replayed_session_of_a_closed_handle_does_not_silence_the_link() {
    let mut a = empty();
    let mut b = empty();
    let mut session = vec![message(&mut b)];
    for _ in 0..4 {
        poll(&mut a, "peer").inspect(|bytes| drop(deliver(&mut b, bytes)));
        session.extend(poll(&mut b, "peer").inspect(|bytes| drop(deliver(&mut a, bytes))));
    }
    add(&mut b, "unsaved", "x");
    session.push(message(&mut b));
    let mut b = empty();
    sync(&mut a, &mut b);
    a.forget_peer("peer");
    for bytes in &session {
        deliver(&mut a, bytes);
    }
    let _lost = message(&mut a);
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["unsaved"]);
}

#[test]
fn middle_device_relays_adds_and_removals() {
    let [mut a, mut b, mut c] = [(); 3].map(|()| empty());
    let mut relay = |a: &mut Doc, c: &mut Doc| {
        sync_as(a, &mut b, ["a", "b"]);
        sync_as(&mut b, c, ["b", "c"]);
    };
    add(&mut a, "first", "x");
    relay(&mut a, &mut c);
    assert_eq!(keys(&c), ["first"]);
    remove(&mut a, "first");
    relay(&mut a, &mut c);
    assert!(c.is_empty());
}

#[test]
fn steady_state_sends_only_the_change_and_does_not_echo_it() {
    let (mut a, mut b) = large_pair();
    for key in 0..20 {
        remove(&mut a, &(2 * key).to_string());
        add(&mut a, "new", &format!("{key:500}"));
        let sent = sync(&mut a, &mut b);
        assert!((500..750).contains(&sent), "{sent} bytes");
    }
}

#[test]
fn restart_and_forgetting_resend_no_values() {
    let (mut a, b) = large_pair();
    let mut b = open(&save(&b));
    assert!(sync(&mut a, &mut b) < 500);
    a.forget_peer("peer");
    remove(&mut a, "base");
    add(&mut b, "new", "x");
    assert!(sync(&mut a, &mut b) < 700);
    assert!(a.contains_key("new") && !b.contains_key("base"));
}

#[test]
fn offline_peer_costs_bounded_memory_and_catches_up() {
    for (changes, size) in [(1_100, 1), (12, 100_000)] {
        let (mut a, mut b) = large_pair();
        let tag = "x".repeat(size);
        let mut edit = || (0..changes).for_each(|_| add(&mut a, "base", &tag));
        edit();
        edit();
        let growth = allocation_counter::measure(edit).bytes_current;
        assert!(growth < 10_000, "{growth} bytes");
        assert!(sync(&mut a, &mut b) < size + 700);
    }
}

#[test]
fn forgetting_a_peer_frees_its_deltas() {
    let (mut a, _b) = pair();
    (0..5).for_each(|_| add(&mut a, "base", &"x".repeat(100_000)));
    let freed = -allocation_counter::measure(|| a.forget_peer("peer")).bytes_current;
    assert!(freed >= 400_000, "{freed} bytes");
}

#[test]
fn changes_arrive_under_every_short_period_of_loss() {
    // Bit `n` of a pattern lets message `n` of each period through.
    let patterns = |longest: u32| {
        let periods = 1..=longest;
        periods.flat_map(|period| (1..1_u32 << period).map(move |pattern| (pattern, period)))
    };
    let is_full = crate::samples::is_full();
    let [longest, back] = if is_full { [6, 4] } else { [4, 2] };
    for losses in patterns(longest).flat_map(|there| patterns(back).map(move |back| [there, back]))
    {
        for (is_connected, bytes) in [(true, 1), (true, 2_000), (false, 1)] {
            let (a, b) = if is_connected {
                pair()
            } else {
                (empty(), empty())
            };
            let mut docs = [a, b];
            add(&mut docs[0], "new", &"x".repeat(bytes));
            if !is_connected {
                add(&mut docs[1], "other", "x");
            }

            let mut sent = [0; 2];
            let is_quiet = (0..crate::samples::sample(600, 3_000)).any(|_| {
                let before = sent;
                for from in [0, 1] {
                    let Some(message) = poll(&mut docs[from], "peer") else {
                        continue;
                    };
                    let (pattern, period) = losses[from];
                    if pattern >> (sent[from] % period) & 1 == 1 {
                        deliver(&mut docs[1 - from], &message);
                    }
                    sent[from] += 1;
                }
                sent == before
            });
            assert!(is_quiet, "{losses:?}, {is_connected}, {bytes} bytes");
            assert_eq!(save(&docs[0]), save(&docs[1]));
        }
    }
}
