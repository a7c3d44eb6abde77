//! Hashes and verifies the password with which clients authenticate.

use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use argon2::{Algorithm, Argon2, Params, Version};
use bytes::Bytes;
use std::fmt;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, Semaphore};

use crate::limits::Limits;

/// Bytes of a password. What is longer is a mistake, and would only cost time.
const MAX_PASSWORD_BYTES: usize = 1024;
/// Memory that one check of a password may take, in KiB.
const MAX_MEMORY_KIB: u32 = 256 * 1024;
/// Passes over that memory.
const MAX_PASSES: u32 = 64;
/// Checks at a time. Each takes a core and tens of megabytes for some hundredth of a second, and clients
/// that guess must not take the machine from those that have been let in.
const CHECKS_AT_A_TIME: usize = 1;

/// A verifier for the client password. It stores only hashes and compares them in constant time.
///
/// The Argon2 hash is slow to compute, which slows down guessing. After the first successful check,
/// the verifier also keeps a fast, separately salted hash in memory. Clients with the right
/// password then wait neither for each other nor for guesses from other addresses.
///
/// The `Debug` output contains neither hash.
#[derive(Clone)]
pub struct Password {
    inner: Arc<Inner>,
}

struct Inner {
    hash: PasswordHash,
    quick: OnceLock<PasswordHash>,
    /// Tells those who wait for their turn that there is a quick hash.
    learnt: Notify,
    turn: Arc<Semaphore>,
}

/// The clients of one address. One of them at a time waits for its turn to be checked, so that who guesses over many
/// connections holds up others no longer than over one.
#[derive(Debug, Clone)]
pub(crate) struct Queue {
    guessing: Arc<Semaphore>,
    first: Arc<Semaphore>,
}

impl Queue {
    /// `max_guesses` of them may have been compared with the quick hash and wait for the slow one. That it is not let in at once
    /// tells a guesser all it wants to know, so the next has to wait for one of these.
    pub(crate) fn new(max_guesses: usize) -> Self {
        let guesses = max_guesses.clamp(1, Semaphore::MAX_PERMITS);
        Self {
            guessing: Arc::new(Semaphore::new(guesses)),
            first: Arc::new(Semaphore::new(1)),
        }
    }
}

impl Default for Queue {
    fn default() -> Self {
        Self::new(Limits::default().max_guesses_per_address)
    }
}

/// The reason why a password or its hash is unusable. The error contains neither of them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PasswordError {
    /// The text is not a hash of a password.
    #[error(
        "the password hash is not of the form `$argon2id$...`; generate one with `replicad \
         password`"
    )]
    NotAHash,
    /// Verifying the hash would take too much memory or time.
    #[error(
        "the password hash is too expensive to verify: it needs {memory_kib} KiB and {passes} \
         passes, but the limits are {MAX_MEMORY_KIB} KiB and {MAX_PASSES} passes; generate a new \
         one with `replicad password`"
    )]
    TooCostly {
        /// The memory that one check takes, in KiB.
        memory_kib: u32,
        /// The number of Argon2 passes over that memory.
        passes: u32,
    },
    /// The password is empty.
    #[error("the password is empty")]
    Empty,
    /// The password is too long.
    #[error("the password is {bytes} bytes long; the limit is {MAX_PASSWORD_BYTES} bytes")]
    TooLong {
        /// The length of the password in bytes.
        bytes: usize,
    },
    /// The operating system could not provide a random salt or enough memory.
    #[error("cannot hash the password: {0}")]
    System(String),
}

