use std::collections::BTreeMap;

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

#[test]
fn overloaded_node_without_replies_is_not_taken_for_idle() {
    let mut window = Window::new(TIMEOUT_MS);
    let mut ids = (0..).map(RequestId);
    let mut fill = |now_ms| {
        window.advance(now_ms);
        let mut started = 0;
        while window.is_open() {
            window.note_wait(TIMEOUT_MS / 2);
            window.start(ids.next().expect("an ID"), 0, started);
            started += 1;
        }
        started
    };
    assert_eq!(fill(0), MAX_HEADROOM);
    assert_eq!(fill(TIMEOUT_MS / 4 + 1), MIN_HEADROOM);
    assert_eq!(fill(2 * TIMEOUT_MS), MAX_HEADROOM);
}

const DEFAULT_TIMEOUT_MS: u64 = 5_000;

/// Overloaded nodes whose requests pass through one queue.
struct Bottleneck {
    /// Each node's window and number of pending requests.
    nodes: Vec<(Window, usize)>,
    per_second: u64,
    /// The node and the start of each pending request, by its end.
    pending: BTreeMap<(u64, RequestId), (usize, u64)>,
    requests: u64,
    busy_until_us: u64,
    now_ms: u64,
}

impl Bottleneck {
    /// Creates nodes that have just served a light load, with a latency of 1 ms.
    fn new(nodes: usize, per_second: u64) -> Self {
        let requests = 32;
        let node = |_| {
            let mut window = Window::new(DEFAULT_TIMEOUT_MS);
            (0..requests).for_each(|id| window.start(RequestId(id), 0, 0));
            window.advance(1);
            (0..requests).for_each(|id| window.end(RequestId(id), true));
            (window, 0)
        };
        Self {
            nodes: (0..nodes).map(node).collect(),
            per_second,
            pending: BTreeMap::new(),
            requests,
            busy_until_us: 0,
            now_ms: 1,
        }
    }

    /// Keeps the windows full. Returns the latencies of the requests that complete.
    fn run(&mut self, seconds: u64, round_trip_ms: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut latencies = Vec::new();
        for _ in 0..seconds * 1_000 {
            self.now_ms += 1;
            for (node, (window, pending)) in self.nodes.iter_mut().enumerate() {
                window.advance(self.now_ms);
                while window.is_open() {
                    window.note_wait(DEFAULT_TIMEOUT_MS / 2);
                    self.requests += 1;
                    let id = RequestId(self.requests);
                    window.start(id, 0, *pending);
                    *pending += 1;
                    self.busy_until_us =
                        self.busy_until_us.max(self.now_ms * 1_000) + 1_000_000 / self.per_second;
                    let end_ms = self.busy_until_us / 1_000 + round_trip_ms(self.requests);
                    self.pending.insert((end_ms, id), (node, self.now_ms));
                }
            }
            latencies.extend(self.complete_until(self.now_ms));
        }
        latencies
    }

    /// Ends the requests that are due by `due_ms`, and returns their latencies.
    fn complete_until(&mut self, due_ms: u64) -> Vec<u64> {
        let mut latencies = Vec::new();
        while let Some(first) = self.pending.first_entry()
            && first.key().0 <= due_ms
        {
            let ((_, id), (node, at_ms)) = first.remove_entry();
            let (window, pending) = &mut self.nodes[node];
            window.end(id, true);
            *pending -= 1;
            latencies.push(self.now_ms - at_ms);
        }
        latencies
    }

    /// Checks that nodes with near replicas come to use the whole capacity, with a short queue.
    fn assert_settles_below(&mut self, limit_ms: u64) {
        self.run(30, |_| 1);
        let latencies = self.run(1, |_| 1);
        assert_eq!(latencies.len() as u64, self.per_second);
        let longest_ms = latencies.into_iter().max().expect("a latency");
        assert!(longest_ms < limit_ms, "{longest_ms} ms");
    }
}

#[test]
fn overloaded_nodes_regain_their_rate_after_failing_over_to_a_distant_replica() {
    for (nodes, least_ms, jitter_ms) in [
        (1, 80, 0),
        (1, 100, 20),
        (1, 300, 0),
        (3, 100, 20),
        (3, 150, 300),
        (3, 300, 0),
        (3, 450, 100),
    ] {
        let round_trip_ms = |request| least_ms + request * 7_919 % (jitter_ms + 1);
        let mut cluster = Bottleneck::new(nodes, 5_000);
        cluster.run(3, |_| 1);
        cluster.run(20, round_trip_ms);
        let rate = cluster.run(4, round_trip_ms).len() / 4;
        assert!(rate > 4_000, "{nodes} nodes, {least_ms} ms: {rate}/s");
    }
}

#[test]
fn overloaded_node_regains_its_rate_after_each_rise_in_latency() {
    let mut cluster = Bottleneck::new(1, 5_000);
    for least_ms in [1, 80, 400] {
        let round_trip_ms = |request| least_ms + request * 7_919 % 20;
        cluster.run(20, round_trip_ms);
        let rate = cluster.run(4, round_trip_ms).len() / 4;
        assert!(rate > 4_000, "{least_ms} ms: {rate}/s");
    }
}

