//! Three versions of one struct edit a board, beside an oracle in which all replicas are new.

use crdt::Edit;
use crdt::document::cluster::internal::Syncable;
use crdt::laws::{Choices, Generate};
use crdt::undo::Undo;
use crdt::view::View;

use super::*;

/// The number of fields that each version can edit.
const FIELDS: [usize; 3] = [2, 5, 10];

/// One edit of a board. Each history prefers one container and one of [`Every`]'s fields.
#[derive(Clone, Copy)]
struct Op {
    history: usize,
    /// The field to edit, or `None` to remove the card.
    field: Option<usize>,
    seed: u64,
}

trait Version: DocumentType + View + Undo {
    fn edit(card: &mut Edit<'_, Self>, field: usize, choices: &mut Choices);
}

macro_rules! version {
    ($Card:ty, $card:ident, $($field:pat => $part:expr),*) => {
        impl Version for $Card {
            fn edit($card: &mut Edit<'_, Self>, field: usize, choices: &mut Choices) {
                match field {
                    0 => Text::generate(&mut $card.title(), choices),
                    $($field => Generate::generate(&mut $part, choices),)*
                    _ => $card.kind().set_task(),
                }
            }
        }
    };
}

version!(Card1, it,);
version!(Card2, it, 2 => it.kind(), 3 => it.votes(), 4 => it.due().day());
version!(Card, it, 2 => it.kind(), 3 => it.votes(), 4 => it.due().day(), 5 => it.notes(),
    6.. => it.due().extras());

trait App: Syncable {
    fn apply(&mut self, op: Op);
    fn undo(&mut self);
    fn save(&self) -> Vec<u8>;
    fn merge(&mut self, file: &[u8]);
}

impl<C: Version> App for Doc<Board<C>> {
    fn apply(&mut self, op: Op) {
        let is_preferred =
            |seed: &u64| Choices::new(*seed).pick(EVERY_FIELDS) == op.history % EVERY_FIELDS;
        let seed = (op.seed..u64::MAX).find(|it| op.field < Some(6) || is_preferred(it));
        let choices = &mut Choices::new(seed.unwrap());
        let edit = op
            .field
            .map(|field| move |it: &mut Edit<'_, C>| C::edit(it, field, choices));
        self.change(|it| {
            let root = it.tree.children(None).next();
            match (op.history % 5, edit, root) {
                (0, None, _) => it.cards().clear(),
                (0, Some(edit), _) if it.cards.is_empty() => it.cards().push(edit),
                (0, Some(edit), _) => it.cards().update(0, edit).unwrap(),
                (1, None, _) => it.list().clear(),
                (1, Some(edit), _) if it.list.is_empty() => it.list().push(edit),
                (1, Some(edit), _) => it.list().update(0, edit).unwrap(),
                (2, None, _) => it.map().clear(),
                (2, Some(edit), _) => it.map().update(true, edit),
                (3, None, _) => it.records().clear(),
                (3, Some(edit), _) => it.records().update(true, edit),
                (_, None, None) => {}
                (_, None, Some(id)) => it.tree().remove(id).unwrap(),
                (_, Some(edit), None) => it.tree().push(None, edit).unwrap().1,
                (_, Some(edit), Some(id)) => it.tree().update(id, edit).unwrap(),
            }
        });
    }

    fn undo(&mut self) {
        Self::undo(self);
    }

    fn save(&self) -> Vec<u8> {
        Self::save(self).unwrap()
    }

    fn merge(&mut self, file: &[u8]) {
        Self::merge(self, file).unwrap();
    }
}

struct Replica {
    version: usize,
    app: Box<dyn App>,
    oracle: Box<dyn App>,
}

impl Replica {
    fn open(file: &[u8], version: usize, choices: &mut Choices) -> Self {
        fn open<C: Version>(file: &[u8], id: u64) -> Box<dyn App> {
            Box::new(Doc::<Board<C>>::from(
                Document::open_with_random(file, id).unwrap(),
            ))
        }
        let id = (choices.pick(1 << 31) << 32 | choices.pick(1 << 31)) as u64;
        Self {
            version,
            app: [open::<Card1>, open::<Card2>, open::<Card>][version](file, id),
            oracle: open::<Card>(file, id),
        }
    }

    fn upgraded(&self) -> New {
        New::open(&self.app.save()).unwrap()
    }
}

fn run(history: u64) {
    let choices = &mut Choices::new(history);
    let empty = blank::<Board<Card>>().save().unwrap();
    let mut replicas = [0, 1, 2, 2].map(|version| Replica::open(&empty, version, choices));
    for step in 0..50 {
        let at = choices.pick(4);
        let [replica, other] = replicas
            .get_disjoint_mut([at, (at + 1 + choices.pick(3)) % 4])
            .unwrap();
        let action = choices.pick(20);
        let op = Op {
            history: history as usize,
            field: (action > 2).then(|| choices.pick(FIELDS[replica.version])),
            seed: choices.pick(1 << 31) as u64,
        };
        match action {
            // An old app's undo writes other events than a new app's, so the views are compared.
            0 | 1 => {
                let before = replica.upgraded().to_json();
                *replica = Replica::open(&replica.app.save(), replica.version, choices);
                replica.app.apply(op);
                replica.app.undo();
                assert_eq!(
                    replica.upgraded().to_json(),
                    before,
                    "history {history}, step {step}"
                );
                *replica = Replica::open(&replica.app.save(), replica.version, choices);
            }
            2..11 => {
                replica.app.apply(op);
                replica.oracle.apply(op);
            }
            11..19 => {
                if action < 13 {
                    replica.app.merge(&other.app.save());
                } else {
                    let (delta, _) = other
                        .app
                        .missing_from(&replica.app.summary().unwrap())
                        .unwrap();
                    replica.app.join_delta(&delta).unwrap();
                }
                replica.oracle.merge(&other.oracle.save());
            }
            _ => *replica = Replica::open(&replica.app.save(), choices.pick(3), choices),
        }
        assert!(
            App::save(&replica.upgraded()) == replica.oracle.save(),
            "history {history}, step {step}"
        );
    }
}

#[test]
fn three_versions_of_a_struct_equal_an_all_new_oracle() {
    seeds().for_each(run);
}
