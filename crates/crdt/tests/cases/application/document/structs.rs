//! Documents of derived structs, lists and text.

mod refusals;

use crdt::document::{DocumentError, Segment};
use crdt::encoding::Shape;
use crdt::{Crdt, Document, OrList, Register, Text, TotalWinsCounter};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::simulation::Random;
use super::{ID, printed};
use crate::samples::sample;

#[derive(Crdt)]
struct Card {
    votes: TotalWinsCounter,
    notes: Text,
}

#[derive(Crdt)]
struct Board {
    title: Register<String>,
    cards: OrList<Card>,
    labels: crdt::AddWinsSet<String>,
}

mod older {
    #[derive(crdt::Crdt)]
    pub(super) struct Board {
        pub(super) title: crdt::Register<String>,
    }
}

/// Exchanges enough messages for a sync without loss, and returns the paths that changed in `b`.
pub(super) fn sync<A, B>(
    a: &mut Document<A>,
    b: &mut Document<B>,
) -> Result<Vec<String>, DocumentError>
where
    A: Crdt + Shape + Serialize + DeserializeOwned,
    B: Crdt + Shape + Serialize + DeserializeOwned,
{
    let mut changed = Vec::new();
    for _ in 0..4 {
        if let Some(message) = a.sync_message("b")? {
            changed.extend(printed(&b.receive("a", &message)?));
        }
        if let Some(message) = b.sync_message("a")? {
            a.receive("b", &message)?;
        }
    }
    Ok(changed)
}

/// Returns the next message of a document whose new fields the peer may have refused.
fn unless_refused(message: Result<Option<Vec<u8>>, DocumentError>) -> Option<Vec<u8>> {
    match message {
        Err(DocumentError::RefusedByPeer { reason, .. }) if reason.contains("no field") => None,
        other => other.expect("the message is small"),
    }
}

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[test]
fn paths_name_fields_and_list_items() -> Outcome {
    let mut a = Document::<Board>::with_id(ID)?;
    for notes in ["first", "second"] {
        a.change(|board| board.cards().push(|card| card.notes().insert(0, notes)))?;
    }
    let mut b = Document::<Board>::open(&a.save()?)?;
    a.change(|board| board.cards().update(1, |card| card.votes().add(1)))?;
    let paths = b.merge(&a.save()?)?;
    let [
        Segment::Field("cards"),
        Segment::Item(item),
        Segment::Field("votes"),
    ] = paths[0][..]
    else {
        panic!("{paths:?}");
    };
    assert_eq!((paths.len(), b.cards.index_of(item)), (1, Some(1)));

    a.change(|board| board.cards().update(1, |card| card.notes().remove(0..3)))??;
    assert_eq!(sync(&mut a, &mut b)?, [format!("/cards/{item}/notes")]);
    let card = format!("/cards/{item}");
    a.change(|board| board.cards().move_item(1, 0))?;
    let moved = sync(&mut a, &mut b)?;
    a.change(|board| board.cards().remove(0))?;
    let removed = sync(&mut a, &mut b)?;
    for paths in [moved, removed] {
        let is_card_or_list = |path: &String| path.starts_with(&card) || path == "/cards";
        assert!(
            !paths.is_empty() && paths.iter().all(is_card_or_list),
            "{paths:?}"
        );
    }
    assert_eq!(*a, *b);
    Ok(())
}

#[test]
fn keystroke_in_a_long_text_sends_a_small_message() -> Outcome {
    let [mut a, mut b] = [1, 2].map(|random| Document::<Board>::new_with_random(ID, random));
    let text = "word ".repeat(2_000);
    a.change(|board| board.cards().push(|card| card.notes().insert(0, &text)))?;
    sync(&mut a, &mut b)?;
    for at in [5_000, 17, 9_000] {
        a.change(|board| (board.cards()).update(0, |card| card.notes().splice(at..at + 1, "x")))??;
        let size = a.sync_message("b")?.map_or(0, |message| message.len());
        assert!((1..200).contains(&size), "{size} bytes");
        sync(&mut a, &mut b)?;
        assert_eq!(a.save()?, b.save()?);
    }
    Ok(())
}

#[test]
fn older_program_refuses_data_in_a_new_field_until_it_is_upgraded() -> Outcome {
    use older::BoardEdit as _;

    let mut old = Document::<older::Board>::with_id(ID)?;
    let mut new = Document::<Board>::with_id(ID)?;
    old.change(|board| board.title().set("Launch"));
    assert_eq!(sync(&mut old, &mut new)?, ["/title"]);

    new.change(|board| board.cards().push(|card| card.votes().add(1)));
    let file = old.save()?;
    let refused = sync(&mut old, &mut new);
    assert!(
        matches!(refused, Err(DocumentError::UnknownField { .. })),
        "{refused:?}"
    );
    assert_eq!(old.save()?, file);

    let mut upgraded = Document::<Board>::open(&file)?;
    sync(&mut upgraded, &mut new)?;
    assert_eq!((upgraded.cards.len(), &*upgraded), (1, &*new));
    Ok(())
}

