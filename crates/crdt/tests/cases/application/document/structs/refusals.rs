//! Compact handles whose changes the peer refuses.

#![expect(clippy::disallowed_macros, reason = "a failure shows its seed")]

use super::older::BoardEdit as _;
use super::*;
use crate::samples::sample;

/// A program that has a large label, and one that refuses labels.
struct Pair {
    new: Document<Board>,
    old: Document<older::Board>,
    /// Whether `old` opens a handle for each message, and only sends replies.
    is_stateless: bool,
    messages: usize,
    refusals: usize,
}

impl Pair {
    fn new(is_stateless: bool) -> Self {
        let mut new = Document::<Board>::new_with_random(ID, 1);
        new.change(|board| board.labels().add("x".repeat(30_000)));
        Self {
            new,
            old: Document::<older::Board>::new_with_random(ID, 2),
            is_stateless,
            messages: 0,
            refusals: 0,
        }
    }

    fn reply(&mut self) -> Option<Vec<u8>> {
        match unless_refused(self.new.sync_message("a")) {
            Some(request) => {
                if self.is_stateless {
                    self.old = Document::open(&self.old.save().unwrap()).unwrap();
                }
                self.messages += 1;
                self.refusals += usize::from(self.old.receive("b", &request).is_err());
            }
            None if self.is_stateless => return None,
            None => {}
        }
        self.old.sync_message("b").unwrap()
    }

    fn tick(&mut self, count: usize) {
        for _ in 0..count {
            if let Some(reply) = self.reply() {
                self.new.receive("a", &reply).unwrap();
                self.messages += 1;
            }
        }
    }

    /// Asserts that both ends are quiet, that `new` knows why, and that it has the edits of `old`.
    #[track_caller]
    fn assert_refused(&mut self) {
        let messages = self.messages;
        self.tick(300);
        assert_eq!(self.messages, messages);
        let error = self.new.sync_message("a").unwrap_err();
        assert!(error.to_string().contains("no field \"labels\""), "{error}");
        assert_eq!(self.new.title, self.old.title);
    }
}

#[test]
fn sender_learns_the_reason_stops_and_resumes_once_the_cause_is_removed() -> Outcome {
    for (is_stateless, loses_refusal) in
        [(true, false), (true, true), (false, false), (false, true)]
    {
        let mut pair = Pair::new(is_stateless);
        pair.old.change(|board| board.title().set("old"));
        pair.tick(1);
        if loses_refusal {
            assert!(pair.reply().is_some() && pair.refusals == 1);
        }
        pair.tick(10);
        pair.assert_refused();
        assert_eq!(
            pair.refusals,
            1 + usize::from(is_stateless && loses_refusal)
        );

        pair.new.change(|board| board.labels().clear());
        pair.tick(3);
        assert_eq!(pair.new.sync_message("a"), Ok(None));
        assert_eq!(pair.new.save()?, pair.old.save()?);
    }
    Ok(())
}

#[test]
fn refused_device_keeps_receiving_without_resending() {
    let mut pair = Pair::new(false);
    pair.tick(6);
    for count in 0..50 {
        pair.old
            .change(|board| board.title().set(count.to_string()));
        pair.tick(1);
        assert_eq!(pair.new.title, pair.old.title);
    }
    assert_eq!(pair.refusals, 1);

    // The log no longer reaches back, so the refuser needs a digest.
    (0..1_100).for_each(|_| pair.old.change(|board| board.title().set("last")));
    pair.tick(6);
    pair.assert_refused();
}

#[test]
fn typing_resends_a_large_refused_change_ever_more_rarely() {
    for is_stateless in [true, false] {
        let mut pair = Pair::new(is_stateless);
        for _ in 0..200 {
            (pair.new).change(|board| board.title().set("new"));
            pair.tick(1);
        }
        assert!((2..9).contains(&pair.refusals), "{}", pair.refusals);
        assert!(pair.messages < 30, "{}", pair.messages);
    }
}

#[test]
fn either_end_gets_one_more_attempt_by_forgetting_the_link() {
    for is_stateless in [true, false] {
        let mut pair = Pair::new(is_stateless);
        for attempts in 1..4 {
            (pair.old).change(|board| board.title().set(attempts.to_string()));
            pair.tick(8);
            pair.assert_refused();
            assert_eq!(pair.refusals, attempts);
            if is_stateless {
                pair.new.forget_peer("a");
            } else {
                pair.old.forget_peer("b");
            }
        }
    }
}

#[test]
fn late_refusal_of_a_closed_handle_does_not_stop_sync_with_its_upgraded_successor() -> Outcome {
    let mut pair = Pair::new(false);
    pair.tick(1);
    let late = pair.reply().ok_or("quiet")?;
    pair.tick(10);
    pair.assert_refused();
    let mut upgraded = Document::<Board>::open(&pair.old.save()?)?;
    for _ in 0..2 {
        sync(&mut upgraded, &mut pair.new)?;
        assert_eq!(*upgraded, *pair.new);
        assert_eq!(pair.new.sync_message("a"), Ok(None));
        pair.new.receive("a", &late)?;
    }
    Ok(())
}

#[test]
fn refusal_settles_after_loss_duplication_and_reordering() -> Outcome {
    for seed in 0..sample(30, 2_000) {
        let mut pair = Pair::new(false);
        let mut random = Random(seed);
        let Pair { new, old, .. } = &mut pair;
        let mut sent = [Vec::new(), Vec::new()];
        new.change(|board| board.labels().clear());
        new.change(|board| board.labels().add("x".repeat(600)));
        for step in 0..150 {
            let age = random.below(3) * random.below(4);
            let [to_old, to_new] = sent.each_ref().map(|all| all.iter().nth_back(age).cloned());
            match random.below(40) {
                0 => *old = Document::open(&old.save()?)?,
                1 => old.forget_peer("b"),
                2 => new.forget_peer("a"),
                3..6 => old.change(|board| board.title().set(step.to_string())),
                6..8 => new.change(|board| board.labels().add(step.to_string())),
                8..16 => sent[0].extend(unless_refused(new.sync_message("a"))),
                16..24 => sent[1].extend(old.sync_message("b")?),
                24..32 => drop(to_old.map(|bytes: Vec<u8>| old.receive("b", &bytes))),
                _ => drop(to_new.map(|bytes| new.receive("a", &bytes)).transpose()?),
            }
        }
        println!("seed {seed}");
        pair.tick(12);
        pair.assert_refused();
    }
    Ok(())
}

/// These bytes are on the wire. Only the text of the reason may change.
#[test]
fn refusal_has_frozen_bytes_and_its_reason_is_made_printable() -> Outcome {
    let mut pair = Pair::new(false);
    pair.old.change(|board| board.title().set("old"));
    pair.tick(1);
    let mut reply = pair.reply().ok_or("quiet")?;
    let at = reply
        .windows(7)
        .position(|it| it == b"`Board`")
        .ok_or("no reason")?;
    assert_eq!(
        super::super::formats::hex(&reply[18..at - 2]),
        "4e21107c2c0aa78e2c46f3ca761dced56e11442013140041010021f0"
    );
    reply[at] = 0x1b;
    reply.truncate(reply.len() - 4);
    reply.extend(crc32fast::hash(&reply[18..]).to_le_bytes());
    pair.new.receive("a", &reply)?;
    pair.tick(3);
    let error = pair.new.sync_message("a").unwrap_err().to_string();
    assert!(error.contains("reports: Board`"), "{error}");
    Ok(())
}
