//! The load generator: one thread, any number of connections, the same for every system.

use bytes::BytesMut;
use std::io::{BufRead, BufReader, ErrorKind};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{self, Instant};

use super::wire::{Replies, Wire, Work, command, key, prefixed_key};

/// How long a request may take before the run fails, unless the run itself is longer.
const PATIENCE: Duration = Duration::from_secs(60);

/// How many writes of [`fill`] may await their replies.
const FILL_IN_FLIGHT: u64 = 2_048;

/// How many times [`fill`] retries from the same key.
const FILL_RETRIES: usize = 20;

/// The pause before each retry of [`fill`].
const FILL_PAUSE: Duration = Duration::from_millis(100);

/// What clients do.
#[derive(Debug, Clone)]
pub struct Load {
    pub connections: usize,
    /// Requests that are sent together and answered before the next are sent.
    pub together: usize,
    pub work: Work,
    /// Keys to choose from, without order.
    pub keys: u64,
    pub value_bytes: usize,
    /// Time before anything is counted, and time that is.
    pub warm_up: Duration,
    pub counted: Duration,
    /// The exact number of requests over all connections. If set, `counted` is only a time limit.
    pub requests: Option<u64>,
    /// One request of each client in this time, whatever the answers take; as fast as answers come if none.
    pub period: Option<Duration>,
    /// Commands that each connection begins with.
    pub prelude: &'static [&'static [&'static str]],
}

/// What came of it.
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    pub operations: u64,
    pub errors: u64,
    pub seconds: f64,
    /// Microseconds from the sending of requests to the last of their answers, ascending.
    pub latencies: Vec<u32>,
    /// Successful replies from each address, including those outside the counted time.
    pub all_successes: Vec<u64>,
    /// Error replies, including those outside the counted time.
    pub all_errors: u64,
    pub first_error: Option<String>,
}

impl Outcome {
    fn new(addresses: usize) -> Self {
        Self {
            all_successes: vec![0; addresses],
            ..Self::default()
        }
    }

    /// Returns the outcome if at least one request completed and none failed.
    pub fn checked(self) -> Result<Self, String> {
        match (self.errors, self.operations) {
            (0, 0) => Err("no request completed".into()),
            (0, _) => Ok(self),
            (errors, operations) => Err(format!(
                "{errors} of {operations} requests failed: {}",
                self.first_error.as_deref().unwrap_or("no error text")
            )),
        }
    }

    pub fn per_second(&self) -> f64 {
        self.operations as f64 / self.seconds
    }

    /// Milliseconds within which this part of the requests was answered.
    pub fn within(&self, part: f64) -> f64 {
        let last = self.latencies.len().saturating_sub(1);
        let index = (last as f64 * part).round() as usize;
        self.latencies
            .get(index)
            .map_or(f64::NAN, |us| f64::from(*us) / 1e3)
    }
}

/// Runs a load against servers; its connections are spread over their addresses. `during`
/// runs in a thread of its own from the moment when all are connected.
///
/// # Errors
/// If a server cannot be reached, ends a connection, or does not answer.
pub fn run(
    addresses: &[SocketAddr],
    wire: Wire,
    load: &Load,
    during: impl FnOnce() + Send,
) -> Result<Outcome, String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    std::thread::scope(|scope| {
        LocalSet::new().block_on(&runtime, async {
            let mut clients = JoinSet::new();
            let mut ready = Vec::new();
            let value: Rc<[u8]> = vec![b'v'; load.value_bytes].into();
            for number in 0..load.connections {
                let address = addresses[number % addresses.len()];
                ready.push(Client::connect(address, wire, load, number as u64, &value).await?);
            }
            let start = Instant::now();
            for client in ready {
                clients.spawn_local(client.run(start, addresses.len()));
            }
            scope.spawn(during);
            let mut sum = Outcome::new(addresses.len());
            while let Some(ended) = clients.join_next().await {
                let outcome = ended.map_err(|error| error.to_string())??;
                sum.operations += outcome.operations;
                sum.errors += outcome.errors;
                sum.latencies.extend(outcome.latencies);
                for (sum, count) in sum.all_successes.iter_mut().zip(outcome.all_successes) {
                    *sum += count;
                }
                sum.all_errors += outcome.all_errors;
                sum.first_error = sum.first_error.or(outcome.first_error);
            }
            sum.seconds = match load.requests {
                None => load.counted.as_secs_f64(),
                Some(requests) if requests == sum.operations => start.elapsed().as_secs_f64(),
                Some(requests) => {
                    let done = sum.operations;
                    let limit = load.counted;
                    return Err(format!("{done} of {requests} replies within {limit:?}"));
                }
            };
            sum.latencies.sort_unstable();
            Ok(sum)
        })
    })
}

