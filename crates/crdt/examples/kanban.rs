//! A kanban board on two devices that sync over a lossy channel, save and reopen.
//!
//! Run with `cargo run -p kanban`.

#![expect(clippy::disallowed_macros, reason = "an example prints its results")]

use crdt::{AddWinsSet, Crdt, Doc, RecordList, Register, ResettableCounter, Text, Unknown};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Crdt)]
struct Board {
    title: Register<String>,
    cards: RecordList<Card>,
    rest: Unknown,
}

#[derive(Crdt)]
struct Card {
    title: Register<String>,
    tags: AddWinsSet<String>,
    votes: ResettableCounter,
    description: Text,
    rest: Unknown,
}

fn add_card(board: &mut Doc<Board>, title: &str) {
    board.change(|board| board.cards().push(|card| card.title().set(title)));
}

/// Syncs over a channel that loses two messages in seven. Returns the paths that changed in `b`.
fn sync(a: &mut Doc<Board>, b: &mut Doc<Board>) -> Result<Vec<String>> {
    let mut arrives = [false, true, true, false, true, true, true]
        .into_iter()
        .cycle();
    let mut changed = Vec::new();
    for _tick in 0..100 {
        let to_b = a.sync_message("b")?;
        let to_a = b.sync_message("a")?;
        if to_b.is_none() && to_a.is_none() {
            return Ok(changed);
        }
        if let Some(message) = to_b.filter(|_| arrives.next() == Some(true)) {
            changed.extend(b.receive("a", &message)?.iter().map(ToString::to_string));
        }
        if let Some(message) = to_a.filter(|_| arrives.next() == Some(true)) {
            a.receive("b", &message)?;
        }
    }
    Err("the devices have not converged".into())
}

fn show(heading: &str, board: &Board) {
    println!("{heading}:");
    for card in board.cards.iter() {
        let title = card.title.get().map_or("", String::as_str);
        let votes = card.votes.value();
        println!("  {title:<12} votes: {votes}  {}", card.description);
    }
}

fn main() -> Result {
    let mut laptop = Doc::<Board>::new()?;
    laptop.change(|board| board.title().set("Launch"));
    add_card(&mut laptop, "Write docs");
    add_card(&mut laptop, "Fix login");
    laptop.change(|board| {
        board
            .cards()
            .update(1, |card| card.description().push_str("Fails"))
    })?;

    // The phone needs only the ID of the document.
    let mut phone = Doc::<Board>::with_id(laptop.id())?;
    sync(&mut laptop, &mut phone)?;
    let backup = phone.save()?;

    // Offline, the laptop moves a card to the top, and both devices edit that card.
    laptop.change(|board| {
        board.cards().move_item(1, 0)?;
        board.cards().update(0, |card| {
            card.votes().add(1);
            card.description().insert(0, "Login: ")
        })
    })??;
    phone.change(|board| {
        board.cards().update(1, |card| {
            card.votes().add(1);
            card.tags().add("urgent".into());
            card.description().insert(5, " on Safari")
        })
    })??;
    show("The laptop, offline", &laptop);
    show("The phone, offline", &phone);
    sync(&mut laptop, &mut phone)?;
    show("Both, after a sync over a lossy channel", &phone);
    let card = phone.cards.get(0).ok_or("the board is empty")?;
    assert_eq!(card.title.get().map(String::as_str), Some("Fix login"));
    assert_eq!(card.description.to_string(), "Login: Fails on Safari");
    assert_eq!(card.votes.value(), 2);
    assert!(card.tags.contains("urgent"));

    // The laptop restarts. The phone goes back to its backup and adds a card. Nothing is lost.
    let mut laptop = Doc::<Board>::open(&laptop.save()?)?;
    let mut phone = Doc::<Board>::open(&backup)?;
    add_card(&mut phone, "Ship");
    sync(&mut laptop, &mut phone)?;
    let titles = phone.cards.iter().filter_map(|card| card.title.get());
    assert!(titles.eq(["Fix login", "Write docs", "Ship"]));
    assert_eq!(phone.cards.get(0).map(|card| card.votes.value()), Some(2));

    // The paths tell a user interface which values to redraw.
    laptop.change(|board| board.title().set("Launch day"));
    assert_eq!(sync(&mut laptop, &mut phone)?, ["/title"]);
    assert_eq!(*laptop, *phone);
    Ok(())
}
