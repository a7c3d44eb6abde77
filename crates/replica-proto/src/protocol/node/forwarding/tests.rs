//! What is forwarded, step by step.

use bytes::Bytes;

use super::*;
use crate::api::{Command, Level, Lww, OperationId};
use crate::protocol::NodeMessage;
use crate::protocol::node::tests::{refusal, written};

const OWNERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const START: Now = at(100);

const fn at(elapsed_ms: u64) -> Now {
    Now {
        elapsed_ms,
        unix_ms: elapsed_ms,
    }
}

fn config() -> Config {
    let mut config = Config::new(NodeId(4), 4);
    config.request_timeout_ms = 1_000;
    config.resend_ms = 100;
    config
}

/// The forwarded requests of a node, and their room.
struct Forwarder {
    inner: Forwards<Lww>,
    flow: Flow,
}

impl Forwarder {
    fn new(random: u64) -> Self {
        Self {
            inner: Forwards::new(random),
            flow: Flow::new(&config(), random),
        }
    }

    fn start(&mut self, id: u64, request: Request, config: &Config) -> Option<Next<Lww>> {
        let request = (RequestId(id), request);
        let owners = OWNERS.to_vec();
        self.inner.start(
            request,
            PartitionId(7),
            owners,
            config,
            &mut self.flow,
            START,
        )
    }

    fn note_answer(
        &mut self,
        from: NodeId,
        number: u64,
        result: Answer<Lww>,
        now: Now,
    ) -> Option<Next<Lww>> {
        self.inner
            .note_answer(from, number, result, &mut self.flow, now)
    }

    fn note_epoch(&mut self, from: NodeId, number: u64, epoch: u64, now: Now) -> Option<Next<Lww>> {
        self.inner
            .note_epoch(from, number, epoch, &mut self.flow, now)
    }

    fn expire(&mut self, unacknowledged: &Unacknowledged, now: Now) -> Vec<Next<Lww>> {
        self.inner.expire(unacknowledged, &mut self.flow, now)
    }

    fn set_suspected(&mut self, node: NodeId, is_suspected: bool) {
        self.inner.set_suspected(node, is_suspected, &mut self.flow);
    }
}

fn get() -> Request {
    Request::new(Command::get(Bytes::from_static(b"k")), Level::One)
}

fn put() -> Request {
    let put = Command::put(Bytes::from_static(b"k"), Bytes::from_static(b"v"));
    Request::new(put, Level::One)
}

fn ask(forwards: &mut Forwarder, id: u64, request: Request) -> Option<Next<Lww>> {
    forwards.start(id, request, &config())
}

/// Returns the destination, number, epoch and timeout of a forwarded request.
fn sent(next: Option<Next<Lww>>) -> (NodeId, u64, Option<u64>, Option<u64>) {
    match next {
        Some(Next::Send {
            to,
            message:
                NodeMessage::Forward {
                    number,
                    life,
                    request,
                    ..
                },
        }) => (to, number, life, request.timeout_ms),
        Some(Next::Reply { request, result }) => panic!("{request} is answered: {result:?}"),
        _ => panic!("nothing is sent"),
    }
}

/// Which request is answered, and how.
fn reply(next: Option<Next<Lww>>) -> (u64, Answer<Lww>) {
    match next {
        Some(Next::Reply { request, result }) => (request.0, result),
        _ => panic!("nothing is answered"),
    }
}

const fn late(may_take_effect: bool) -> Answer<Lww> {
    Err(RequestError::Deadline {
        answered: 0,
        needed: 1,
        may_take_effect,
    })
}

const fn unreachable(may_take_effect: bool) -> Answer<Lww> {
    Err(RequestError::Unreachable {
        partition: PartitionId(7),
        may_take_effect,
    })
}

