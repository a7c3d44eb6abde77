//! Shares one subscription to liveliness tokens among the nodes of a [`Network`](crate::Network).
//!
//! zenoh replays the tokens that a session knows to each new subscriber, while another thread
//! reports changes. A withdrawal can overtake the replay, and the token then seems to stay live.
//! The subscription therefore outlives the nodes, and one lock orders our replay with the changes.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use zenoh::pubsub::Subscriber;
use zenoh::sample::{Sample, SampleKind};
use zenoh::{Session, Wait as _};

use crate::keys::Keys;
use crate::lock;

/// Receives a token, and whether it is live.
type Report = dyn Fn(&str, bool) + Send + Sync;

#[derive(Debug, Default)]
pub(crate) struct Watch {
    /// `None` until the first use.
    subscriber: Mutex<Option<Subscriber<()>>>,
    tokens: Arc<Mutex<Tokens>>,
}

impl Watch {
    /// Reports the live tokens, and then each change until the result is dropped.
    pub(crate) fn listen(
        self: &Arc<Self>,
        session: &Session,
        keys: &Keys,
        report: Arc<Report>,
    ) -> zenoh::Result<Listener> {
        self.subscribe_once(session, keys)?;
        let mut tokens = lock(&self.tokens);
        for token in &tokens.live {
            report(token, true);
        }
        tokens.reports.push(Arc::downgrade(&report));
        Ok(Listener {
            _report: report,
            _watch: Arc::clone(self),
        })
    }

    pub(crate) fn live_tokens(&self) -> BTreeSet<String> {
        lock(&self.tokens).live.clone()
    }

    pub(crate) fn subscribe_once(&self, session: &Session, keys: &Keys) -> zenoh::Result<()> {
        let mut subscriber = lock(&self.subscriber);
        if subscriber.is_none() {
            let tokens = Arc::clone(&self.tokens);
            let on_change = move |sample| update(&tokens, &sample);
            let builder = session.liveliness().declare_subscriber(keys.tokens());
            *subscriber = Some(builder.history(true).callback(on_change).wait()?);
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
struct Tokens {
    live: BTreeSet<String>,
    reports: Vec<Weak<Report>>,
}

fn update(tokens: &Mutex<Tokens>, sample: &Sample) {
    let token = sample.key_expr().as_str();
    let is_live = sample.kind() == SampleKind::Put;
    let mut tokens = lock(tokens);
    if is_live {
        tokens.live.insert(token.to_owned());
    } else {
        tokens.live.remove(token);
    }
    tokens.reports.retain(|report| report.strong_count() > 0);
    let reports = tokens.reports.clone();
    // A handler may drop its transport, and zenoh then calls this function on the same thread.
    drop(tokens);
    for report in reports.iter().filter_map(Weak::upgrade) {
        report(token, is_live);
    }
}

/// Keeps a node's callback and the subscription alive, even after the `Network` is dropped.
pub(crate) struct Listener {
    _report: Arc<Report>,
    _watch: Arc<Watch>,
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}
