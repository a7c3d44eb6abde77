//! Two users edit copies of a file offline and then merge each other's copy. The document has
//! sections, and each section has a title and tags.
//!
//! Run with `cargo run -p crdt --example offline_document`.

use crdt::document::DocumentError;
use crdt::{AddWinsSet, Crdt, Doc, MvCell, RecordMap, Unknown};

#[derive(Crdt)]
struct Section {
    /// Keeps all concurrently written titles.
    title: MvCell<String>,
    tags: AddWinsSet<String>,
    rest: Unknown,
}

type Book = Doc<RecordMap<String, Section>>;

fn set_title(book: &mut Book, name: &str, title: &str) {
    book.change(|book| book.update(name.into(), |section| section.title().set(title.into())));
}

fn add_tag(book: &mut Book, name: &str, tag: &str) {
    book.change(|book| book.update(name.into(), |section| section.tags().add(tag.into())));
}

fn titles<'a>(book: &'a Book, name: &str) -> Vec<&'a str> {
    let titles = book
        .get(name)
        .into_iter()
        .flat_map(|section| section.title.values());
    titles.map(String::as_str).collect()
}

fn main() -> Result<(), DocumentError> {
    let mut ada = Book::new()?;
    set_title(&mut ada, "intro", "Welcome");
    add_tag(&mut ada, "outro", "draft");
    let mut ben = Book::open(&ada.save()?)?;

    // While offline, both users rename one section. Ada removes the other one, and Ben tags it.
    set_title(&mut ada, "intro", "Hello");
    set_title(&mut ben, "intro", "Good day");
    ada.change(|book| book.remove("outro"));
    add_tag(&mut ben, "outro", "reviewed");

    ada.merge(&ben.save()?)?;
    ben.merge(&ada.save()?)?;
    assert_eq!(*ada, *ben);
    let mut both = titles(&ada, "intro");
    both.sort_unstable();
    assert_eq!(both, ["Good day", "Hello"], "neither title is lost");
    assert!(ada.get("outro").is_none(), "a removal wins over an edit");

    // A write that has observed both titles resolves the conflict.
    set_title(&mut ada, "intro", "Hello and good day");
    let changed = ben.merge(&ada.save()?)?;
    assert!(changed.iter().map(ToString::to_string).eq(["/intro/title"]));
    assert_eq!(titles(&ben, "intro"), ["Hello and good day"]);

    // A file of another document is refused, even if it has the same type.
    let refused = ben.merge(&Book::new()?.save()?);
    assert!(matches!(refused, Err(DocumentError::WrongDocument { .. })));
    Ok(())
}
