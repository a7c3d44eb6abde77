//! Reads that wait too long for others: what is asked again, and what is given up.

use super::Partition;
use super::pending_reads::Purpose;
use crate::{Level, NodeId, Policy, RequestError};

impl<P: Policy> Partition<P> {
    /// Gives up reads past their deadline and asks again for others.
    pub(super) fn expire_reads(&mut self) {
        let now_ms = self.now.elapsed_ms;
        if self.reads.due_ms.is_none_or(|due| due > now_ms) {
            return;
        }
        let (mut expired, mut resend, mut back) = (Vec::new(), Vec::new(), Vec::new());
        let (mut next, mut sloppy) = (None::<u64>, Vec::new());
        for (read, pending) in &mut self.reads.reads {
            let is_late = now_ms >= pending.due.deadline_ms;
            if pending.met.level == Level::Sloppy
                && pending.purpose.is_some()
                && now_ms >= pending.due.next()
            {
                sloppy.push((*read, is_late));
            }
            if is_late {
                expired.push(*read);
                continue;
            }
            let asks_again = pending.due.take_resend(now_ms);
            let due = pending.due.next();
            next = Some(next.map_or(due, |held| held.min(due)));
            match &pending.purpose {
                Some(Purpose::WrittenBack(..)) if asks_again => back.push(*read),
                Some(_) if asks_again => {
                    // Whoever has answered may know more by now, and a session may wait for that.
                    let again = !pending.floor.is_bottom()
                        || matches!(pending.purpose, Some(Purpose::Retry(_)));
                    let is_asked = |p: &NodeId| again || !pending.answers.contains_key(p);
                    let message = pending.question(*read);
                    let asked = self.peers.all().filter(is_asked);
                    resend.extend(asked.map(|peer| (peer, message.clone())));
                }
                _ => {}
            }
        }
        self.reads.due_ms = next;
        for (read, is_late) in sloppy {
            self.relax_read(read, is_late);
        }
        for read in expired {
            self.give_up_read(read, |answered, needed| RequestError::Deadline {
                answered,
                needed,
                may_take_effect: false,
            });
        }
        let before = self.outputs.len();
        for (peer, message) in resend {
            self.send(peer, message);
        }
        for read in back {
            self.write_back(read);
        }
        self.count_sent_again(before);
    }

    /// Answers the requests that too few reachable nodes are left for.
    pub(super) fn fail_hopeless(&mut self) {
        self.fail_hopeless_writes();
        let reachable = self.peers.reachable_count() + 1;
        let mut sloppy = Vec::new();
        for (read, pending) in &mut self.reads.reads {
            if pending.met.level == Level::Sloppy
                && pending.purpose.is_some()
                && pending.needed > reachable
            {
                pending.needed = reachable;
                sloppy.push(*read);
            }
        }
        for read in sloppy {
            self.ask_stand_ins(read);
            self.finish_read(read);
        }
        let hopeless = self
            .reads
            .reads
            .iter()
            .filter(|(_, r)| r.progress(self.config.write_quorum).1 > reachable);
        let hopeless: Vec<u64> = hopeless.map(|(read, _)| *read).collect();
        self.give_up_reads(&hopeless);
    }

    /// Answers all pending reads: this node no longer coordinates.
    pub(super) fn abandon_reads(&mut self) {
        let all: Vec<u64> = self.reads.reads.keys().copied().collect();
        self.give_up_reads(&all);
    }

    pub(super) fn give_up_reads(&mut self, reads: &[u64]) {
        for read in reads {
            self.give_up_read(*read, |acknowledged, needed| RequestError::NoMajority {
                acknowledged,
                needed,
                may_take_effect: false,
            });
        }
    }

    /// Answers a read with what kept it from its answer: of how many were needed, how many have said what is waited
    /// for, unless there is more to say.
    fn give_up_read(&mut self, read: u64, too_few: impl Fn(usize, usize) -> RequestError) {
        let Some(pending) = self.reads.reads.remove(&read) else {
            return;
        };
        let Some(purpose) = &pending.purpose else {
            return;
        };
        self.reads.unanswered -= 1;
        let (answered, needed) = pending.progress(self.config.write_quorum);
        let known = self.replica.events_of_key(&pending.key);
        let missing = pending.floor.context.difference(&known);
        if let Purpose::Retry(retry) = purpose {
            let error = retry.failure(self.config.replication_factor);
            return self.reply(purpose.request(), Err(error));
        }
        let error = match (
            self.check_nothing_lost(&pending.floor),
            missing.ranges().next(),
        ) {
            (Err(lost), _) => lost,
            (Ok(()), Some(first)) if answered >= needed => RequestError::SessionUnmet {
                partition: self.config.partition,
                missing: missing.event_count(),
                first: crdt::Dot::new(first.replica, first.first).to_string(),
                answered,
            },
            _ => too_few(answered, needed),
        };
        self.reply(purpose.request(), Err(error));
    }
}