#[test]
fn the_preferred_owner_that_can_be_reached_is_asked() {
    let mut forwards = Forwarder::new(1);
    let first = |forwards: &mut Forwarder, id| sent(ask(forwards, id, get())).0;
    assert_eq!(first(&mut forwards, 1), OWNERS[0]);
    forwards.inner.set_reachable(OWNERS[0], false);
    assert_eq!(first(&mut forwards, 2), OWNERS[1]);
    forwards.inner.set_reachable(OWNERS[0], true);
    assert_eq!(first(&mut forwards, 3), OWNERS[0]);
    // Hints may be wrong.
    OWNERS
        .into_iter()
        .for_each(|owner| forwards.inner.set_reachable(owner, false));
    assert_eq!(first(&mut forwards, 4), OWNERS[0]);
}

#[test]
fn no_more_are_pending_than_the_limit() {
    let mut config = config();
    config.max_pending = 2;
    let mut forwards = Forwarder::new(1);
    let mut ask = |id| forwards.start(id, get(), &config);
    assert_ne!(sent(ask(1)).1, sent(ask(2)).1, "each has its number");
    let pending = 2;
    let limit = 2;
    let overloaded = Err(RequestError::Overloaded { pending, limit });
    assert_eq!(reply(ask(3)), (3, overloaded));
}

#[test]
fn an_owner_is_told_how_much_time_is_left() {
    let mut forwards = Forwarder::new(1);
    assert_eq!(forwards.inner.next_due(), None);
    let (_, number, _, left) = sent(ask(&mut forwards, 1, get()));
    assert_eq!((left, forwards.inner.next_due()), (Some(1_000), Some(200)));
    let again = forwards.note_answer(OWNERS[0], number, refusal(OWNERS[0]), at(150));
    assert_eq!(sent(again).3, Some(950));
    let (.., left) = sent(ask(&mut forwards, 2, get().within(50)));
    assert_eq!((left, forwards.inner.next_due()), (Some(50), Some(150)));
    let (.., left) = sent(ask(&mut forwards, 3, get().within(5_000)));
    assert_eq!(left, Some(1_000), "no longer than the limit");
}

#[test]
fn a_refusal_turns_to_the_next_owner_until_all_have_refused() {
    let mut forwards = Forwarder::new(1);
    let (to, number, ..) = sent(ask(&mut forwards, 1, get()));
    assert_eq!(to, OWNERS[0]);
    let refuse =
        |forwards: &mut Forwarder, by| forwards.note_answer(by, number, refusal(by), START);
    assert_eq!(sent(refuse(&mut forwards, OWNERS[0])).0, OWNERS[1]);
    assert!(
        refuse(&mut forwards, OWNERS[0]).is_none(),
        "it is no longer asked"
    );
    assert_eq!(sent(refuse(&mut forwards, OWNERS[1])).0, OWNERS[2]);
    let last = reply(refuse(&mut forwards, OWNERS[2]));
    assert_eq!(last, (1, refusal(OWNERS[2])));
    assert!(refuse(&mut forwards, OWNERS[2]).is_none(), "it is answered");
}

#[test]
fn one_owner_that_refuses_again_and_again_does_not_speak_for_a_slow_one() {
    let mut forwards = Forwarder::new(1);
    forwards.inner.set_reachable(OWNERS[1], false);
    let (_, number, ..) = sent(ask(&mut forwards, 1, get()));
    for now in [200, 400, 800].map(at) {
        let next = forwards.note_answer(OWNERS[0], number, refusal(OWNERS[0]), now);
        assert_eq!(sent(next).0, OWNERS[2]);
        assert_eq!(
            sent(forwards.expire(&Unacknowledged::default(), now).pop()).0,
            OWNERS[0]
        );
    }
}

#[test]
fn write_that_has_moved_on_outlasts_a_timeout_at_its_first_replica() {
    let mut forwards = Forwarder::new(7);
    let mut sloppy = put();
    sloppy.level = Level::Sloppy;
    let (first, number, ..) = sent(ask(&mut forwards, 1, sloppy));
    let mut due = forwards.expire(&Unacknowledged::default(), at(300));
    let (second, ..) = sent(due.pop());
    assert_ne!(first, second);
    let next = forwards.note_answer(first, number, late(false), at(700));
    assert!(next.is_none());
    let last = forwards.note_answer(second, number, written(1), at(750));
    assert_eq!(reply(last), (1, written(1)));
}

