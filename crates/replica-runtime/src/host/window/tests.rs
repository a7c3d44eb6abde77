use super::*;

const TIMEOUT_MS: u64 = 2_000;

/// Keeps the window full for 20 s, in front of a cluster that serves `per_ms` requests in each
/// millisecond. Returns the latencies of the last second.
fn latencies_ms(per_ms: usize, round_trip_ms: u64) -> Vec<u64> {
    let mut window = Window::new(TIMEOUT_MS);
    let mut ids = (0..).map(RequestId);
    let mut pending = VecDeque::new();
    let mut latencies = Vec::new();
    for now_ms in 0..20_000 {
        window.advance(now_ms);
        window.note_wait(TIMEOUT_MS / 2);
        while window.is_open() {
            let id = ids.next().expect("an ID");
            window.start(id, 0, pending.len());
            pending.push_back((id, now_ms));
        }
        let arrived = pending.partition_point(|(_, at_ms)| at_ms + round_trip_ms <= now_ms);
        for (id, at_ms) in pending.drain(..arrived.min(per_ms)) {
            window.end(id, true);
            latencies.extend((now_ms >= 19_000).then_some(now_ms - at_ms));
        }
    }
    latencies
}

#[test]
fn full_window_uses_the_whole_capacity_and_keeps_latency_below_the_timeout() {
    for (round_trip_ms, most_ms) in [(1, 80), (100, 300), (300, 700), (700, 1_100)] {
        let latencies = latencies_ms(10, round_trip_ms);
        assert_eq!(latencies.len(), 10_000, "round trip of {round_trip_ms} ms");
        assert!(latencies.iter().all(|latency_ms| *latency_ms <= most_ms));
    }
}

#[test]
fn large_request_without_a_reply_closes_the_window_for_a_quarter_of_the_timeout() {
    let mut window = Window::new(TIMEOUT_MS);
    window.start(RequestId(1), MAX_HEADROOM * REQUEST_BYTES, 0);
    window.advance(TIMEOUT_MS / 4);
    assert!(!window.is_open());
    window.advance(TIMEOUT_MS / 4 + 1);
    assert!(window.is_open());
}
