//! The clients of one key, which work in rounds.

use rand::rngs::ChaCha8Rng;
use replica::api::RequestId;
use replica::{Level, NodeId};

use super::cluster::{Cluster, Request, Subject};
use super::history::{Call, Pattern, Round};
use super::model::{Command, Reply, State};
use super::script::{Script, Scripts};

/// The longest time for a response. A command can make several requests, each with a timeout.
const RESPONSE_LIMIT_MS: u64 = 60_000;

pub(super) struct Clients {
    scripts: Scripts,
    round: Round,
    clients: Vec<Client>,
    is_inspecting: bool,
}

struct Client {
    script: Script,
    /// The time of the last request or reply.
    since_ms: u64,
    /// The request for the first entry of the script, once it is sent.
    sent: Option<(RequestId, NodeId)>,
}

impl Clients {
    pub(super) fn new<S: Subject>(
        key: &str,
        level: Level,
        rng: ChaCha8Rng,
        cluster: &Cluster<S>,
    ) -> Self {
        let has_types = S::HAS_TYPES && level != Level::Linearizable;
        let mut clients = Self {
            scripts: Scripts::new(rng, has_types, 2 * cluster.delay_ms),
            round: Round {
                key: key.to_owned(),
                level,
                has_types,
                pattern: Pattern::Sequence,
                before: State::default(),
                calls: Vec::new(),
            },
            clients: Vec::new(),
            is_inspecting: false,
        };
        clients.draw_round(cluster.now_ms);
        clients
    }

    /// Takes responses and sends the requests that are due. Returns the round once it is complete.
    pub(super) fn poll(&mut self, cluster: &mut Cluster<impl Subject>) -> Option<&Round> {
        for (id, client) in self.clients.iter_mut().enumerate() {
            client.poll(id, &mut self.round, cluster);
        }
        if self.clients.iter().any(|client| !client.script.is_empty()) {
            return None;
        }
        if self.is_inspecting {
            self.round.calls.sort_by_key(|call| call.span);
            return Some(&self.round);
        }
        self.is_inspecting = true;
        self.clients = vec![Client::new(self.scripts.inspection(), cluster.now_ms)];
        None
    }

    /// Starts the next round. The clients move to a new key if the state of theirs is in doubt.
    pub(super) fn next_round(&mut self, has_passed: bool, now_ms: u64) {
        let round = &mut self.round;
        let is_certain = has_passed && !round.calls.iter().any(Call::is_unknown);
        let state = round.after().filter(|_| is_certain);
        round.calls.clear();
        if state.is_none() {
            round.key.push('+');
        }
        round.before = state.unwrap_or_default();
        self.draw_round(now_ms);
    }

    fn draw_round(&mut self, now_ms: u64) {
        let (pattern, scripts) = self.scripts.round(&self.round.before);
        self.round.pattern = pattern;
        self.is_inspecting = false;
        self.clients = scripts
            .into_iter()
            .map(|it| Client::new(it, now_ms))
            .collect();
    }
}

impl Client {
    const fn new(script: Script, since_ms: u64) -> Self {
        Self {
            script,
            since_ms,
            sent: None,
        }
    }

    fn poll(&mut self, client: usize, round: &mut Round, cluster: &mut Cluster<impl Subject>) {
        let (now_ms, Some(planned)) = (cluster.now_ms, self.script.front()) else {
            return;
        };
        let Some((id, node)) = self.sent else {
            if now_ms >= self.since_ms + planned.pause_ms {
                let key = &round.key;
                let level = round.level;
                let commands = &planned.commands;
                self.sent = Some(cluster.submit(Request {
                    key,
                    level,
                    commands,
                }));
                self.since_ms = now_ms;
            }
            return;
        };
        let Some(response) = cluster.responses.remove(&id) else {
            let is_in_time = now_ms < self.since_ms + RESPONSE_LIMIT_MS;
            return assert!(is_in_time, "{node} never replies to {planned:?}\n{round}");
        };
        let commands = planned.commands.clone();
        let finished = match (&commands[..], response.as_deref()) {
            // A later request would overlap a write with an unknown outcome.
            (_, Err(_)) => self.script.len(),
            // A client releases only a lock that it holds.
            ([Command::SetNx(_)], Ok([Reply::Null])) if round.pattern == Pattern::Lock => 2,
            (_, Ok(replies)) => {
                assert_eq!(replies.len(), commands.len(), "{commands:?}: {replies:?}");
                1
            }
        };
        self.script.drain(..finished);
        let span = (self.since_ms, now_ms);
        round.calls.push(Call {
            client,
            node,
            commands,
            span,
            response,
        });
        self.sent = None;
        self.since_ms = now_ms;
    }
}