/// The first replica may have executed the write before it became unreachable.
#[test]
fn refusals_after_a_silent_replica_leave_the_outcome_unknown() {
    let mut forwards = Forwarder::new(7);
    let named = put().named(OperationId::new(5));
    let (first, number, ..) = sent(ask(&mut forwards, 1, named));
    // It is silent, so the others are asked for the write that it may have made, and they refuse.
    let (second, ..) = sent(forwards.expire(&Unacknowledged::default(), at(200)).pop());
    assert_ne!(first, second);
    let (third, ..) = sent(forwards.note_answer(second, number, refusal(second), at(201)));
    let (again, ..) = sent(forwards.note_answer(third, number, refusal(third), at(202)));
    let last = forwards.note_answer(again, number, refusal(again), at(203));
    let denied = 0;
    let owners = OWNERS.len();
    let unknown = RequestError::OutcomeUnknown { denied, owners };
    assert_eq!(reply(last), (1, Err(unknown)));
    // Where nobody was silent, nothing was changed.
    let named = put().named(OperationId::new(6));
    let (mut asked, number, ..) = sent(ask(&mut forwards, 2, named));
    for _ in 1..OWNERS.len() {
        (asked, ..) = sent(forwards.note_answer(asked, number, refusal(asked), at(210)));
    }
    let last = forwards.note_answer(asked, number, refusal(asked), at(211));
    assert_eq!(reply(last), (2, refusal(asked)));
}

#[test]
fn reply_from_any_replica_completes_the_request() {
    let mut forwards = Forwarder::new(1);
    let (_, number, ..) = sent(ask(&mut forwards, 1, get()));
    let next = forwards.note_answer(OWNERS[0], number, refusal(OWNERS[0]), START);
    assert_eq!(sent(next).0, OWNERS[1]);
    // A copy of the question reaches the first owner once it is up again.
    let answer = forwards.note_answer(OWNERS[0], number, written(5), START);
    assert_eq!(reply(answer), (1, written(5)));
    // An error that no other owner can mend is passed on at once.
    let (_, number, ..) = sent(ask(&mut forwards, 2, put()));
    let error = || Err(RequestError::TimestampNeeded);
    let answer = forwards.note_answer(OWNERS[0], number, error(), START);
    assert_eq!(reply(answer), (2, error()));
}

#[test]
fn write_is_resent_only_in_the_first_epoch_that_its_replica_reports() {
    let mut forwards = Forwarder::new(1);
    let (_, number, life, _) = sent(ask(&mut forwards, 1, put()));
    assert_eq!(life, None);
    let other = forwards.note_epoch(OWNERS[1], number, 20, START);
    assert!(other.is_none(), "it was not asked");
    let told = sent(forwards.note_epoch(OWNERS[0], number, 10, START));
    assert_eq!(told, (OWNERS[0], number, Some(10), Some(1_000)));
    let copy = forwards.note_epoch(OWNERS[0], number, 10, START);
    assert!(copy.is_none(), "it was sent to that life");
    let (.., life, _) = sent(ask(&mut forwards, 2, put()));
    assert_eq!(life, Some(10), "lives are remembered");
    let elsewhere = forwards.note_epoch(OWNERS[1], number, 21, START);
    assert!(elsewhere.is_none(), "another owner starts again");
    let next = forwards.note_epoch(OWNERS[0], number, 11, START);
    assert_eq!(reply(next), (1, unreachable(true)));
    let refused = forwards.note_answer(OWNERS[0], number + 1, refusal(OWNERS[0]), START);
    assert_eq!(sent(refused).2, Some(21), "the latest life of the second");
}

#[test]
fn epoch_of_an_unavailable_replica_is_requested_again() {
    type Hint = fn(&mut Forwarder, bool);
    let hints: [Hint; 2] = [
        |forwards, is_gone| forwards.inner.set_reachable(OWNERS[0], !is_gone),
        |forwards, is_gone| forwards.set_suspected(OWNERS[0], is_gone),
    ];
    for hint in hints {
        let mut forwards = Forwarder::new(1);
        let (_, number, ..) = sent(ask(&mut forwards, 1, put()));
        let told = sent(forwards.note_epoch(OWNERS[0], number, 10, START));
        assert_eq!((told.0, told.2), (OWNERS[0], Some(10)));
        hint(&mut forwards, false);
        let (.., life, _) = sent(ask(&mut forwards, 2, put()));
        assert_eq!(life, Some(10), "it was never gone");
        hint(&mut forwards, true);
        hint(&mut forwards, false);
        let (_, number, life, _) = sent(ask(&mut forwards, 3, put()));
        assert_eq!(life, None, "it may have ended meanwhile");
        let again = sent(forwards.note_epoch(OWNERS[0], number, 11, START));
        assert_eq!((again.0, again.2), (OWNERS[0], Some(11)));
    }
}

