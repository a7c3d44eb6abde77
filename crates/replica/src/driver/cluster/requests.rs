//! Runs a client's request at a replica of its key.

use std::ops::ControlFlow;
use std::time::Duration;

use super::engine::{Engine, Work};
use super::shard::Shard;
use super::waiting::{Answer, Place};
use super::writes::Peers;
use crate::driver::threading::Moment;
use replica_proto::api::{
    Command, Level, NodeId, PartitionId, Policy, Request, RequestError, RequestId,
};

impl<P: Policy> Engine<P> {
    /// Runs a request at `node`, or at a replica of the key if `node` is none, and waits for the
    /// reply.
    pub(super) fn execute(&self, node: NodeId, mut request: Request<P::Write>) -> Answer<P::Cell> {
        let partition = self.placement().partition_of(request.command.key());
        if let Some(shard) = self.shard(node, partition) {
            match self.execute_at(shard, request) {
                ControlFlow::Break(answer) => return answer,
                ControlFlow::Continue(unstarted) => request = unstarted,
            }
        }
        self.across_switch(request.timeout_ms, |left_ms| {
            request.timeout_ms = left_ms;
            self.forward(node, partition, &request)
        })
    }

    /// Repeats `attempt` while a partition switches to new replicas, until the request timeout.
    /// Each attempt gets the timeout that remains.
    pub(super) fn across_switch<T>(
        &self,
        timeout_ms: Option<u64>,
        mut attempt: impl FnMut(Option<u64>) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let mut result = attempt(timeout_ms);
        let mut start = None;
        while matches!(result, Err(RequestError::Moving { .. })) {
            let limit_ms = self.config.request_timeout_ms;
            let limit = Duration::from_millis(limit_ms.min(timeout_ms.unwrap_or(limit_ms)));
            let left = limit.saturating_sub(start.get_or_insert_with(Moment::now).elapsed());
            if left.is_zero() {
                break;
            }
            self.background.wait_for_progress(left);
            result = attempt(Some(left.as_millis().max(1) as u64));
        }
        result
    }

    /// Tries the replicas of a partition in order of preference. Moves on to the next one if the
    /// request has changed nothing and another replica may succeed.
    fn forward(
        &self,
        node: NodeId,
        partition: PartitionId,
        request: &Request<P::Write>,
    ) -> Answer<P::Cell> {
        self.check_up(node)?;
        let mut refused = RequestError::Unreachable {
            partition,
            may_take_effect: false,
        };
        let owners = self.layout().owners(partition);
        let is_cut = |owner| self.links.is_cut(node, owner) || self.links.is_cut(owner, node);
        let reached = owners.iter().filter(|owner| !is_cut(**owner));
        let shards = reached.filter_map(|owner| self.shard(*owner, partition));
        // A replica would wait for the session's writes, which another replica may already have.
        if let (Level::One, Command::Get { key }) = (request.level, &request.command) {
            let read = |shard: &Shard<P>| shard.see(|p| p.read_one(key, &request.floor))?.ok()?;
            if let Some(outcome) = shards.clone().find_map(read) {
                return Ok(outcome);
            }
        }
        let mut is_moving = false;
        for shard in shards {
            match self.execute_at(shard, request.clone()).break_value() {
                None | Some(Err(RequestError::Moving { .. })) => is_moving = true,
                // The node that the client asked has not failed.
                Some(Err(RequestError::NodeFailed(_))) => {}
                Some(Err(error)) if error.is_of_one_owner() => refused = error,
                Some(answer) => return answer,
            }
        }
        Err(if is_moving {
            RequestError::Moving { partition }
        } else {
            refused
        })
    }

    /// Runs a request at one shard. Returns the request if a layout change keeps it from starting.
    fn execute_at(
        &self,
        shard: &Shard<P>,
        request: Request<P::Write>,
    ) -> ControlFlow<Answer<P::Cell>, Request<P::Write>> {
        let node = shard.node;
        if let (Level::One, Command::Get { key }) = (request.level, &request.command) {
            let state = shard.look();
            if state.is_moving() {
                return ControlFlow::Continue(request);
            }
            let read = state
                .partition
                .as_ref()
                .ok_or(RequestError::NodeFailed(node));
            if let Some(answer) = read
                .and_then(|p| p.read_one(key, &request.floor))
                .transpose()
            {
                return ControlFlow::Break(answer);
            }
        } else if let Command::Get { key } = &request.command
            && request.floor.is_bottom()
            && let Some(outcome) = self.see_agreed(shard, key, request.level, |own, replicas| {
                own.agreed_outcome(key, request.level, replicas)
            })
        {
            return ControlFlow::Break(Ok(outcome));
        }
        let is_write = request.command.is_write();
        let mut work = Work::default();
        let mut state = shard.enter();
        if state.is_moving() {
            self.release_and_run(shard, state);
            return ControlFlow::Continue(request);
        }
        state.last_request += 1;
        let id = RequestId(state.last_request);
        let ends = state.ends;
        work.awaited = Some((node, shard.config.partition, id));
        let mut peers = Peers::new();
        match &mut state.partition {
            Some(own) if self.lock_equal_peers(own, &request, &mut peers) => {
                let answer =
                    self.write_to_all(shard, &mut state, &mut peers, id, request, &mut work);
                work.answer = Some(answer);
            }
            Some(own) => own.handle_request(id, request, self.now()),
            None => work.answer = Some(Err(RequestError::NodeFailed(node))),
        }
        // The replies in `work` belong to this shard, so it is released first.
        self.release(shard, state, &mut work);
        for (peer, state) in peers {
            self.release(peer, state, &mut work);
        }
        self.run(&mut work);
        ControlFlow::Break(match work.answer {
            Some(answer) => answer,
            None => self.wait(shard, id, ends, is_write),
        })
    }

    /// Waits for an answer that another thread will bring.
    fn wait(
        &self,
        shard: &Shard<P>,
        request: RequestId,
        ends: u64,
        is_write: bool,
    ) -> Answer<P::Cell> {
        let place = match shard.waiting.register(request) {
            Place::Answered(answer) => return answer,
            Place::Waits(place) => place,
        };
        if shard.look().ends != ends {
            shard.waiting.answer_if_asked(request, shard.failed());
        }
        // The node itself answers by the deadline; the rest is for a node that is very late.
        let limit_ms = 2 * shard.config.request_timeout_ms + 1_000;
        match shard.waiting.wait(&place, Duration::from_millis(limit_ms)) {
            Some(Err(RequestError::NodeFailedUnderWrite(node))) if !is_write => {
                Err(RequestError::NodeFailed(node))
            }
            Some(answer) => answer,
            None => Err(RequestError::Deadline {
                answered: 0,
                needed: self.layout().quorums().write as usize,
                may_take_effect: is_write,
            }),
        }
    }
}
