//! Ports for nodes that are started later, or again.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below those that systems choose from: one of these may go to any connection while its node is down.
const PORTS: Range<u16> = 10_000..19_999;

/// The first of three neighbouring ports that are free now, and that no other test of this program is given.
pub(crate) fn free_ports() -> u16 {
    // Programs that run side by side begin at different places.
    static NEXT: LazyLock<AtomicU32> =
        LazyLock::new(|| AtomicU32::new(getrandom::u32().expect("randomness")));
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let threes = PORTS.len() as u32 / 3;
    let next = |_| PORTS.start + 3 * (NEXT.fetch_add(1, Ordering::Relaxed) % threes) as u16;
    let free = (0..threes)
        .map(next)
        .find(|port| (*port..port + 3).all(is_free));
    free.expect("three neighbouring ports are free")
}