impl Password {
    /// Creates a verifier from the text that [`hash`] returns.
    ///
    /// # Errors
    /// Fails if `text` is not an Argon2 hash, or if verifying it would cost too much.
    pub fn from_hash(text: &str) -> Result<Self, PasswordError> {
        let hash = PasswordHash::new(text.trim()).map_err(|_| PasswordError::NotAHash)?;
        let known = Algorithm::try_from(hash.algorithm.as_str()).is_ok();
        let params = Params::try_from(&hash).map_err(|_| PasswordError::NotAHash)?;
        if !known || hash.salt.is_none() || hash.hash.is_none() {
            return Err(PasswordError::NotAHash);
        }
        let memory_kib = params.m_cost();
        let passes = params.t_cost();
        if memory_kib > MAX_MEMORY_KIB || passes > MAX_PASSES {
            return Err(PasswordError::TooCostly { memory_kib, passes });
        }
        let inner = Inner {
            hash,
            quick: OnceLock::new(),
            learnt: Notify::new(),
            turn: Arc::new(Semaphore::new(CHECKS_AT_A_TIME)),
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Whether this is the password. Waits for its turn, and no longer than until another client has named the same,
    /// and blocks no thread that serves clients.
    pub(crate) async fn matches(&self, candidate: Bytes, queue: &Queue) -> bool {
        if candidate.len() > MAX_PASSWORD_BYTES {
            return false;
        }
        let Ok(_guessing) = queue.guessing.acquire().await else {
            return false;
        };
        tokio::select! {
            biased;
            true = self.is_recognised(&candidate) => true,
            matches = self.is_right(candidate.clone(), queue) => matches,
        }
    }

    /// Whether it is what a client has named that was let in. Waits until there is one.
    async fn is_recognised(&self, candidate: &[u8]) -> bool {
        let learnt = self.inner.learnt.notified();
        if self.inner.quick.get().is_none() {
            learnt.await;
        }
        let quick = self.inner.quick.get();
        quick.is_some_and(|quick| verifies(candidate, quick))
    }

    /// Checks it the slow way, when it is its turn.
    async fn is_right(&self, candidate: Bytes, queue: &Queue) -> bool {
        let Ok(_first) = queue.first.acquire().await else {
            return false;
        };
        let Ok(turn) = Arc::clone(&self.inner.turn).acquire_owned().await else {
            return false;
        };
        let inner = Arc::clone(&self.inner);
        // A check goes on when its client is gone, and its turn with it.
        let checked = tokio::task::spawn_blocking(move || (inner.check(&candidate), turn));
        checked.await.is_ok_and(|(is_right, _turn)| is_right)
    }
}

impl Inner {
    fn check(&self, candidate: &[u8]) -> bool {
        let right = verifies(candidate, &self.hash);
        if right && self.quick.get().is_none() {
            // Without it every client is checked the slow way, which is no less safe.
            if let Ok(quick) = quick_hasher().hash_password(candidate) {
                let _known = self.quick.set(quick);
                self.learnt.notify_waiters();
            }
        }
        right
    }
}

/// The comparison of the two hashes takes the same time wherever they differ.
fn verifies(candidate: &[u8], hash: &PasswordHash) -> bool {
    Argon2::default().verify_password(candidate, hash).is_ok()
}

/// The cheapest form of the function.
fn quick_hasher() -> Argon2<'static> {
    let params = Params::new(Params::MIN_M_COST, Params::MIN_T_COST, 1, None).unwrap_or_default();
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
}

/// Hashes a password with Argon2id, a random salt and the default costs of the `argon2` crate.
///
/// # Errors
/// Fails if the password is empty or longer than 1,024 bytes, or if the operating system provides
/// no salt or memory.
pub fn hash(password: &[u8]) -> Result<String, PasswordError> {
    match password.len() {
        0 => return Err(PasswordError::Empty),
        bytes if bytes > MAX_PASSWORD_BYTES => return Err(PasswordError::TooLong { bytes }),
        _ => {}
    }
    let hash = Argon2::default().hash_password(password);
    let hash = hash.map_err(|error| PasswordError::System(error.to_string()))?;
    Ok(hash.to_string())
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::{Pin, pin};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Waker};

    /// A hash of "secret" that is quick to check.
    fn quick() -> String {
        let hash = quick_hasher().hash_password(b"secret");
        hash.expect("the system has random bits").to_string()
    }

    #[tokio::test]
    async fn only_the_password_matches_its_hash() {
        let text = hash(b"secret").expect("a password");
        assert!(
            text.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"),
            "{text}"
        );
        let password = Password::from_hash(&format!(" {text}\n")).expect("a hash");
        let queue = Queue::default();
        for _ in 0..2 {
            assert!(password.matches(Bytes::from("secret"), &queue).await);
            for wrong in ["", "secre", "secret ", "Secret", &text, &"s".repeat(2000)] {
                let wrong = Bytes::from(wrong.to_owned());
                assert!(!password.matches(wrong, &queue).await);
            }
            assert!(
                password.inner.quick.get().is_some(),
                "the second time is quick"
            );
        }
    }