#[test]
fn overloaded_nodes_do_not_mistake_a_short_stall_for_distance() {
    let mut cluster = Bottleneck::new(3, 5_000);
    cluster.run(3, |_| 1);

    // The replies arrive, the event loops stall, and the next requests meet a long queue.
    cluster.complete_until(u64::MAX);
    cluster.now_ms += 200;
    cluster.busy_until_us = (cluster.now_ms + 150) * 1_000;
    cluster.assert_settles_below(100);
}

#[test]
fn loss_of_capacity_does_not_keep_lengthening_the_queue() {
    let mut cluster = Bottleneck::new(1, 5_000);
    cluster.run(3, |_| 1);
    cluster.per_second = 1_000;
    cluster.assert_settles_below(150);
}

#[test]
fn nodes_that_join_a_queue_keep_the_latency_below_a_quarter_of_the_timeout() {
    let mut cluster = Bottleneck::new(1, 5_000);
    cluster.run(3, |_| 1);
    cluster.nodes.extend(Bottleneck::new(2, 5_000).nodes);
    cluster.assert_settles_below(DEFAULT_TIMEOUT_MS / 4);
}

/// A node whose clients send at their own rate. It rejects a request after half of the timeout.
struct OpenLoop {
    window: Window,
    /// The arrival times of the requests that have not started.
    backlog: VecDeque<u64>,
    /// The start of each pending request, by its end.
    pending: BTreeMap<(u64, RequestId), u64>,
    requests: u64,
    rejected: usize,
    busy_until_us: u64,
    now_ms: u64,
}

impl OpenLoop {
    /// The cluster serves 10 requests in each millisecond.
    const SERVICE_US: u64 = 100;

    fn new() -> Self {
        Self {
            window: Window::new(TIMEOUT_MS),
            backlog: VecDeque::new(),
            pending: BTreeMap::new(),
            requests: 0,
            rejected: 0,
            busy_until_us: 0,
            now_ms: 0,
        }
    }

    /// Offers `per_ms` requests in each millisecond, and returns the longest time in flight.
    fn run(&mut self, duration_ms: u64, per_ms: usize, round_trip_ms: u64) -> u64 {
        let mut longest_ms = 0;
        for _ in 0..duration_ms {
            self.now_ms += 1;
            self.window.advance(self.now_ms);
            self.backlog.extend(vec![self.now_ms; per_ms]);
            while self.window.is_open()
                && let Some(arrived_ms) = self.backlog.pop_front()
            {
                self.start(self.now_ms - arrived_ms, round_trip_ms);
            }
            while let Some(first) = self.pending.first_entry()
                && first.key().0 <= self.now_ms
            {
                let ((_, id), at_ms) = first.remove_entry();
                self.window.end(id, true);
                longest_ms = longest_ms.max(self.now_ms - at_ms);
            }
        }
        longest_ms
    }

    fn start(&mut self, waited_ms: u64, round_trip_ms: u64) {
        self.window.note_wait(waited_ms);
        if waited_ms > TIMEOUT_MS / 2 {
            self.rejected += 1;
            return;
        }
        self.requests += 1;
        let id = RequestId(self.requests);
        self.window.start(id, 0, self.pending.len());
        self.busy_until_us = self.busy_until_us.max(self.now_ms * 1_000) + Self::SERVICE_US;
        let jitter_ms = self.requests * 7_919 % (round_trip_ms / 10 + 1);
        let end_ms = self.busy_until_us / 1_000 + round_trip_ms + jitter_ms;
        self.pending.insert((end_ms, id), self.now_ms);
    }
}

#[test]
fn busy_node_rejects_nothing_after_failing_over_to_a_distant_replica() {
    for per_ms in [1, 5] {
        for (near_ms, far_ms) in [(1, 150), (40, 150), (1, 300), (30, 400)] {
            let case = format!("{per_ms} per ms, from {near_ms} to {far_ms} ms");
            let mut node = OpenLoop::new();
            node.run(5_000, per_ms, near_ms);
            node.run(20_000, per_ms, far_ms);
            assert_eq!((node.rejected, node.backlog.len()), (0, 0), "{case}");

            // The node still knows the distance after a long overload.
            node.run(10_000, 50, far_ms);
            node.run(2 * TIMEOUT_MS, per_ms, far_ms);
            assert_eq!(node.backlog.len(), 0, "{case}");
        }
    }
}

#[test]
fn stall_of_a_busy_node_does_not_lengthen_the_queue_of_a_later_overload() {
    for overload_after_ms in [0, 200, 400, 1_000, 5_000] {
        let mut node = OpenLoop::new();
        node.run(5_000, 5, 1);
        node.busy_until_us += 400_000;
        node.run(overload_after_ms, 5, 1);
        node.run(10_000, 50, 1);
        let longest_ms = node.run(1_000, 50, 1);
        assert!(longest_ms < 100, "{overload_after_ms}: {longest_ms} ms");
    }
}

#[test]
fn stall_at_the_start_of_an_overload_stops_counting_once_the_queue_grows() {
    let mut node = OpenLoop::new();
    node.run(5_000, 5, 1);
    node.busy_until_us += 100_000;
    node.run(100, 5, 1);
    node.run(TIMEOUT_MS, 50, 1);
    let longest_ms = node.run(1_000, 50, 1);
    assert!(longest_ms < 100, "{longest_ms} ms");
}
