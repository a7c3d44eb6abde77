//! Connections that read long commands take turns.
//!
//! The runtime runs all tasks that are ready, one after the other. With a thousand connections that each have a megabyte to copy, one
//! such round takes a second, and a short request needs several. So only one of them for each thread goes on in a round.

use std::sync::OnceLock;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// The queue of those who are about to copy much.
#[derive(Debug, Default)]
pub(crate) struct Rota(OnceLock<Semaphore>);

impl Rota {
    /// Waits for those who came before, and for whatever else is ready to run. Nothing is held afterwards, so a client that is
    /// slow in its turn keeps nobody waiting.
    pub(crate) async fn turn(&self) {
        let threads = || Semaphore::new(Handle::current().metrics().num_workers());
        let _place = self.0.get_or_init(threads).acquire().await;
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test]
    async fn a_short_request_does_not_wait_for_all_long_ones_and_all_get_their_turn() {
        const LONG: usize = 1_000;
        const ROUNDS: usize = 10;
        let shared = Arc::new((Rota::default(), AtomicUsize::new(0)));
        let mut long = tokio::task::JoinSet::new();
        for _ in 0..LONG {
            let shared = Arc::clone(&shared);
            long.spawn(async move {
                shared.0.turn().await;
                shared.1.fetch_add(1, Ordering::Relaxed);
            });
        }
        let short = tokio::spawn(async move {
            for _ in 0..ROUNDS {
                tokio::task::yield_now().await;
            }
            shared.1.load(Ordering::Relaxed)
        });
        let before = short.await.expect("it ends");
        assert!(before <= 2 * ROUNDS, "{before} long ones came first");
        assert_eq!(long.join_all().await.len(), LONG);
    }
}
