//! A to-do list: one column of cards in a list with moves.

use crdt::{Edit, RecordList, view::View as _};
use loro::{LoroDoc, LoroMap, ToJson as _};
use serde_json::Value;
use yrs::{ArrayRef, Transaction, TransactionMut};

use super::{Board, Card, CardsEdit};
use crate::Fallible;
use crate::app::{ROOT, Workload};

#[derive(Default)]
pub struct Todo;

impl Workload for Todo {
    type Edit = CardsEdit;
    type Ours = RecordList<Card>;
    type Yrs = ArrayRef;

    fn edit_ours(&mut self, list: &mut Edit<'_, Self::Ours>, edit: &CardsEdit) -> Fallible<()> {
        match edit {
            CardsEdit::AddColumn => {}
            CardsEdit::Add(at, fields) => list.insert(at.index, |card| fields.write_ours(card))?,
            CardsEdit::Update(at, fields) => {
                list.update(at.index, |card| fields.write_ours(card))?
            }
            CardsEdit::Move(from, to) => list.move_item(from.index, to.index)?,
            CardsEdit::Remove(at) => list.remove(at.index)?,
        }
        Ok(())
    }

    fn edit_yrs(root: &ArrayRef, txn: &mut TransactionMut, edit: &CardsEdit) -> Fallible<()> {
        Board::edit_yrs(root, txn, edit)
    }

    fn edit_loro(&mut self, doc: &LoroDoc, edit: &CardsEdit) -> Fallible<()> {
        let list = doc.get_movable_list(ROOT);
        match edit {
            CardsEdit::AddColumn => {}
            CardsEdit::Add(at, fields) => {
                fields.write_loro(&list.insert_container(at.index, LoroMap::new())?)?;
            }
            CardsEdit::Update(at, fields) => {
                let card = list
                    .get(at.index)
                    .and_then(|item| item.into_container().ok());
                let card = card.and_then(|container| container.into_map().ok());
                fields.write_loro(&card.ok_or("the card is missing")?)?;
            }
            CardsEdit::Move(from, to) => list.mov(from.index, to.index)?,
            CardsEdit::Remove(at) => list.delete(at.index, 1)?,
        }
        Ok(())
    }

    fn view_ours(list: &Self::Ours) -> Fallible<Value> {
        Ok(Value::Array(vec![list.to_json()?]))
    }

    fn view_yrs(root: &ArrayRef, txn: &Transaction) -> Value {
        Board::view_yrs(root, txn)
    }

    fn view_loro(doc: &LoroDoc) -> Fallible<Value> {
        let cards = doc.get_movable_list(ROOT).get_deep_value();
        Ok(Value::Array(vec![cards.to_json_value()]))
    }
}
