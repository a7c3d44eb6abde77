//! A map from names to numbers.

use crdt::{Edit, OrMap, Register};
use loro::LoroDoc;
use yrs::{Map as _, MapRef, TransactionMut};

use crate::Fallible;
use crate::app::{ROOT, Workload};

pub struct Write {
    pub key: String,
    pub value: i32,
}

#[derive(Default)]
pub struct Keys;

impl Workload for Keys {
    type Edit = Write;
    type Ours = OrMap<String, Register<i32>>;
    type Yrs = MapRef;

    fn edit_ours(&mut self, map: &mut Edit<'_, Self::Ours>, write: &Write) -> Fallible<()> {
        map.update(write.key.clone(), |register| register.set(write.value));
        Ok(())
    }

    fn edit_yrs(map: &MapRef, txn: &mut TransactionMut, write: &Write) -> Fallible<()> {
        map.insert(txn, write.key.as_str(), write.value);
        Ok(())
    }

    fn edit_loro(&mut self, doc: &LoroDoc, write: &Write) -> Fallible<()> {
        Ok(doc.get_map(ROOT).insert(&write.key, write.value)?)
    }
}
