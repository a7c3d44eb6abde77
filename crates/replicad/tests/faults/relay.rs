//! A relay in front of a node, which makes the way to it long. Not every kernel can delay packets.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Passes connections on, for as long as the test runs.
#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    delay_ms: AtomicU64,
    /// Pieces that were held back.
    delayed: AtomicU64,
}

impl Relay {
    /// One on the bridge.
    pub(crate) fn to(target: String) -> Arc<Self> {
        let listener = TcpListener::bind("10.77.0.1:0").expect("a port");
        let relay = Arc::new(Self {
            address: listener.local_addr().expect("it is bound"),
            delay_ms: AtomicU64::new(0),
            delayed: AtomicU64::new(0),
        });
        let serving = Arc::clone(&relay);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                if let Ok(far) = TcpStream::connect(&target) {
                    serving.pass(&near, &far);
                    serving.pass(&far, &near);
                }
            }
        });
        relay
    }

    /// What comes from now on is passed on so much later, either way.
    pub(crate) fn set_delay(&self, ms: u64) {
        self.delay_ms.store(ms, Ordering::Relaxed);
    }

    /// How many pieces were held back since this was asked last.
    pub(crate) fn take_delayed(&self) -> u64 {
        self.delayed.swap(0, Ordering::Relaxed)
    }

    fn pass(self: &Arc<Self>, from: &TcpStream, to: &TcpStream) {
        let [mut from, mut to] = [from, to].map(|stream| stream.try_clone().expect("a socket"));
        to.set_nodelay(true).expect("it is TCP");
        let (relay, (held, due)) = (Arc::clone(self), mpsc::channel());
        thread::spawn(move || {
            let mut piece = vec![0; 64 << 10];
            while let Ok(length @ 1..) = from.read(&mut piece) {
                let ms = relay.delay_ms.load(Ordering::Relaxed);
                relay.delayed.fetch_add(ms.min(1), Ordering::Relaxed);
                let at = Instant::now() + Duration::from_millis(ms);
                let _closed = held.send((at, piece[..length].to_vec()));
            }
        });
        thread::spawn(move || {
            let _lost = due.iter().try_for_each(|(at, piece)| {
                thread::sleep(at.saturating_duration_since(Instant::now()));
                to.write_all(&piece)
            });
            let _closed = to.shutdown(Shutdown::Both);
        });
    }
}
