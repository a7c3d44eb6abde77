//! Asks a gossip node's seeds for their IDs and addresses, whenever the state machine `Members`
//! requests that.

use replica_proto::members::SeedRequest;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Event;
use crate::net::tcp::{Finder, SeedError};
use crate::system::random;

/// The seeds of a node from `Node::gossip`.
pub(in crate::node) struct Seeds {
    /// Whether the node is known to be the first of its cluster.
    pub(in crate::node) is_founder: bool,
    pub(in crate::node) names: Vec<String>,
    pub(in crate::node) finder: Finder,
}

/// The requests in flight. Dropping this ends them.
pub(super) struct Asking {
    pub(super) seeds: Seeds,
    events: mpsc::Sender<Event>,
    tasks: JoinSet<()>,
    /// The latest logged failure of each seed.
    troubles: Vec<Option<SeedError>>,
}

impl Asking {
    pub(super) fn new(seeds: Seeds, events: mpsc::Sender<Event>) -> Self {
        Self {
            troubles: vec![None; seeds.names.len()],
            seeds,
            events,
            tasks: JoinSet::new(),
        }
    }

    pub(super) fn start(&mut self, request: SeedRequest) {
        while self.tasks.try_join_next().is_some() {}
        let name = self.seeds.names[request.seed].clone();
        let finder = self.seeds.finder.clone();
        let events = self.events.clone();
        self.tasks.spawn(async move {
            let result = ask(&name, request.addresses, &finder, &events).await;
            let _has_stopped = events
                .send(Event::SeedEnd(request.seed, result.err()))
                .await;
        });
    }

    pub(super) fn has_trouble(&self) -> bool {
        self.troubles.iter().any(Option::is_some)
    }

    /// Logs a seed's failure if its kind has changed. An unreachable seed is logged only while the
    /// node has no peer.
    pub(super) fn log(&mut self, index: usize, trouble: Option<SeedError>, is_alone: bool) {
        let kind = |error: &Option<SeedError>| error.as_ref().map(std::mem::discriminant);
        let seed = self.seeds.names[index].as_str();
        match &trouble {
            _ if kind(&trouble) == kind(&self.troubles[index]) => {}
            Some(SeedError::Refused(error)) => tracing::error!(seed, %error, "cannot use a seed"),
            Some(SeedError::Unreachable(_)) if !is_alone => return,
            Some(SeedError::Unreachable(error)) => {
                tracing::warn!(seed, %error, "cannot reach a seed");
            }
            None => {}
        }
        self.troubles[index] = trouble;
    }
}

/// Asks up to `count` random addresses of the name. Fails unless one replies.
async fn ask(
    name: &str,
    count: usize,
    finder: &Finder,
    events: &mpsc::Sender<Event>,
) -> Result<(), SeedError> {
    let mut addresses = finder.resolve(name).await?;
    addresses.sort_by_cached_key(|_| random());
    let start = Instant::now();
    let mut asked = JoinSet::new();
    for address in addresses.into_iter().take(count) {
        let finder = finder.clone();
        asked.spawn(async move { finder.ask(address).await });
    }
    let mut failure = None;
    let mut has_replied = false;
    while let Some(Ok(result)) = asked.join_next().await {
        match result {
            Ok(seed) => {
                let elapsed_ms = start.elapsed().as_millis() as u64;
                has_replied = events.send(Event::Seed(seed, elapsed_ms)).await.is_ok();
            }
            Err(SeedError::Refused(cause)) => {
                let _has_stopped = events
                    .send(Event::Refusal(name.into(), cause.clone()))
                    .await;
                failure = Some(SeedError::Refused(cause));
            }
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.filter(|_| !has_replied).map_or(Ok(()), Err)
}