/// Writes every key.
///
/// After a `TRYAGAIN`, prints the error, awaits the outstanding replies and pauses. It then sends
/// the rejected write and all later ones again, so it ignores the errors of those later writes.
///
/// # Errors
/// As [`run`]; on any other error reply; and after [`FILL_RETRIES`] retries without progress.
pub fn fill(
    address: SocketAddr,
    keys: std::ops::Range<u64>,
    value_bytes: usize,
) -> Result<(), String> {
    let value = vec![b'v'; value_bytes];
    fill_with(address, keys, |_| &value)
}

/// Writes every key, with the value that `value_of` returns for the key's number.
///
/// # Errors
/// As [`fill`].
pub fn fill_with<V: AsRef<[u8]>>(
    address: SocketAddr,
    keys: std::ops::Range<u64>,
    value_of: impl Fn(u64) -> V,
) -> Result<(), String> {
    use std::io::Write as _;
    let fail = |error: std::io::Error| format!("loading keys into {address}: {error}");
    let stream = std::net::TcpStream::connect(address).map_err(fail)?;
    stream.set_read_timeout(Some(PATIENCE)).map_err(fail)?;
    stream.set_write_timeout(Some(PATIENCE)).map_err(fail)?;
    let mut replies = BufReader::with_capacity(1 << 16, &stream);
    let mut next = keys.start;
    let mut written = keys.start;
    let mut retries = 0;
    while written < keys.end {
        // Handling all received replies first lets one system call send many writes.
        if replies.buffer().is_empty() {
            let mut out = Vec::new();
            while next < keys.end && next < written + FILL_IN_FLIGHT {
                let value = value_of(next);
                if Wire::Resp.request(&mut out, true, &key(next), value.as_ref()) {
                    out.extend_from_slice(value.as_ref());
                    out.extend_from_slice(b"\r\n");
                }
                next += 1;
            }
            (&stream).write_all(&out).map_err(fail)?;
        }

        let Some(error) = read_set_error(&mut replies).map_err(fail)? else {
            written += 1;
            retries = 0;
            continue;
        };
        let message =
            format!("loading keys into {address}: at key {written}, the server replied {error:?}");
        if !error.starts_with("TRYAGAIN") || retries == FILL_RETRIES {
            return Err(message);
        }

        eprintln!("{message}; retrying");
        for _ in written + 1..next {
            read_set_error(&mut replies).map_err(fail)?;
        }
        std::thread::sleep(FILL_PAUSE);
        retries += 1;
        next = written;
    }
    Ok(())
}

/// Reads the reply to a `SET`, and returns its text if it is an error.
fn read_set_error(replies: &mut impl BufRead) -> std::io::Result<Option<String>> {
    let mut line = String::new();
    replies.read_line(&mut line)?;
    let line = line.strip_suffix("\r\n").ok_or(ErrorKind::UnexpectedEof)?;
    Ok(line.strip_prefix('-').map(String::from))
}

/// One connection.
struct Client {
    stream: TcpStream,
    wire: Wire,
    load: Load,
    value: Rc<[u8]>,
    random: u64,
    number: u64,
    replies: Replies,
    received: BytesMut,
    out: Vec<u8>,
}