#[test]
fn edits_of_an_older_program_arrive_while_it_refuses_a_new_field() -> Outcome {
    use older::BoardEdit as _;

    let mut old = Document::<older::Board>::with_id(ID)?;
    let mut new = Document::<Board>::with_id(ID)?;
    new.change(|board| board.cards().push(|card| card.votes().add(1)));
    for title in ["first", "second"] {
        old.change(|board| board.title().set(title));
        let file = old.save()?;
        let mut refusals = 0;
        for _ in 0..6 {
            let message = new.sync_message("a");
            assert_ne!(message, Ok(None));
            match unless_refused(message).map_or(Ok(vec![]), |it| old.receive("b", &it)) {
                Err(DocumentError::UnknownField { field, .. }) if field == "cards" => {
                    refusals += 1;
                }
                other => assert_eq!(other, Ok(vec![])),
            }
            if let Some(message) = old.sync_message("b")? {
                new.receive("a", &message)?;
            }
        }
        assert_eq!(refusals > 0, title == "first");
        assert_eq!(old.save()?, file);
        assert_eq!(new.title, old.title);
    }
    let mut upgraded = Document::<Board>::open(&old.save()?)?;
    sync(&mut upgraded, &mut new)?;
    assert_eq!((upgraded.cards.len(), &*upgraded), (1, &*new));
    Ok(())
}

#[test]
fn large_refused_change_is_not_resent_on_ticks() -> Outcome {
    use older::BoardEdit as _;

    for stateless in ["neither", "old", "new"] {
        let mut old = Document::<older::Board>::with_id(ID)?;
        let mut new = Document::<Board>::with_id(ID)?;
        let text = "x".repeat(30_000);
        new.change(|board| board.cards().push(|card| card.notes().push_str(&text)));
        old.change(|board| board.title().set("Launch"));
        let mut refusals = 0;
        for _ in 0..200 {
            let Some(message) = unless_refused(new.sync_message("a")) else {
                continue;
            };
            match stateless {
                "old" => old = Document::open(&old.save()?)?,
                "new" => new = Document::open(&new.save()?)?,
                _ => {}
            }
            refusals += usize::from(old.receive("b", &message).is_err());
            let Some(reply) = old.sync_message("b")? else {
                // A stateless server sends only in response, so only its client ticks.
                if stateless == "new" {
                    assert!((0..200).all(|_| old.sync_message("b") == Ok(None)));
                    break;
                }
                continue;
            };
            new.receive("a", &reply)?;
        }
        // A stateless server answers both the digest and the edit of its client with the change.
        assert_eq!(refusals, 1 + usize::from(stateless == "new"), "{stateless}");
        assert_eq!(new.title, old.title);
    }
    Ok(())
}

/// Ticks `a`, and lets both documents send after each `receive`. Returns the number of messages.
fn bounce<A, B>(a: &mut Document<A>, b: &mut Document<B>, names: [&str; 2], sent: usize) -> usize
where
    A: Crdt + Shape + Serialize + DeserializeOwned,
    B: Crdt + Shape + Serialize + DeserializeOwned,
{
    assert!(sent < 12, "the exchange does not die down");
    let message = unless_refused(a.sync_message(names[1]));
    message.map_or(sent, |message| {
        let result = b.receive(names[0], &message);
        assert!(matches!(
            result,
            Ok(_) | Err(DocumentError::UnknownField { .. })
        ));
        bounce(b, a, [names[1], names[0]], sent + 1)
    })
}

#[test]
fn replies_to_a_refused_change_die_down_between_ticks() -> Outcome {
    use older::BoardEdit as _;

    for is_settled in [true, false] {
        let mut old = Document::<older::Board>::with_id(ID)?;
        let mut new = Document::<Board>::with_id(ID)?;
        if is_settled {
            sync(&mut old, &mut new)?;
        }
        let text = "x".repeat(3_000);
        new.change(|board| board.cards().push(|card| card.notes().push_str(&text)));
        for tick in 0..12 {
            bounce(&mut new, &mut old, ["b", "a"], 0);
            if tick % 3 == 2 {
                old.change(|board| board.title().set(tick.to_string()));
            }
            bounce(&mut old, &mut new, ["a", "b"], 0);
            assert_eq!(new.title, old.title, "{is_settled}, tick {tick}");
        }
    }
    Ok(())
}

