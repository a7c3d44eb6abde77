//! The five JSON libraries behind one interface.
//!
//! Objects and arrays are mergeable containers in every library, and strings are plain values.
//! automerge builds with `init_root_from_hydrate`.

use automerge::transaction::Transactable;
use automerge::{AutoCommit, AutoSerde, ReadDoc, hydrate};
use crdt::OrJson;
use dson::crdts::mvreg::MvRegValue;
use dson::crdts::snapshot::ToValue;
use dson::crdts::{NoExtensionTypes, Value as DsonValue};
use dson::{CausalContext, CausalDotStore, Identifier, MvReg, OrArray, OrMap};
use loro::{ExportMode, LoroDoc, LoroList, LoroMap, LoroValue, ToJson as _};
use serde_json::Value;
use std::collections::HashMap;
use yrs::types::ToJson as _;
use yrs::updates::decoder::Decode;
use yrs::{In, Map, MapRef, ReadTxn, StateVector, Transact, Update};

use super::editing::{PEER, empty, open, random, sync};
use crate::row::Side;

/// One replica of a document. The input is fixed, so an error is a bug and panics.
pub trait Document {
    const SIDE: Side;

    /// Creates a document from a JSON object in one change.
    fn build(value: &Value) -> Self;

    /// Sets `key` in the object at `path` in one change.
    fn set(&mut self, path: &[&str], key: &str, number: i64);

    /// Opens a connection between two equal copies.
    fn connect(&mut self, _other: &mut Self) {}

    /// Encodes the changes that `base` lacks: those since loading or since the previous call.
    fn changes_since(&mut self, base: &mut Self) -> Vec<u8>;

    /// Decodes and applies the result of [`Self::changes_since`].
    fn merge(&mut self, message: &[u8]);

    /// Encodes the whole document without compression.
    fn save(&mut self) -> Vec<u8>;

    fn load(bytes: &[u8], replica: u8) -> Self;

    fn value(&self) -> Value;
}

fn members(value: &Value) -> &serde_json::Map<String, Value> {
    value.as_object().expect("the root is an object")
}

fn integer(value: &Value) -> i64 {
    value.as_i64().expect("other scalars are integers")
}

pub type Ours = crdt::Document<OrJson>;

impl Document for Ours {
    const SIDE: Side = Side::Ours;

    fn build(value: &Value) -> Self {
        let mut replica = empty::<OrJson>();
        replica.change(|json| json.set("", value).expect("the root can be set"));
        replica
    }

    fn set(&mut self, path: &[&str], key: &str, number: i64) {
        let pointer = format!("/{}/{key}", path.join("/"));
        self.change(|json| json.set(&pointer, &number.into()).expect("the path exists"));
    }

    fn connect(&mut self, other: &mut Self) {
        sync(self, other);
    }

    fn changes_since(&mut self, _: &mut Self) -> Vec<u8> {
        let message = self.sync_message(PEER).expect("the changes encode");
        message.expect("there are changes")
    }

    fn merge(&mut self, message: &[u8]) {
        let received = self.receive_all(PEER, [message]);
        received.expect("the changes decode");
    }

    fn save(&mut self) -> Vec<u8> {
        Self::save(self).expect("the state encodes")
    }

    fn load(bytes: &[u8], _: u8) -> Self {
        open(bytes)
    }

    fn value(&self) -> Value {
        OrJson::to_value(self)
    }
}

/// Uses the functions that return deltas, because a transaction of dson clones the document.
/// Encodes in MessagePack, because postcard rejects its sequences of unknown length.
pub struct Dson {
    state: DsonMap,
    id: Identifier,
    /// The deltas since the document was built or loaded. A difference that dson computes from
    /// two states omits overwritten values.
    deltas: Vec<DsonMap>,
}

type DsonMap = CausalDotStore<OrMap<String>>;

/// Returns the delta that writes `value` into an empty place.
fn dson_value(
    value: &Value,
    context: &CausalContext,
    id: Identifier,
) -> CausalDotStore<DsonValue<NoExtensionTypes>> {
    let scalar = match value {
        Value::Object(members) => {
            let members: Vec<_> = members.iter().collect();
            return dson_members(&members, context, id).map_store(DsonValue::Map);
        }
        Value::Array(items) => {
            let mut array = CausalDotStore::<OrArray>::default();
            let mut context = context.clone();
            for (index, item) in items.iter().enumerate() {
                let insert = dson::api::array::insert(|cc, id| dson_value(item, cc, id), index);
                let delta = insert(&array.store, &context, id);
                context.union(&delta.context);
                array.join_or_replace_with(delta.store, &delta.context);
            }
            return array.map_store(DsonValue::Array);
        }
        Value::String(text) => MvRegValue::String(text.clone()),
        Value::Bool(flag) => MvRegValue::Bool(*flag),
        other => MvRegValue::I64(integer(other)),
    };
    let register = MvReg::default().write(scalar, context, id);
    register.map_store(DsonValue::Register)
}

