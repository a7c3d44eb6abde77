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

/// Parses operations of the form `verb value-or-count invoked completed`. `?` means unknown.
fn parse(script: &str) -> (History, DelCounts) {
    let mut history = History::default();
    let mut counts = DelCounts::new();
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
fn accepts(script: &str) {
    let (history, counts) = parse(script);
    assert_eq!(check(&history, &counts), Ok(()), "{script}");
}

#[track_caller]
fn rejects(script: &str) {
    let (history, counts) = parse(script);
    let verdict = check(&history, &counts);
    assert!(
        matches!(verdict, Err(Failure::NotLinearizable(_))),
        "{script}: {verdict:?}"
    );
}

fn porcupine_accepts_reads_of_either_value_during_a_write() {
    accepts("put a 1 2; put b 3 9; get a 4 5; get b 6 7; del 1 10 11; del 0 12 13");
}

fn porcupine_rejects_a_stale_read() {
    rejects("put a 1 2; put b 3 4; get a 5 6");
    rejects("put a 1 2; del 1 3 4; get a 5 6");
    rejects("put a 1 2; get nil 3 4");
}

fn porcupine_rejects_two_dels_that_both_return_1() {
    rejects("put a 1 2; del 1 3 4; del 1 5 6");
    rejects("put a 1 2; del 1 3 6; del 1 4 5");
    accepts("put a 1 2; del 1 3 6; del 0 4 5");
}

fn porcupine_rejects_a_count_that_was_never_true() {
    rejects("put a 1 2; del 0 3 4");
    rejects("put a 1 2; del 2 3 4");
    rejects("put a 1 2; del 0 3 6; del 0 4 5");
    rejects("del 1 1 4; del 0 2 3");
}

fn porcupine_applies_an_unknown_write_at_most_once_after_its_invocation() {
    accepts("put a 1 ?; get nil 2 3; get a 4 5; get nil 6 ?");
    rejects("put a 1 ?; get a 2 3; put b 4 5; get a 6 7");
    accepts("put a 1 ?; del 0 2 3; del 1 4 5");
    rejects("put a 1 ?; del 1 2 3; del 1 4 5");
    rejects("del 1 1 2; put a 3 ?");
    accepts("del ? 1 ?; put a 2 3; get a 4 5; get nil 6 7");
    rejects("del ? 1 ?; put a 2 3; get nil 4 5; put b 6 7; del 0 8 9");
}

fn porcupine_decides_a_history_with_hundreds_of_unknown_writes() {
    let writes: String = (3..200)
        .map(|n| format!("put v{n} {n} ?; del ? {n} ?;"))
        .collect();
    accepts(&format!("put a 1 2; {writes} get a 300 301"));
    rejects(&format!("put a 1 2; {writes} get b 300 301"));
}

fn porcupine_fails_if_the_search_times_out() {
    // A verdict would need a visit to each of the 2^64 subsets of the writes.
    let writes: String = (0..64).map(|n| format!("put v{n} 1 2;")).collect();
    let (history, counts) = parse(&format!("{writes} get nil 3 4"));
    let verdict = check_within(&history, &counts, Duration::ZERO);
    assert!(matches!(verdict, Err(Failure::Undecided(_))), "{verdict:?}");
}
