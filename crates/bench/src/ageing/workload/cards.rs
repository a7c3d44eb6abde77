//! Cards in columns: a board, and a to-do list as one column. The view is an array of columns.

mod board;
mod todo;

use crdt::{Crdt, Edit, Register};
use loro::{LoroMap, LoroResult};
use serde_json::{Value, json};
use yrs::types::ToJson as _;
use yrs::{
    Array as _, ArrayPrelim, ArrayRef, In, Map as _, MapPrelim, MapRef, Out, TransactionMut,
};

pub use self::{board::Board, todo::Todo};
use super::Script;
use crate::random::Random;

const TITLE_LEN: usize = 30;

#[derive(Crdt)]
pub struct Card {
    title: Register<String>,
    done: Register<bool>,
}

#[derive(Clone, Copy)]
pub struct Place {
    column: usize,
    index: usize,
}

/// The fields that an edit writes.
pub struct Fields {
    title: Option<String>,
    done: Option<bool>,
}

pub enum CardsEdit {
    AddColumn,
    Add(Place, Fields),
    Update(Place, Fields),
    Move(Place, Place),
    Remove(Place),
}

impl Fields {
    fn write_ours(&self, card: &mut Edit<'_, Card>) {
        if let Some(title) = &self.title {
            card.title().set(title.as_str());
        }
        if let Some(done) = self.done {
            card.done().set(done);
        }
    }

    fn write_yrs(&self, card: &MapRef, txn: &mut TransactionMut) {
        if let Some(title) = &self.title {
            card.insert(txn, "title", title.as_str());
        }
        if let Some(done) = self.done {
            card.insert(txn, "done", done);
        }
    }

    fn write_loro(&self, card: &LoroMap) -> LoroResult<()> {
        if let Some(title) = &self.title {
            card.insert("title", title.as_str())?;
        }
        self.done.map_or(Ok(()), |done| card.insert("done", done))
    }
}

fn yrs_item<T: TryFrom<Out, Error = Out>>(array: &ArrayRef, txn: &TransactionMut, at: usize) -> T {
    let item = array.get(txn, at as u32).expect("the item exists");
    item.cast().expect("the item has this type")
}

/// Edits an array of arrays of maps. yrs has no move, so a move replaces the card with a copy.
fn edit_yrs(root: &ArrayRef, txn: &mut TransactionMut, edit: &CardsEdit) {
    let column = |txn: &TransactionMut, at: &Place| yrs_item::<ArrayRef>(root, txn, at.column);
    let card =
        |txn: &TransactionMut, at: &Place| yrs_item::<MapRef>(&column(txn, at), txn, at.index);
    match edit {
        CardsEdit::AddColumn => {
            root.push_back(txn, ArrayPrelim::default());
        }
        CardsEdit::Add(at, fields) => {
            let card = column(txn, at).insert(txn, at.index as u32, MapPrelim::default());
            fields.write_yrs(&card, txn);
        }
        CardsEdit::Update(at, fields) => fields.write_yrs(&card(txn, at), txn),
        CardsEdit::Move(from, to) => {
            let original = card(txn, from);
            let fields = original
                .iter(txn)
                .map(|(key, value)| (key, In::Any(value.to_json(txn))));
            let copy: MapPrelim = fields.collect();
            column(txn, from).remove(txn, from.index as u32);
            column(txn, to).insert(txn, to.index as u32, copy);
        }
        CardsEdit::Remove(at) => column(txn, at).remove(txn, at.index as u32),
    }
}

/// A person who adds, retitles, ticks, moves and removes random cards.
#[derive(Clone)]
pub struct Planner {
    random: Random,
    steady_len: usize,
    /// Whether each card of each column is done.
    columns: Vec<Vec<bool>>,
}

impl Planner {
    /// Returns the script, and the view from which it starts.
    pub fn with_view(columns: usize, cards_per_column: usize) -> (Self, Value) {
        let mut random = Random::default();
        let mut card = || json!({"title": random.prose(TITLE_LEN), "done": false});
        let column = |_| (0..cards_per_column).map(|_| card()).collect::<Value>();
        let view = (0..columns).map(column).collect();
        let planner = Self {
            random,
            steady_len: columns * cards_per_column,
            columns: vec![vec![false; cards_per_column]; columns],
        };
        (planner, view)
    }

    fn pick_card(&mut self) -> Place {
        loop {
            let column = self.random.below(self.columns.len());
            let index = self.random.below(self.steady_len + 1);
            if index < self.columns[column].len() {
                return Place { column, index };
            }
        }
    }

    fn insert_card(&mut self, done: bool) -> Place {
        let column = self.random.below(self.columns.len());
        let index = self.random.below(self.columns[column].len() + 1);
        self.columns[column].insert(index, done);
        Place { column, index }
    }
}

impl Script for Planner {
    type Edit = CardsEdit;

    fn fill(view: &Value) -> Vec<CardsEdit> {
        let mut edits = Vec::new();
        for (column, cards) in view.as_array().into_iter().flatten().enumerate() {
            edits.push(CardsEdit::AddColumn);
            for (index, card) in cards.as_array().into_iter().flatten().enumerate() {
                let title = card["title"].as_str().map(String::from);
                let done = card["done"].as_bool();
                edits.push(CardsEdit::Add(
                    Place { column, index },
                    Fields { title, done },
                ));
            }
        }
        edits
    }

    fn next_edit(&mut self) -> CardsEdit {
        let is_full = self.columns.iter().map(Vec::len).sum::<usize>() > self.steady_len;
        let at = self.pick_card();
        let title = Some(self.random.prose(TITLE_LEN));
        let cards = &mut self.columns[at.column];
        match self.random.below(100) {
            0..30 if is_full => {
                cards.remove(at.index);
                CardsEdit::Remove(at)
            }
            0..30 => CardsEdit::Add(
                self.insert_card(false),
                Fields {
                    title,
                    done: Some(false),
                },
            ),
            30..50 => CardsEdit::Update(at, Fields { title, done: None }),
            50..75 => {
                cards[at.index] = !cards[at.index];
                let done = Some(cards[at.index]);
                CardsEdit::Update(at, Fields { title: None, done })
            }
            _ => {
                let done = cards.remove(at.index);
                CardsEdit::Move(at, self.insert_card(done))
            }
        }
    }
}