/// Builds the two halves and joins them. A join visits both maps, so adding the members one by one
/// would take quadratic time.
fn dson_members(members: &[(&String, &Value)], context: &CausalContext, id: Identifier) -> DsonMap {
    match members {
        [] => DsonMap::default(),
        [(key, value)] => {
            let empty = OrMap::default();
            empty.apply(
                |_, cc, id| dson_value(value, cc, id),
                (*key).clone(),
                context,
                id,
            )
        }
        _ => {
            let (left, right) = members.split_at(members.len() / 2);
            let mut map = dson_members(left, context, id);
            let mut context = context.clone();
            context.union(&map.context);
            let right = dson_members(right, &context, id);
            map.join_or_replace_with(right.store, &right.context);
            map
        }
    }
}

fn dson_set(
    map: &OrMap<String>,
    path: &[&str],
    number: i64,
    context: &CausalContext,
    id: Identifier,
) -> DsonMap {
    let key = path[0].to_owned();
    match &path[1..] {
        [] => {
            let value = MvRegValue::I64(number);
            map.apply_to_register(|old, cc, id| old.write(value, cc, id), key, context, id)
        }
        rest => map.apply_to_map(
            |map, cc, id| dson_set(map, rest, number, cc, id),
            key,
            context,
            id,
        ),
    }
}

impl Document for Dson {
    const SIDE: Side = Side::Peer("dson", "");

    fn build(value: &Value) -> Self {
        let id = Identifier::new(1, 0);
        let members: Vec<_> = members(value).iter().collect();
        let state = dson_members(&members, &CausalContext::default(), id);
        Self {
            state,
            id,
            deltas: Vec::new(),
        }
    }

    fn set(&mut self, path: &[&str], key: &str, number: i64) {
        let Self { state, id, deltas } = self;
        let path = [path, &[key]].concat();
        let delta = dson_set(&state.store, &path, number, &state.context, *id);
        state.join_or_replace_with(delta.store.clone(), &delta.context);
        deltas.push(delta);
    }

    fn changes_since(&mut self, _: &mut Self) -> Vec<u8> {
        let mut delta = DsonMap::default();
        for next in self.deltas.drain(..) {
            delta.join_or_replace_with(next.store, &next.context);
        }
        rmp_serde::to_vec(&delta).expect("the delta encodes")
    }

    fn merge(&mut self, message: &[u8]) {
        let delta: DsonMap = rmp_serde::from_slice(message).expect("the delta decodes");
        self.state.join_or_replace_with(delta.store, &delta.context);
    }

    fn save(&mut self) -> Vec<u8> {
        rmp_serde::to_vec(&self.state).expect("the state encodes")
    }

    fn load(bytes: &[u8], replica: u8) -> Self {
        let state = rmp_serde::from_slice(bytes).expect("the state decodes");
        let id = Identifier::new(replica, 0);
        Self {
            state,
            id,
            deltas: Vec::new(),
        }
    }

    fn value(&self) -> Value {
        self.state.store.values().into()
    }
}

/// The name of the root map in loro and yrs.
const ROOT: &str = "root";

pub struct Loro(LoroDoc);

fn loro_scalar(value: &Value) -> LoroValue {
    match value {
        Value::String(text) => text.as_str().into(),
        Value::Bool(flag) => (*flag).into(),
        other => integer(other).into(),
    }
}

fn loro_fill(map: &LoroMap, object: &Value) -> loro::LoroResult<()> {
    for (key, value) in members(object) {
        match value {
            Value::Object(_) => loro_fill(&map.insert_container(key, LoroMap::new())?, value)?,
            Value::Array(scalars) => {
                let list = map.insert_container(key, LoroList::new())?;
                for scalar in scalars {
                    list.push(loro_scalar(scalar))?;
                }
            }
            scalar => map.insert(key, loro_scalar(scalar))?,
        }
    }
    Ok(())
}

impl Document for Loro {
    const SIDE: Side = Side::Peer("loro", "");

    fn build(value: &Value) -> Self {
        let document = LoroDoc::new();
        loro_fill(&document.get_map(ROOT), value).expect("the document is attached");
        document.commit();
        Self(document)
    }

    fn set(&mut self, path: &[&str], key: &str, number: i64) {
        let map = path.iter().fold(self.0.get_map(ROOT), |map, step| {
            let child = map.get(step).and_then(|child| child.into_container().ok());
            let child = child.and_then(|child| child.into_map().ok());
            child.expect("the path exists")
        });
        map.insert(key, number).expect("the document is attached");
        self.0.commit();
    }

    fn changes_since(&mut self, base: &mut Self) -> Vec<u8> {
        let mode = ExportMode::updates_owned(base.0.oplog_vv());
        self.0.export(mode).expect("the changes encode")
    }

