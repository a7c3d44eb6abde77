//! A struct as the guide teaches it needs no trial decode to save, and no clone for a transaction.

use allocation_counter::measure;
use crdt::document::cluster::DocumentType;
use crdt::laws::{Choices, Generate as _};
use crdt::view::View as _;
use crdt::{
    Crdt, Doc, Document, Edit, Float, ObjectId, RecordList, Register, Text, Unknown, Value,
};

use crate::samples::sample;

#[derive(Value)]
enum Status {
    Open,
    Blocked { reason: String },
}

#[derive(Crdt)]
struct Task {
    hours: Register<Option<Float>>,
    status: Register<Status>,
    rest: Unknown,
}

#[derive(Crdt)]
#[crdt(rename = "Task")]
struct NewTask {
    hours: Register<Option<Float>>,
    status: Register<Status>,
    #[crdt(added)]
    notes: Text,
    rest: Unknown,
}

type Tasks = RecordList<Task>;
type NewTasks = RecordList<NewTask>;

/// Returns a saved list of `count` tasks with these notes.
fn file(count: usize, notes: &str) -> Vec<u8> {
    let mut tasks = Doc::<NewTasks>::from(Document::new_with_random(ObjectId(1), 5));
    tasks.change(|tasks| {
        for _ in 0..count {
            tasks.push(|task| {
                task.status().set(Status::Open);
                task.notes().push_str(notes);
            });
        }
    });
    tasks.save().unwrap()
}

fn open(file: &[u8]) -> Doc<Tasks> {
    Doc::from(Document::open_with_random(file, 1).unwrap())
}

#[test]
fn saving_does_not_decode() {
    let file = file(500, "");
    let tasks = open(&file);
    let saving = measure(|| drop(tasks.save().unwrap())).bytes_max;
    let opening = measure(|| drop(open(&file))).bytes_max;
    // A trial decode would take about as much memory as opening.
    assert!(saving < opening / 2, "{saving} and {opening} bytes");
}

#[test]
fn transaction_allocates_as_much_as_a_change() {
    let reopen =
        |tasks: &mut Edit<'_, Tasks>| tasks.update(7, |task| task.status().set(Status::Open));
    let mut tasks = open(&file(500, ""));
    tasks.change(reopen).unwrap();
    let change = measure(|| tasks.change(reopen).unwrap());
    let transaction = measure(|| tasks.try_change(reopen).unwrap());
    assert_eq!(transaction.bytes_total, change.bytes_total);
}

/// The old app's file must give a new app the contents of a copy that no old app has touched.
#[test]
fn failed_transactions_keep_the_fields_of_a_newer_app() {
    let file = file(3, "tea");
    for seed in 0..sample(8, 300) {
        let choices = &mut Choices::new(seed);
        let mut old = open(&file);
        let mut new = Doc::<NewTasks>::from(Document::open_with_random(&file, 9).unwrap());
        for _ in 0..20 {
            for _ in 0..=choices.pick(3) {
                new.change(|tasks| NewTasks::generate(tasks, choices));
                if choices.pick(4) == 0 {
                    new.undo();
                }
                if choices.pick(4) == 0 {
                    old.merge(&new.save().unwrap()).unwrap();
                }
                exchange(&mut old, &mut new);
            }

            let failed = old.try_change(|tasks| {
                Tasks::generate(tasks, choices);
                Err::<(), _>("cancelled")
            });
            assert_eq!(failed, Err("cancelled"));
            let upgraded = Doc::<NewTasks>::open(&old.save().unwrap()).unwrap();
            assert_eq!(upgraded.to_json(), new.to_json(), "seed {seed}");
            assert_eq!(upgraded.save(), new.save(), "seed {seed}");
        }
    }
}

fn exchange(old: &mut Doc<impl DocumentType>, new: &mut Doc<impl DocumentType>) {
    for _ in 0..6 {
        old.receive_all("peer", new.sync_message("peer").unwrap())
            .unwrap();
        new.receive_all("peer", old.sync_message("peer").unwrap())
            .unwrap();
    }
}

/// Only its `Unknown` field makes a merge search this struct for fragments to replace. A `Task`
/// is searched anyway, because of its `Status`.
#[derive(Crdt)]
#[crdt(rename = "Note")]
struct OldNote {
    rest: Unknown,
}

#[derive(Crdt)]
struct Note {
    #[crdt(added)]
    body: Text,
    rest: Unknown,
}

#[test]
fn file_of_a_newer_app_removes_deleted_text_from_an_unknown_field() {
    let has_secret = |file: Vec<u8>| file.windows(6).any(|bytes| bytes == b"secret");
    let mut new = Doc::<RecordList<Note>>::new().unwrap();
    new.change(|notes| notes.push(|note| note.body().push_str("a secret")));
    let mut old = Doc::<RecordList<OldNote>>::open(&new.save().unwrap()).unwrap();
    exchange(&mut old, &mut new);

    let deleted = new.change(|notes| notes.update(0, |note| note.body().set("a")));
    deleted.unwrap();
    exchange(&mut old, &mut new);
    // A sync message leaves the deleted bytes in the old fragment.
    assert!(has_secret(old.save().unwrap()));

    old.merge(&new.save().unwrap()).unwrap();
    assert!(!has_secret(old.save().unwrap()));

    let failed = old.try_change(|notes| {
        notes.clear();
        Err::<(), _>("cancelled")
    });
    assert_eq!(failed, Err("cancelled"));
    assert_eq!(old.len(), 1);
    assert!(!has_secret(old.save().unwrap()));
}