#[test]
fn edits_of_a_refusing_client_reach_a_stateless_server_at_once() -> Outcome {
    use older::BoardEdit as _;

    let mut client = Document::<older::Board>::with_id(ID)?;
    let mut server = Document::<Board>::with_id(ID)?;
    let text = "x".repeat(30_000);
    let mut refusals = 0;
    server.change(|board| board.cards().push(|card| card.notes().push_str(&text)));
    for tick in 1..40 {
        if tick % 9 == 0 {
            client.change(|board| board.title().set(tick.to_string()));
        }
        if let Some(request) = client.sync_message("b")? {
            server = Document::open(&server.save()?)?;
            server.receive("a", &request)?;
            let response = server.sync_message("a")?.ok_or("quiet")?;
            refusals += usize::from(client.receive("b", &response).is_err());
        }
        assert_eq!(server.title, client.title, "tick {tick}");
    }
    assert!((1..8).contains(&refusals), "{refusals}");
    Ok(())
}

#[test]
fn compact_keystroke_takes_two_short_messages() -> Outcome {
    let mut a = Document::<OrList<Card>>::new()?;
    let mut b = Document::<OrList<Card>>::open(&a.save()?)?;
    a.change(|cards| cards.push(|card| card.notes().push_str(&"word ".repeat(200))));
    for first_limit in [50, 60] {
        sync(&mut a, &mut b)?;
        for at in 500..700 {
            a.change(|cards| cards.update(0, |card| card.notes().insert(at, "x")))??;
            let delta = a.sync_message("b")?.ok_or("quiet")?;
            assert_eq!(b.receive("a", &delta)?.len(), 1);
            let reply = b.sync_message("a")?.ok_or("quiet")?;
            a.receive("b", &reply)?;
            assert_eq!((a.sync_message("b")?, b.sync_message("a")?), (None, None));
            let total = delta.len() + reply.len();
            let limit = if at == 500 { first_limit } else { 50 };
            assert!(total <= limit, "{total} bytes");
        }
        // The card then has the ID of a third handle.
        a = Document::open(&a.save()?)?;
    }
    Ok(())
}

#[test]
fn chained_deltas_survive_full_tables_duplicates_and_loss() -> Outcome {
    let mut a = Document::<Board>::new()?;
    let mut b = Document::<Board>::open(&a.save()?)?;
    sync(&mut a, &mut b)?;
    let mut random = Random(1);
    let mut sent = Vec::new();
    for step in 0..300 {
        a.change(|board| board.title().set(format!("title {}", random.below(60))));
        sent.push(a.sync_message("b")?.ok_or("quiet")?);
        if step < 150 || random.below(8) > 0 {
            assert_eq!(printed(&b.receive("a", &sent[step])?), ["/title"]);
        }
        if step >= 150 && random.below(8) == 0 {
            assert_eq!(b.receive("a", &sent[step - 1 - random.below(3)])?, []);
        }
        sync(&mut a, &mut b)?;
        assert_eq!(a.save()?, b.save()?);
    }
    Ok(())
}

/// Makes one random edit. An edit at a position that does not exist is refused and changes nothing.
fn edit(doc: &mut Document<Board>, random: &mut Random) {
    let [kind, index, at] = [8, 3, 3].map(|bound| random.below(bound));
    let _refused = doc.change(|board| {
        let mut cards = board.cards();
        match kind {
            0 | 1 => cards.insert(index, |card| card.notes().push_str("note")),
            2 => cards.remove(index),
            3 => cards.move_item(index, at),
            4 => cards.update(index, |card| card.votes().add(1)),
            5 => cards.update(index, |card| card.notes().remove(at..at + 2))?,
            _ => cards.update(index, |card| card.notes().insert(at, "ab"))?,
        }
    });
}

#[test]
fn boards_converge_through_lossy_sync_merges_and_old_files() -> Outcome {
    for seed in 0..sample(4, 20) {
        let mut random = Random(seed);
        let [mut a, mut b] =
            [(); 2].map(|()| Document::<Board>::new_with_random(ID, random.next()));
        let mut files = vec![a.save()?];
        for _ in 0..150 {
            let (doc, peer, [name, peer_name]) = match random.below(2) {
                0 => (&mut a, &mut b, ["a", "b"]),
                _ => (&mut b, &mut a, ["b", "a"]),
            };
            let file = &files[random.below(files.len())];
            match random.below(30) {
                0 => *doc = Document::open_with_random(file, random.next())?,
                1 => drop(doc.merge(file)?),
                2..5 => files.push(doc.save()?),
                5..17 => edit(doc, &mut random),
                17..20 => drop(doc.sync_message(peer_name)?),
                _ => {
                    if let Some(message) = doc.sync_message(peer_name)? {
                        let before = Board::clone(peer);
                        let paths = peer.receive(name, &message)?;
                        assert_eq!(paths.is_empty(), before == **peer, "seed {seed}");
                    }
                }
            }
        }
        sync(&mut a, &mut b)?;
        assert_eq!(a.save()?, b.save()?, "seed {seed}");
        assert!(a.cards.iter().eq(b.cards.iter()), "seed {seed}");
    }
    Ok(())
}