    fn merge(&mut self, message: &[u8]) {
        self.0.import(message).expect("the changes decode");
    }

    fn save(&mut self) -> Vec<u8> {
        let mode = ExportMode::all_updates();
        self.0.export(mode).expect("the changes encode")
    }

    fn load(bytes: &[u8], _: u8) -> Self {
        let mut document = Self(LoroDoc::new());
        document.merge(bytes);
        document
    }

    fn value(&self) -> Value {
        self.0.get_map(ROOT).get_deep_value().to_json_value()
    }
}

pub struct Yrs {
    document: yrs::Doc,
    root: MapRef,
}

impl Yrs {
    fn new() -> Self {
        // Yjs draws IDs of 32 bits.
        let document = yrs::Doc::with_client_id(random() >> 32);
        let root = document.get_or_insert_map(ROOT);
        Self { document, root }
    }
}

fn yrs_value(value: &Value) -> In {
    match value {
        Value::Object(members) => {
            let members = members.iter();
            In::Map(members.map(|(k, v)| (k.as_str(), yrs_value(v))).collect())
        }
        Value::Array(items) => In::Array(items.iter().map(yrs_value).collect()),
        Value::String(text) => In::Any(text.as_str().into()),
        Value::Bool(flag) => In::Any((*flag).into()),
        other => In::Any(integer(other).into()),
    }
}

impl Document for Yrs {
    const SIDE: Side = Side::Peer("yrs", "");

    fn build(value: &Value) -> Self {
        let new = Self::new();
        let mut transaction = new.document.transact_mut();
        for (key, value) in members(value) {
            (new.root).insert(&mut transaction, key.as_str(), yrs_value(value));
        }
        drop(transaction);
        new
    }

    fn set(&mut self, path: &[&str], key: &str, number: i64) {
        let mut transaction = self.document.transact_mut();
        let map = path.iter().fold(self.root.clone(), |map, step| {
            let child = map.get(&transaction, step);
            let child = child.and_then(|child| child.cast::<MapRef>().ok());
            child.expect("the path exists")
        });
        map.insert(&mut transaction, key, number);
    }

    fn changes_since(&mut self, base: &mut Self) -> Vec<u8> {
        let known = base.document.transact().state_vector();
        self.document.transact().encode_state_as_update_v1(&known)
    }

    fn merge(&mut self, message: &[u8]) {
        let update = Update::decode_v1(message).expect("the update decodes");
        let applied = self.document.transact_mut().apply_update(update);
        applied.expect("the update applies");
    }

    fn save(&mut self) -> Vec<u8> {
        let nothing = StateVector::default();
        self.document.transact().encode_state_as_update_v1(&nothing)
    }

    fn load(bytes: &[u8], _: u8) -> Self {
        let mut new = Self::new();
        new.merge(bytes);
        new
    }

    fn value(&self) -> Value {
        let value = self.root.to_json(&self.document.transact());
        serde_json::to_value(value).expect("the document is JSON")
    }
}

pub struct Automerge(AutoCommit);

fn automerge_map(object: &Value) -> hydrate::Map {
    let members = members(object).iter();
    let members = members.map(|(key, value)| (key.as_str(), automerge_value(value)));
    members.collect::<HashMap<_, _>>().into()
}

fn automerge_value(value: &Value) -> hydrate::Value {
    match value {
        Value::Object(_) => automerge_map(value).into(),
        Value::Array(items) => items.iter().map(automerge_value).collect::<Vec<_>>().into(),
        Value::String(text) => text.as_str().into(),
        Value::Bool(flag) => automerge::ScalarValue::Boolean(*flag).into(),
        other => integer(other).into(),
    }
}

impl Document for Automerge {
    const SIDE: Side = Side::Peer("automerge", "");

    fn build(value: &Value) -> Self {
        let mut document = AutoCommit::new();
        let built = document.init_root_from_hydrate(&automerge_map(value));
        built.expect("the root is a map");
        document.commit();
        Self(document)
    }

    fn set(&mut self, path: &[&str], key: &str, number: i64) {
        let map = path.iter().fold(automerge::ROOT, |map, step| {
            let child = self.0.get(map, *step).ok().flatten();
            child.expect("the path exists").1
        });
        self.0.put(map, key, number).expect("the object is a map");
        self.0.commit();
    }

    fn changes_since(&mut self, base: &mut Self) -> Vec<u8> {
        self.0.save_after(&base.0.get_heads())
    }

    fn merge(&mut self, message: &[u8]) {
        self.0
            .load_incremental(message)
            .expect("the changes decode");
    }

    fn save(&mut self) -> Vec<u8> {
        self.0.save_nocompress()
    }

    fn load(bytes: &[u8], _: u8) -> Self {
        Self(AutoCommit::load(bytes).expect("the document decodes"))
    }

    fn value(&self) -> Value {
        serde_json::to_value(AutoSerde::from(&self.0)).expect("the document is JSON")
    }
}