#[test]
fn retransmissions_back_off_until_the_deadline() {
    for (request, next_owner) in [(get(), OWNERS[1]), (put(), OWNERS[0])] {
        let is_write = request.command.is_write();
        let mut forwards = Forwarder::new(1);
        let (_, number, ..) = sent(ask(&mut forwards, 1, request));
        let mut expire = |ms| forwards.expire(&Unacknowledged::default(), at(ms));
        assert!(expire(199).is_empty());
        let again = sent(expire(200).pop());
        assert_eq!(again, (next_owner, number, None, Some(900)));
        assert!(expire(399).is_empty(), "twice as long as the first time");
        assert_eq!(sent(expire(400).pop()).1, number);
        assert!(expire(799).is_empty());
        assert_eq!(sent(expire(800).pop()).1, number);
        assert!(expire(1_099).is_empty());
        let given_up = reply(expire(1_100).pop());
        assert_eq!(given_up, (1, late(is_write)));
        assert!(expire(9_999).is_empty());
        assert_eq!(forwards.inner.next_due(), None);
    }
}

#[test]
fn timeout_and_unreachable_replicas_give_different_errors() {
    let mut forwards = Forwarder::new(1);
    let given_up = |forwards: &mut Forwarder| {
        ask(forwards, 1, put());
        reply(forwards.expire(&Unacknowledged::default(), at(1_100)).pop()).1
    };
    for owner in &OWNERS[..2] {
        forwards.inner.set_reachable(*owner, false);
    }
    forwards.set_suspected(OWNERS[2], true);
    assert_eq!(
        given_up(&mut forwards),
        late(true),
        "a suspicion says nothing"
    );
    forwards.inner.set_reachable(OWNERS[2], false);
    assert_eq!(given_up(&mut forwards), unreachable(true));
}

#[test]
fn requests_go_around_a_suspect_if_others_will_do() {
    let mut forwards = Forwarder::new(1);
    forwards.set_suspected(OWNERS[0], true);
    assert_eq!(sent(ask(&mut forwards, 1, put())).0, OWNERS[1]);
    assert_eq!(sent(ask(&mut forwards, 2, get())).0, OWNERS[1]);
    let again = |forwards: &mut Forwarder, ms| {
        let sent = forwards
            .expire(&Unacknowledged::default(), at(ms))
            .into_iter()
            .map(|next| sent(Some(next)));
        sent.map(|(to, ..)| to).collect::<Vec<_>>()
    };
    // The write stays where it may have been carried out; the read goes on, and not to the suspect.
    assert_eq!(again(&mut forwards, 200), [OWNERS[1], OWNERS[2]]);
    assert_eq!(again(&mut forwards, 400), [OWNERS[1], OWNERS[1]]);
    forwards.set_suspected(OWNERS[0], false);
    assert_eq!(sent(ask(&mut forwards, 3, get())).0, OWNERS[0]);
    for owner in OWNERS {
        forwards.set_suspected(owner, true);
    }
    assert_eq!(
        sent(ask(&mut forwards, 4, get())).0,
        OWNERS[0],
        "nobody is better"
    );
}

#[test]
fn a_read_goes_round_among_its_owners() {
    let mut forwards = Forwarder::new(1);
    ask(&mut forwards, 1, get());
    let asked =
        [200, 400, 800].map(|ms| sent(forwards.expire(&Unacknowledged::default(), at(ms)).pop()).0);
    assert_eq!(asked, [OWNERS[1], OWNERS[2], OWNERS[0]]);
}

