//! What a kind of document provides for each library.

use crdt::encoding::Shape;
use crdt::{Edit, undo::Undo, view::View};
use loro::LoroDoc;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use yrs::{DeepObservable, OffsetKind, RootRef, Transaction, TransactionMut};

use crate::Fallible;

/// The name of the root container in yrs and loro.
pub const ROOT: &str = "root";

/// One kind of document in all three libraries. Each open document has its own value of this type.
///
/// A workload that is never read needs no views.
pub trait Workload: Default {
    type Edit;
    type Ours: View + Undo + Shape + Serialize + DeserializeOwned;
    type Yrs: RootRef + DeepObservable;

    /// The default suits ASCII.
    const YRS_OFFSETS: OffsetKind = OffsetKind::Bytes;

    fn edit_ours(&mut self, ours: &mut Edit<'_, Self::Ours>, edit: &Self::Edit) -> Fallible<()>;

    fn edit_yrs(root: &Self::Yrs, txn: &mut TransactionMut, edit: &Self::Edit) -> Fallible<()>;

    fn edit_loro(&mut self, doc: &LoroDoc, edit: &Self::Edit) -> Fallible<()>;

    fn view_ours(_ours: &Self::Ours) -> Fallible<Value> {
        Ok(Value::Null)
    }

    fn view_yrs(_root: &Self::Yrs, _txn: &Transaction) -> Value {
        Value::Null
    }

    fn view_loro(_doc: &LoroDoc) -> Fallible<Value> {
        Ok(Value::Null)
    }
}