impl Client {
    async fn connect(
        address: SocketAddr,
        wire: Wire,
        load: &Load,
        number: u64,
        value: &Rc<[u8]>,
    ) -> Result<Self, String> {
        let stream = TcpStream::connect(address).await;
        let stream = stream.map_err(|error| format!("{address}: {error}"))?;
        stream
            .set_nodelay(true)
            .map_err(|error| error.to_string())?;
        let mut client = Self {
            stream,
            wire,
            load: load.clone(),
            value: Rc::clone(value),
            random: (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            number,
            replies: Replies::default(),
            received: BytesMut::with_capacity(1 << 14),
            out: Vec::new(),
        };
        for words in load.prelude {
            client.out.extend_from_slice(&command(words));
        }
        client.exchange(load.prelude.len(), false).await?;
        match client.replies.errors {
            0 => Ok(client),
            _ => Err(format!("{address} refuses {:?}", load.prelude)),
        }
    }

    async fn run(mut self, start: Instant, addresses: usize) -> Result<Outcome, String> {
        let begin = start + self.load.warm_up;
        let end = begin + self.load.counted;
        let mut outcome = Outcome::new(addresses);
        let quota = self.load.requests.unwrap_or(u64::MAX) / self.load.connections as u64;
        let mut answered: u64 = 0;
        let mut due = self.load.period.map(|period| {
            start + period.mul_f64(self.number as f64 / self.load.connections as f64)
        });
        loop {
            if let (Some(at), Some(period)) = (&mut due, self.load.period) {
                time::sleep_until(*at).await;
                *at += period;
            }
            // The time of a request that had to wait for the one before it starts when it was due.
            let sent = match (due, self.load.period) {
                (Some(at), Some(period)) => at - period,
                _ => Instant::now(),
            };
            if sent >= end || answered >= quota {
                outcome.all_errors = self.replies.errors;
                outcome.all_successes[self.number as usize % addresses] =
                    answered.saturating_sub(outcome.all_errors);
                outcome.first_error = self.replies.first_error;
                return Ok(outcome);
            }
            let errors = self.replies.errors;
            self.request().await?;
            answered += self.load.together as u64;
            let now = Instant::now();
            if now >= begin && now < end {
                outcome.operations += self.load.together as u64;
                outcome.errors += self.replies.errors - errors;
            }
            // Also of those that are answered after the end: they are the slowest.
            if now >= begin {
                let us = (now - sent).as_micros();
                outcome
                    .latencies
                    .push(u32::try_from(us).unwrap_or(u32::MAX));
            }
        }
    }

    /// Sends requests and awaits their answers.
    async fn request(&mut self) -> Result<(), String> {
        let mut sends_value = false;
        for _ in 0..self.load.together {
            let random = self.random();
            let is_put = match self.load.work {
                Work::Put => true,
                Work::Get | Work::Miss => false,
                Work::Both => random >> 63 == 0,
                Work::Command(name, prefix, arguments) => {
                    let key = prefixed_key(prefix, random % self.load.keys);
                    self.out
                        .extend(command(&[&[name, &key], arguments].concat()));
                    continue;
                }
            };
            let first = match self.load.work {
                Work::Miss => self.load.keys,
                _ => 0,
            };
            let key = key(first + random % self.load.keys);
            sends_value = self.wire.request(&mut self.out, is_put, &key, &self.value);
        }
        let replies = self.load.together + self.wire.end_batch(&mut self.out);
        assert!(
            !sends_value || self.load.together == 1,
            "long values go one at a time"
        );
        self.exchange(replies, sends_value).await
    }

    /// Writes what is in the buffer and takes so many replies.
    async fn exchange(&mut self, replies: usize, sends_value: bool) -> Result<(), String> {
        let timeout = PATIENCE.max(self.load.counted);
        let exchanged = async {
            self.stream.write_all(&self.out).await?;
            if sends_value {
                self.stream.write_all(&self.value).await?;
                self.stream.write_all(b"\r\n").await?;
            }
            self.out.clear();
            let mut ended = 0;
            while ended < replies {
                if self.stream.read_buf(&mut self.received).await? == 0 {
                    return Err(std::io::ErrorKind::UnexpectedEof.into());
                }
                ended += self.replies.take(self.wire, &mut self.received);
            }
            Ok::<_, std::io::Error>(())
        };
        match time::timeout(timeout, exchanged).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(format!("a connection was lost: {error}")),
            Err(_) => Err(format!("no answer within {timeout:?}")),
        }
    }

