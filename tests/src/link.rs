//! A slow network link, made of TCP proxies on loopback ports.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

/// The most bytes that one connection forwards before the next connection may.
const PACKET_BYTES: usize = 4 << 10;

/// How much unused time a link makes up for, because a sleeping thread wakes up late.
const BURST: Duration = Duration::from_millis(20);

/// Limits and counts the bytes that all connections through it send to their targets.
///
/// The bytes that wait for the link stay in the sockets' buffers. The way back has no limit.
#[derive(Debug, Clone, Default)]
pub struct Link(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    bytes_per_second: Option<u32>,
    busy_until: Option<Instant>,
    carried_bytes: usize,
    is_cut: bool,
}

impl Link {
    /// Returns an address whose connections reach `target` through this link.
    ///
    /// # Panics
    /// Panics if no loopback port is free.
    pub fn to(&self, target: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address");
        let link = self.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                if let Ok(server) = TcpStream::connect(target) {
                    link.forward(&client, &server, true);
                    link.forward(&server, &client, false);
                }
            }
        });
        address
    }

    /// Sets the rate of the link, and resets its byte count.
    pub fn limit(&self, bytes_per_second: u32) {
        let mut state = self.state();
        state.bytes_per_second = Some(bytes_per_second);
        state.carried_bytes = 0;
    }

    /// Stops all traffic for good, and closes no connection.
    pub fn cut(&self) {
        self.state().is_cut = true;
    }

    /// Returns the bytes that the link has carried towards its targets.
    pub fn carried_bytes(&self) -> usize {
        self.state().carried_bytes
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no thread has panicked")
    }

    fn forward(&self, from: &TcpStream, to: &TcpStream, is_limited: bool) {
        let [mut from, mut to] = [from, to].map(|socket| socket.try_clone().expect("a socket"));
        let _closed = to.set_nodelay(true);
        let link = self.clone();
        thread::spawn(move || {
            let mut packet = [0; PACKET_BYTES];
            loop {
                let bytes = from.read(&mut packet).unwrap_or(0);
                while link.state().is_cut {
                    thread::park();
                }
                if is_limited {
                    thread::sleep(link.reserve(bytes));
                }
                if bytes == 0 || to.write_all(&packet[..bytes]).is_err() {
                    break;
                }
            }
            let _closed = to.shutdown(Shutdown::Write);
        });
    }

    /// Counts a packet, and returns the time until it has crossed the link.
    fn reserve(&self, bytes: usize) -> Duration {
        let mut state = self.state();
        state.carried_bytes += bytes;
        let Some(rate) = state.bytes_per_second else {
            return Duration::ZERO;
        };
        let now = Instant::now();
        let start = state.busy_until.map_or(now, |until| until.max(now));
        let end = start + Duration::from_secs(bytes as u64) / rate;
        state.busy_until = Some(end);
        (end - now).saturating_sub(BURST)
    }
}