    /// Whether the client still waits.
    fn waits(client: Pin<&mut impl Future<Output = bool>>) -> bool {
        client
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    }

    #[tokio::test]
    async fn client_behind_guessers_is_accepted_once_the_password_was_verified() {
        let password = Password::from_hash(&quick()).expect("a hash");
        let turn = Arc::clone(&password.inner.turn).acquire_owned().await;
        let queues = [(); 3].map(|()| Queue::default());
        let matches = |text, at: usize| password.matches(Bytes::from_static(text), &queues[at]);
        let mut guesser = pin!(matches(b"guess", 0));
        let mut behind_it = pin!(matches(b"secret", 0));
        let mut elsewhere = pin!(matches(b"secret", 1));
        assert!(waits(guesser.as_mut()));
        assert!(waits(behind_it.as_mut()) && waits(elsewhere.as_mut()));
        assert!(password.inner.check(b"secret"));
        assert!(behind_it.await && elsewhere.await, "nobody has had a turn");
        assert!(waits(guesser.as_mut()));
        assert!(matches(b"secret", 2).await);
        drop(turn);
        assert!(!guesser.await);
    }

    #[tokio::test]
    async fn an_address_with_many_guessers_holds_up_others_for_one_check() {
        let password = Password::from_hash(&quick()).expect("a hash");
        let turn = Arc::clone(&password.inner.turn).acquire_owned().await;
        let queues = [(); 2].map(|()| Queue::default());
        let answered = AtomicUsize::new(0);
        let guess = async |at: usize| {
            let guess = Bytes::from_static(b"guess");
            assert!(!password.matches(guess, &queues[at]).await);
            answered.fetch_add(1, Ordering::Relaxed)
        };
        let starts = async { drop(turn) };
        let (first, second, third, elsewhere, ()) =
            tokio::join!(guess(0), guess(0), guess(0), guess(1), starts);
        assert_eq!([first, elsewhere, second, third], [0, 1, 2, 3]);
    }

    #[tokio::test]
    async fn many_connections_of_one_address_guess_no_faster_than_the_slow_hash() {
        let password = Password::from_hash(&quick()).expect("a hash");
        assert!(password.inner.check(b"secret"));
        let turn = Arc::clone(&password.inner.turn).acquire_owned().await;
        let queues = [(); 2].map(|()| Queue::new(3));
        let matches = |text, at: usize| password.matches(Bytes::from_static(text), &queues[at]);
        let mut guessers = [(); 3].map(|()| Box::pin(matches(b"guess", 0)));
        assert!(guessers.iter_mut().all(|guesser| waits(guesser.as_mut())));
        let mut lucky = pin!(matches(b"secret", 0));
        assert!(waits(lucky.as_mut()));
        assert!(matches(b"secret", 1).await);
        drop(turn);
        assert!(!guessers[0].as_mut().await && lucky.await);
    }

    #[test]
    fn two_hashes_of_a_password_differ() {
        assert_ne!(hash(b"secret"), hash(b"secret"));
    }

    #[test]
    fn invalid_hash_is_refused_and_not_quoted_in_the_error() {
        for text in [
            "",
            "secret",
            "$argon2id$",
            "$1$abc$def",
            "$argon2id$v=19$m=8,t=1,p=1",
        ] {
            let error = Password::from_hash(text).expect_err("not a hash");
            assert_eq!(error, PasswordError::NotAHash);
            assert!(!error.to_string().contains("secret"));
        }
    }

    #[test]
    fn a_hash_that_would_take_the_machine_is_refused() {
        let text = quick().replace("m=8,", "m=4000000,");
        let error = Password::from_hash(&text).expect_err("too costly");
        let memory_kib = 4_000_000;
        let passes = 1;
        assert_eq!(error, PasswordError::TooCostly { memory_kib, passes });
    }

    #[test]
    fn a_password_has_to_be_there_and_of_a_sensible_length() {
        assert_eq!(hash(b""), Err(PasswordError::Empty));
        let bytes = MAX_PASSWORD_BYTES + 1;
        assert_eq!(
            hash(&vec![b'x'; bytes]),
            Err(PasswordError::TooLong { bytes })
        );
    }

    #[test]
    fn nothing_of_it_is_shown() {
        let password = Password::from_hash(&quick()).expect("a hash");
        assert_eq!(format!("{password:?}"), "Password(..)");
    }
}
