//! A relay in front of a node, which makes the way to it long, or loses messages on it. Not every kernel can delay packets, and
//! what is lost of them TCP sends again.

use replica::MultiValue;
use replicad::node::wire::PeerMessage;
use std::collections::BTreeSet;
use std::io::{self, BufReader, Read, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::ip;
use crate::world::lock;

/// Bytes of the length before a frame.
const LENGTH_BYTES: usize = 4;

/// Passes connections without TLS on, for as long as the test runs.
#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    delay_ms: AtomicU64,
    /// Frames that were held back.
    delayed: AtomicU64,
    /// The addresses of the nodes whose messages are lost.
    lost_of: Mutex<BTreeSet<String>>,
    connections: Mutex<Vec<TcpStream>>,
}

impl Relay {
    /// One on the bridge.
    pub(crate) fn to(target: String) -> Arc<Self> {
        let listener = TcpListener::bind("10.77.0.1:0").expect("a port");
        let relay = Arc::new(Self {
            address: listener.local_addr().expect("it is bound"),
            delay_ms: AtomicU64::new(0),
            delayed: AtomicU64::new(0),
            lost_of: Mutex::default(),
            connections: Mutex::default(),
        });
        let serving = Arc::clone(&relay);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                if let Ok(far) = TcpStream::connect(&target) {
                    serving.pass(&near, &far);
                    serving.pass(&far, &near);
                    lock(&serving.connections).push(near);
                }
            }
        });
        relay
    }

    /// What comes from now on is passed on so much later, either way.
    pub(crate) fn set_delay(&self, ms: u64) {
        self.delay_ms.store(ms, Ordering::Relaxed);
    }

    /// How many frames were held back since this was asked last.
    pub(crate) fn take_delayed(&self) -> u64 {
        self.delayed.swap(0, Ordering::Relaxed)
    }

    /// Loses from now on what a node that keeps siblings says of keys. Heartbeats and the questions of operators pass, so nobody
    /// notices.
    pub(crate) fn lose_messages_of(&self, node: u32) {
        lock(&self.lost_of).insert(ip(node));
    }

    /// Loses nothing more.
    pub(crate) fn heal(&self) {
        lock(&self.lost_of).clear();
    }

    /// Ends all connections. Nodes make new ones, and compare what they know.
    pub(crate) fn hang_up(&self) {
        for connection in lock(&self.connections).drain(..) {
            let _closed = connection.shutdown(Shutdown::Both);
        }
    }

    fn loses(&self, sender: &str, frame: &[u8]) -> bool {
        let message = || PeerMessage::<MultiValue>::decode(&frame[LENGTH_BYTES..]);
        lock(&self.lost_of).contains(sender) && matches!(message(), Ok(PeerMessage::Space(_)))
    }

    fn pass(self: &Arc<Self>, from: &TcpStream, to: &TcpStream) {
        let [from, mut to] = [from, to].map(|stream| stream.try_clone().expect("a socket"));
        to.set_nodelay(true).expect("it is TCP");
        let sender = from.peer_addr().map(|address| address.ip().to_string());
        let sender = sender.unwrap_or_default();
        let mut from = BufReader::new(from);
        let relay = Arc::clone(self);
        let (held, due) = mpsc::channel();
        thread::spawn(move || {
            let frames = std::iter::from_fn(|| read_frame(&mut from).ok());
            for frame in frames.filter(|frame| !relay.loses(&sender, frame)) {
                let ms = relay.delay_ms.load(Ordering::Relaxed);
                relay.delayed.fetch_add(ms.min(1), Ordering::Relaxed);
                let _closed = held.send((Instant::now() + Duration::from_millis(ms), frame));
            }
        });
        thread::spawn(move || {
            let _lost = due.iter().try_for_each(|(at, frame)| {
                thread::sleep(at.saturating_duration_since(Instant::now()));
                to.write_all(&frame)
            });
            let _closed = to.shutdown(Shutdown::Both);
        });
    }
}

/// The next frame, with its length before it.
fn read_frame(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; LENGTH_BYTES];
    from.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    frame.resize(LENGTH_BYTES + u32::from_be_bytes(length) as usize, 0);
    from.read_exact(&mut frame[LENGTH_BYTES..])?;
    Ok(frame)
}
