//! A board: a tree whose top-level nodes are the columns.

use crdt::causal::Dot;
use crdt::{Edit, Tree, view::View as _};
use loro::{LoroDoc, LoroTree, ToJson as _, TreeID};
use serde_json::{Value, json};
use yrs::{ArrayRef, Transaction, TransactionMut, types::ToJson as _};

use super::{Card, CardsEdit, Place};
use crate::Fallible;
use crate::app::{ROOT, Workload};

#[derive(Default)]
pub struct Board;

fn our_column(tree: &Tree<Card>, at: &Place) -> Option<Dot> {
    tree.children(None).nth(at.column)
}

fn our_card(tree: &Tree<Card>, at: &Place) -> Dot {
    tree.children(our_column(tree, at))
        .nth(at.index)
        .expect("the card exists")
}

fn loro_cards(tree: &LoroTree, column: TreeID) -> Vec<TreeID> {
    tree.children(column).unwrap_or_default()
}

impl Workload for Board {
    type Edit = CardsEdit;
    type Ours = Tree<Card>;
    type Yrs = ArrayRef;

    fn edit_ours(&mut self, tree: &mut Edit<'_, Tree<Card>>, edit: &CardsEdit) -> Fallible<()> {
        match edit {
            CardsEdit::AddColumn => {
                tree.push(None, |_| {})?;
            }
            CardsEdit::Add(at, fields) => {
                let column = our_column(tree, at);
                tree.insert(column, at.index, |card| fields.write_ours(card))?;
            }
            CardsEdit::Update(at, fields) => {
                let id = our_card(tree, at);
                tree.update(id, |card| fields.write_ours(card))?;
            }
            CardsEdit::Move(from, to) => {
                let id = our_card(tree, from);
                let column = our_column(tree, to);
                tree.move_node(id, column, to.index)?;
            }
            CardsEdit::Remove(at) => {
                let id = our_card(tree, at);
                tree.remove(id)?;
            }
        }
        Ok(())
    }

    fn edit_yrs(root: &ArrayRef, txn: &mut TransactionMut, edit: &CardsEdit) -> Fallible<()> {
        super::edit_yrs(root, txn, edit);
        Ok(())
    }

    fn edit_loro(&mut self, doc: &LoroDoc, edit: &CardsEdit) -> Fallible<()> {
        let tree = doc.get_tree(ROOT);
        let column = |at: &Place| tree.roots()[at.column];
        let card = |at: &Place| loro_cards(&tree, column(at))[at.index];
        match edit {
            CardsEdit::AddColumn => {
                tree.create(None::<TreeID>)?;
            }
            CardsEdit::Add(at, fields) => {
                fields.write_loro(&tree.get_meta(tree.create_at(column(at), at.index)?)?)?;
            }
            CardsEdit::Update(at, fields) => fields.write_loro(&tree.get_meta(card(at))?)?,
            CardsEdit::Move(from, to) => tree.mov_to(card(from), column(to), to.index)?,
            CardsEdit::Remove(at) => tree.delete(card(at))?,
        }
        Ok(())
    }

    fn view_ours(tree: &Tree<Card>) -> Fallible<Value> {
        let card = |id| Ok(tree.get(id).ok_or("the card is missing")?.to_json()?);
        let column = |id| {
            tree.children(Some(id))
                .map(card)
                .collect::<Fallible<Value>>()
        };
        tree.children(None).map(column).collect()
    }

    fn view_yrs(root: &ArrayRef, txn: &Transaction) -> Value {
        json!(root.to_json(txn))
    }

    fn view_loro(doc: &LoroDoc) -> Fallible<Value> {
        let tree = doc.get_tree(ROOT);
        let card = |id| Ok(tree.get_meta(id)?.get_value().to_json_value());
        let column = |id| {
            loro_cards(&tree, id)
                .into_iter()
                .map(card)
                .collect::<Fallible<Value>>()
        };
        tree.roots().into_iter().map(column).collect()
    }
}