/// The report may predate a restart of the forwarding node.
#[test]
fn epoch_reported_for_no_pending_request_is_ignored() {
    let mut asker = Forwarder::new(2);
    let (owner, number, ..) = sent(ask(&mut asker, 1, put()));
    assert!(asker.note_epoch(owner, number + 1, 10, START).is_none());
    let (.., life, _) = sent(ask(&mut asker, 2, put()));
    assert_eq!(life, None);
}

#[test]
fn each_start_has_its_own_boot_id() {
    let lives = [1, 2, 3].map(|random| Forwarder::new(random).inner.boot_id);
    assert!(lives[0] != lives[1] && lives[1] != lives[2]);
}

#[test]
fn a_read_goes_round_also_where_every_owner_is_suspected() {
    let mut forwards = Forwarder::new(1);
    for owner in OWNERS {
        forwards.set_suspected(owner, true);
    }
    assert_eq!(sent(ask(&mut forwards, 1, get())).0, OWNERS[0]);
    assert_eq!(forwards.inner.sent_again(), 0);
    let asked =
        [200, 400, 800].map(|ms| sent(forwards.expire(&Unacknowledged::default(), at(ms)).pop()).0);
    assert_eq!(asked, [OWNERS[1], OWNERS[2], OWNERS[0]]);
    assert_eq!(forwards.inner.sent_again(), 3);
}

/// A write with an idempotency key is retried after each restart of its replica, and may have been
/// executed before that restart. A write without an epoch was never executed.
#[test]
fn refusals_after_a_replica_restart_leave_the_outcome_unknown() {
    for lives in 1..=3 {
        let mut forwards = Forwarder::new(1);
        let named = put().named(OperationId::new(5));
        let (mut asked, number, life, _) = sent(ask(&mut forwards, 1, named));
        assert_eq!(life, None);
        for life in 0..lives {
            let again = sent(forwards.note_epoch(asked, number, 10 + life, START));
            assert_eq!((again.0, again.2), (asked, Some(10 + life)));
        }
        for _ in 1..OWNERS.len() {
            (asked, ..) = sent(forwards.note_answer(asked, number, refusal(asked), START));
        }
        let last = reply(forwards.note_answer(asked, number, refusal(asked), START));
        let denied = 0;
        let owners = OWNERS.len();
        let expected = match lives {
            1 => refusal(asked),
            _ => Err(RequestError::OutcomeUnknown { denied, owners }),
        };
        assert_eq!(last, (1, expected), "after {lives} lives");
    }
}

#[test]
fn congestion_postpones_a_copy_unless_the_connection_has_changed() {
    for (request, is_cut) in [(get(), false), (get(), true), (put(), false), (put(), true)] {
        let mut forwards = Forwarder::new(1);
        for owner in OWNERS {
            forwards.flow.links.note_busy(owner, 500);
        }
        sent(ask(&mut forwards, 1, request));
        if is_cut {
            forwards.inner.set_reachable(OWNERS[0], false);
            forwards.inner.set_reachable(OWNERS[0], true);
        }
        let copies = forwards.expire(&Unacknowledged::default(), at(500));
        assert_eq!(copies.len(), usize::from(is_cut));
    }
}

#[test]
fn large_value_is_sent_only_with_an_epoch_even_if_the_first_question_is_lost() {
    let is_question = |next: &Next<Lww>| matches!(next, Next::Send { to, message: NodeMessage::AskLife { .. } } if *to == OWNERS[0]);
    for bytes in [20_000, 1 << 20] {
        let mut forwards = Forwarder::new(0);
        let put = Command::put(Bytes::from_static(b"k"), vec![0; bytes].into());
        let first = ask(&mut forwards, 1, Request::new(put, Level::One));
        assert!(first.as_ref().is_some_and(is_question));

        forwards.flow.links.note_busy(OWNERS[0], 600);
        let again = forwards.expire(&Unacknowledged::default(), at(600));
        assert!(again.len() == 1 && is_question(&again[0]));
        let (to, _, epoch, _) = sent(forwards.note_epoch(OWNERS[0], 0, 9, at(610)));
        assert_eq!((to, epoch), (OWNERS[0], Some(9)));
    }
}
