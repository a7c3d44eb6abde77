//! Tests of the model on small histories. They need no cluster.

use replica::check::SessionId;

use super::*;

pub(crate) const ALL: &[(&str, fn())] = tests![
    porcupine_accepts_reads_of_either_value_during_a_write,
    porcupine_rejects_a_stale_read,
    porcupine_rejects_two_dels_that_both_return_1,
    porcupine_rejects_a_count_that_was_never_true,
    porcupine_applies_an_unknown_write_at_most_once_after_its_invocation,
    porcupine_decides_a_history_with_hundreds_of_unknown_writes,
    porcupine_fails_if_the_search_times_out,
];

const NEITHER: &[Del] = &[];
const BOTH: &[Del] = &[Del::Atomic, Del::CountThenDelete];

/// Parses operations of the form `verb value-or-count invoked completed`. `?` means unknown.
fn parse(script: &str) -> (History, DelCounts) {
    let (mut history, mut counts) = (History::default(), DelCounts::new());
    for (session, line) in (0..).map(SessionId).zip(script.split(';')) {
        let words: Vec<_> = line.split_whitespace().collect();
        let [verb, word, invoked, completed] = words[..] else {
            panic!("an operation needs four words: {line}");
        };
        let invoked = invoked.parse().expect("a time");
        let value = (verb != "del" && word != "nil").then(|| word.to_owned().into());
        let version = None;
        let call = match verb {
            "get" => Call::Read { value, version },
            _ => Call::Write { value, version },
        };
        let id = history.invoke(session, None, "k", call.clone(), invoked);
        if let Ok(completed) = completed.parse() {
            history.complete(id, completed, call);
            if verb == "del" {
                counts.insert((session, invoked), word.parse().expect("a count"));
            }
        }
    }
    (history, counts)
}

#[track_caller]
fn accepted_by(accepting: &[Del], script: &str) {
    let (history, counts) = parse(script);
    for del in BOTH {
        match (check(&history, &counts, *del), accepting.contains(del)) {
            (Ok(()), true) | (Err(Failure::NotLinearizable(_)), false) => {}
            (verdict, _) => panic!("{script} with {del:?}: {verdict:?}"),
        }
    }
}

fn porcupine_accepts_reads_of_either_value_during_a_write() {
    accepted_by(
        BOTH,
        "put a 1 2; put b 3 9; get a 4 5; get b 6 7; del 1 10 11; del 0 12 13",
    );
}

fn porcupine_rejects_a_stale_read() {
    accepted_by(NEITHER, "put a 1 2; put b 3 4; get a 5 6");
    accepted_by(NEITHER, "put a 1 2; del 1 3 4; get a 5 6");
    accepted_by(NEITHER, "put a 1 2; get nil 3 4");
}

fn porcupine_rejects_two_dels_that_both_return_1() {
    accepted_by(NEITHER, "put a 1 2; del 1 3 4; del 1 5 6");
    accepted_by(&[Del::CountThenDelete], "put a 1 2; del 1 3 6; del 1 4 5");
    accepted_by(BOTH, "put a 1 2; del 1 3 6; del 0 4 5");
}

fn porcupine_rejects_a_count_that_was_never_true() {
    accepted_by(NEITHER, "put a 1 2; del 0 3 4");
    accepted_by(NEITHER, "put a 1 2; del 2 3 4");
    accepted_by(NEITHER, "put a 1 2; del 0 3 6; del 0 4 5");
    accepted_by(NEITHER, "del 1 1 4; del 0 2 3");
}

fn porcupine_applies_an_unknown_write_at_most_once_after_its_invocation() {
    accepted_by(BOTH, "put a 1 ?; get nil 2 3; get a 4 5; get nil 6 ?");
    accepted_by(NEITHER, "put a 1 ?; get a 2 3; put b 4 5; get a 6 7");
    accepted_by(BOTH, "put a 1 ?; del 0 2 3; del 1 4 5");
    accepted_by(NEITHER, "put a 1 ?; del 1 2 3; del 1 4 5");
    accepted_by(NEITHER, "del 1 1 2; put a 3 ?");
    accepted_by(BOTH, "del ? 1 ?; put a 2 3; get a 4 5; get nil 6 7");
    accepted_by(
        NEITHER,
        "del ? 1 ?; put a 2 3; get nil 4 5; put b 6 7; del 0 8 9",
    );
}

fn porcupine_decides_a_history_with_hundreds_of_unknown_writes() {
    let writes: String = (3..200)
        .map(|n| format!("put v{n} {n} ?; del ? {n} ?;"))
        .collect();
    accepted_by(BOTH, &format!("put a 1 2; {writes} get a 300 301"));
    accepted_by(NEITHER, &format!("put a 1 2; {writes} get b 300 301"));
}

fn porcupine_fails_if_the_search_times_out() {
    // A verdict would need a visit to each of the 2^64 subsets of the writes.
    let writes: String = (0..64).map(|n| format!("put v{n} 1 2;")).collect();
    let (history, counts) = parse(&format!("{writes} get nil 3 4"));
    let verdict = check_within(&history, &counts, Del::Atomic, Duration::ZERO);
    assert!(matches!(verdict, Err(Failure::Undecided(_))), "{verdict:?}");
}
