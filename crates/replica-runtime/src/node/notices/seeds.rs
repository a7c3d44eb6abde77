//! Asks a gossip node's seeds who they are: eagerly while the node is alone, and rarely afterwards.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time;

use super::Event;
use crate::net::tcp::{Finder, SeedError};
use crate::node::members::Rosters;
use crate::system::random;

/// The shortest and the longest pause between two attempts of a node that is alone.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// A node with company asks every so many seconds, or as many as there are members. Its seeds then
/// get about one request a second from the whole cluster, so a restarted seed hears of it before it
/// takes itself for a new one.
const LEAST_SECONDS: usize = 2;

/// How many addresses of a name a node asks while it is alone. With a single one, nodes that start
/// together could form several clusters.
const FIRST_ADDRESSES: usize = 3;

/// The seeds of a node without a number.
pub(in crate::node) struct Seeds {
    pub(in crate::node) names: Vec<String>,
    pub(in crate::node) finder: Finder,
}

/// The task for one name.
struct Asker {
    name: String,
    finder: Finder,
    rosters: Rosters,
    events: mpsc::Sender<Event>,
    /// The latest failure that was logged.
    trouble: Option<SeedError>,
}

impl Seeds {
    /// Starts asking, until the returned tasks are dropped.
    pub(super) fn start(&self, rosters: &Rosters, events: &mpsc::Sender<Event>) -> JoinSet<()> {
        let askers = self.names.iter().map(|name| Asker {
            name: name.clone(),
            finder: self.finder.clone(),
            rosters: rosters.clone(),
            events: events.clone(),
            trouble: None,
        });
        askers.map(|it| it.run(self.names.len())).collect()
    }
}

impl Asker {
    async fn run(mut self, names: usize) {
        let mut pause = FIRST_PAUSE;
        loop {
            let is_alone = self.members() <= 1;
            let result = self.ask(if is_alone { FIRST_ADDRESSES } else { 1 }).await;
            self.log(result, is_alone);
            time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(2 * pause);

            let seconds = self.members().max(LEAST_SECONDS) * names;
            let long_ms = 500 * seconds as u64 + random() % (1_000 * seconds as u64);
            let alone = self.rosters.wait_for(|it| it.addresses.len() <= 1);
            let _either = time::timeout(Duration::from_millis(long_ms), alone)
                .await
                .is_ok();
        }
    }

    /// Asks up to `count` random addresses of the name. Fails unless one replies.
    async fn ask(&self, count: usize) -> Result<(), SeedError> {
        let mut addresses = self.finder.resolve(&self.name).await?;
        addresses.sort_by_cached_key(|_| random());
        let mut asked = JoinSet::new();
        for address in addresses.into_iter().take(count) {
            let finder = self.finder.clone();
            asked.spawn(async move { finder.ask(address).await });
        }
        let mut failure = None;
        let mut has_replied = false;
        while let Some(Ok(result)) = asked.join_next().await {
            match result {
                Ok(seed) => has_replied = self.events.send(Event::Seed(seed)).await.is_ok(),
                Err(SeedError::Refused(cause)) => {
                    let refusal = Event::Refusal(self.name.clone(), cause.clone());
                    let _has_stopped = self.events.send(refusal).await;
                    failure = Some(SeedError::Refused(cause));
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.filter(|_| !has_replied).map_or(Ok(()), Err)
    }

    /// Logs a new kind of failure. A seed that is gone matters only to a node that is alone.
    fn log(&mut self, result: Result<(), SeedError>, is_alone: bool) {
        let trouble = result.err();
        let kind = |error: &Option<SeedError>| error.as_ref().map(std::mem::discriminant);
        let seed = self.name.as_str();
        match &trouble {
            _ if kind(&trouble) == kind(&self.trouble) => {}
            Some(SeedError::Refused(error)) => tracing::error!(seed, %error, "cannot use a seed"),
            Some(SeedError::Unreachable(_)) if !is_alone => return,
            Some(SeedError::Unreachable(error)) => {
                tracing::warn!(seed, %error, "cannot reach a seed");
            }
            None => {}
        }
        self.trouble = trouble;
    }

    fn members(&self) -> usize {
        Arc::clone(&self.rosters.borrow()).addresses.len()
    }
}
