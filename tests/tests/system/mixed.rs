//! The mixed workload on the registers of `replica`.

use bytes::Bytes;
use replica::api::RequestId;
use replica::policies::register::{
    Condition, Expiry, Register, RegisterCell, RegisterWrite, Step, StepResult,
};
use replica::protocol::{MessageOf, Node, NodeOutput, Now, Start};
use replica::{Config, NodeId, Outcome};
use std::collections::BTreeMap;
use system_tests::mixed::{self, Command, Failure, Outputs, Reply, Request, Subject};

struct Library {
    node: Node<Register>,
    pending: BTreeMap<RequestId, Vec<Command>>,
}

impl Subject for Library {
    const HAS_TYPES: bool = false;

    type Message = MessageOf<Register>;

    fn start(config: Config, start: Start, random: u64, now: Now) -> Self {
        let node = Node::open(config, start, |_| None, random, now);
        let mut node = node.expect("a valid configuration");
        node.batch_writes(true);
        node.collect_pushes(true);
        node.hedge_reads(true);
        let pending = BTreeMap::new();
        Self { node, pending }
    }

    fn connect(&mut self, peer: NodeId, now: Now) {
        self.node.handle_reachable(peer, true, now);
    }

    fn handle_request(&mut self, id: RequestId, request: Request<'_>, now: Now) {
        let write = match request.commands {
            [Command::Set(value)] => RegisterWrite::put(text(*value)),
            commands => commands.iter().copied().map(step).collect(),
        };
        self.pending.insert(id, request.commands.to_vec());
        let command = write.into_command(request.key.to_owned());
        self.node
            .handle_request(id, replica::Request::new(command, request.level), now);
    }

    fn handle_message(&mut self, from: NodeId, message: Self::Message, now: Now) {
        self.node.handle_message(from, message, now);
    }

    fn poll(&mut self, now: Now) -> Outputs<Self::Message> {
        if self
            .node
            .deadline()
            .is_some_and(|due| due <= now.elapsed_ms)
        {
            self.node.handle_timeout(now);
        }
        let mut messages = Vec::new();
        let mut responses = Vec::new();
        for output in self.node.take_ready().outputs {
            match output {
                NodeOutput::Send { to, message } => messages.push((to, message)),
                NodeOutput::Reply { request, result } => {
                    let commands = self.pending.remove(&request).expect("one reply");
                    let result = result.map_err(|error| Failure {
                        message: error.to_string(),
                        may_take_effect: error.may_take_effect(),
                    });
                    responses.push((request, result.map(|it| replies(&commands, &it))));
                }
            }
        }
        Outputs {
            messages,
            responses,
            deadline_ms: self.node.deadline(),
        }
    }

    fn with_leader<T>(&mut self, access: impl FnOnce(&mut Node<Register>) -> T) -> T {
        access(&mut self.node)
    }

    fn check_invariants(&self) {
        for (_, partition) in self.node.partitions() {
            assert_eq!(partition.replica().check_invariants(), Ok(()));
        }
    }
}

fn text(number: i64) -> Bytes {
    number.to_string().into()
}

fn step(command: Command) -> Step {
    let put_if = |condition, value| Step::put_if(condition, text(value), Expiry::Never);
    match command {
        Command::Get => Step::Get,
        Command::Deadline => Step::Exists,
        Command::Set(value) => put_if(Condition::Always, value),
        Command::SetPx(value, ms) => Step::put(text(value), Expiry::After(ms)),
        Command::SetNx(value) => put_if(Condition::Absent, value),
        Command::SetIfEq(value, expected) => put_if(Condition::Equals(text(expected)), value),
        Command::GetSet(value) => put_if(Condition::Always, value).returning_old(),
        Command::GetDel => Step::delete_if(Condition::Present).returning_old(),
        Command::DelIfEq(expected) => Step::delete_if(Condition::Equals(text(expected))),
        Command::Del => Step::delete(),
        Command::Expire(ms) => Step::expire(Expiry::After(ms)),
        Command::Persist => Step::persist(),
        Command::IncrBy(by) => Step::increment(by),
        _ => panic!("a register has no {command:?}"),
    }
}

fn replies(commands: &[Command], outcome: &Outcome<RegisterCell>) -> Vec<Reply> {
    if let [Command::Set(_)] = commands {
        return vec![Reply::Ok];
    }
    let results = outcome.results().expect("a valid reply");
    commands
        .iter()
        .zip(&results)
        .map(|(command, result)| reply(*command, result))
        .collect()
}

fn reply(command: Command, result: &StepResult) -> Reply {
    let parse = |value: &Bytes| String::from_utf8_lossy(value).parse().expect("a number");
    match command {
        Command::Get | Command::GetSet(_) | Command::GetDel => result
            .value
            .as_ref()
            .map(parse)
            .map_or(Reply::Null, Reply::Number),
        Command::Deadline if !result.applied => Reply::Number(-2),
        Command::Deadline => Reply::Number(result.deadline_ms.map_or(-1, u64::cast_signed)),
        Command::IncrBy(_) => Reply::Number(result.integer.expect("the value is a number")),
        Command::Del | Command::DelIfEq(_) | Command::Expire(_) | Command::Persist => {
            Reply::Number(result.applied.into())
        }
        _ if result.applied => Reply::Ok,
        _ => Reply::Null,
    }
}

#[test]
fn mixed_workload_breaks_no_rule() {
    mixed::campaign::<Library>(0..super::sample(3, 20));
}