    /// The next of a sequence without order.
    const fn random(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::Write as _;
    use std::net::TcpListener;

    use super::*;

    const OVERLOADED: &str = "TRYAGAIN later";

    /// Fills a server that replies with `error` if `fails` selects a key and the number of its
    /// earlier writes. Returns the result, and the length of each stored value.
    fn fill_server(
        keys: u64,
        value_bytes: usize,
        error: &str,
        fails: fn(u64, u64) -> bool,
    ) -> (Result<(), String>, Vec<usize>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let client = std::thread::spawn(move || fill(address, 0..keys, value_bytes));

        let (stream, _) = listener.accept().unwrap();
        let mut requests = BufReader::new(&stream);
        let mut attempts = BTreeMap::new();
        let mut stored = BTreeMap::new();
        let mut replies = String::new();
        loop {
            // A `SET` has a header, and a line for the length and the text of each of its words.
            let lines = (&mut requests).lines().take(7).map_while(Result::ok);
            let [_, _, _, _, key, _, value] = &lines.collect::<Vec<_>>()[..] else {
                break;
            };
            let key: u64 = key.strip_prefix("key:").unwrap().parse().unwrap();
            let earlier = attempts.entry(key).or_insert(0);
            if fails(key, *earlier) {
                replies.extend(["-", error, "\r\n"]);
            } else {
                stored.insert(key, value.len());
                replies.push_str("+OK\r\n");
            }
            *earlier += 1;

            // Like a real server, this one replies to a batch of requests at once.
            if requests.buffer().is_empty() {
                let batch = std::mem::take(&mut replies);
                if (&stream).write_all(batch.as_bytes()).is_err() {
                    break;
                }
            }
        }
        (client.join().unwrap(), stored.into_values().collect())
    }

    #[test]
    fn fill_retries_for_as_long_as_it_makes_progress() {
        let keys = FILL_RETRIES + 5;
        let filled = fill_server(keys as u64, 1, OVERLOADED, |key, earlier| earlier < key);
        assert_eq!(filled, (Ok(()), vec![1; keys]));
    }

    #[test]
    fn fill_writes_every_key_of_a_long_series_of_rejections() {
        let fails = |key, earlier| earlier == 0 && (100..5_000).contains(&key);
        let filled = fill_server(6_000, 1, OVERLOADED, fails);
        assert_eq!(filled, (Ok(()), vec![1; 6_000]));
    }

    #[test]
    fn fill_sends_large_values() {
        let filled = fill_server(3, 20_000, OVERLOADED, |_, _| false);
        assert_eq!(filled, (Ok(()), vec![20_000; 3]));
    }

    #[test]
    fn fill_gives_up_after_its_last_retry() {
        let fails = |_, earlier| earlier < FILL_RETRIES as u64;
        assert_eq!(fill_server(10, 1, OVERLOADED, fails), (Ok(()), vec![1; 10]));

        let fails = |_, earlier| earlier <= FILL_RETRIES as u64;
        let (lasting, _) = fill_server(10, 1, OVERLOADED, fails);
        assert!(lasting.unwrap_err().contains(OVERLOADED));
    }

    #[test]
    fn fill_does_not_retry_other_errors() {
        let fails = |key, earlier| key == 7 && earlier == 0;
        let (filled, _) = fill_server(10, 1, "NOROOM full", fails);
        let message = filled.unwrap_err();
        assert!(message.ends_with(r#"at key 7, the server replied "NOROOM full""#));
    }
}
