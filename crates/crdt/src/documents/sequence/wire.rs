//! The serialised form of text and lists.
//!
//! In every format the runs are one byte string, in dot order, and the characters are one string
//! beside it. The byte string holds four columns of LEB128 numbers, each but the last after its
//! length. Similar numbers stay together, which helps a general-purpose compressor.
//!
//! | Column | Content for one run |
//! |---|---|
//! | headers | from the lowest bit: content kind (2), anchor kind (2), gap flag (1), length - 1 |
//! | dots | with the gap flag: the dot, relative to the end of the previous run |
//! | targets | a tombstone's node, relative to the previous run's; or an item, relative to the dot |
//! | parents | for the anchor kinds left and right: the parent, relative to the run's node |
//!
//! A dot of the same replica as its base is twice the zigzag difference of the counters. Any other
//! dot is `2 * index + 1` and then the counter, where replicas are indexed in order of appearance.
//! The first appearance has the replica ID between the two numbers.
//!
//! The format of compact documents differs in two ways. The first dot of each replica is in a list
//! before the byte string, where the format's tables shorten it, and only its index is in the
//! column. A single run has no column lengths, and several runs start with a zero byte. A
//! text of many runs has [another form](reading) in that format.

mod reading;

use alloc::borrow::Cow;
use alloc::string::String;
use core::fmt;
use core::marker::PhantomData;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;

use super::list::Items;
use super::run::{Anchor, BLOCK, Content, Run, Side, max_len, plus, split_chars};
use super::runs::Runs;
use super::{OrList, Text};
use crate::causal::{Dot, DotSet, DotStore, ReplicaId};
use crate::codec::InvalidBytes;
use crate::codec::wire::{Few, History, charged, has_tables};
use crate::collections::small_map::SmallMap;

/// The largest accepted counter. The margin lets the code add a run's length without overflow.
const MAX_COUNTER: u64 = u64::MAX - 4 * BLOCK;

/// Bytes that need no allocation for a keystroke.
type Column = SmallVec<[u8; 23]>;

const HEADERS: usize = 0;
const DOTS: usize = 1;
const TARGETS: usize = 2;
const PARENTS: usize = 3;

const TEXT: u128 = 0;
const DELETED: u128 = 1;
const BACKSPACED: u128 = 2;
const ITEM: u128 = 3;
/// A text has no items, so it uses their number.
const RESTORED: u128 = ITEM;
/// A list has no characters, so it uses their number. The targets are the node and the item.
const REUSED: u128 = TEXT;

const CHAINED: u128 = 0;
const ROOT: u128 = 1;
const LEFT: u128 = 2;
const RIGHT: u128 = 3;

const CROSSES_BLOCK: InvalidBytes =
    InvalidBytes::Sequence("a run crosses a multiple of 512 events");
const FEW_CHARACTERS: InvalidBytes =
    InvalidBytes::Sequence("there are more events than characters");
const FEW_EVENTS: InvalidBytes = InvalidBytes::Sequence("there are more characters than events");
const TRUNCATED: InvalidBytes = InvalidBytes::Sequence("the data ends inside a run");

#[derive(Serialize, Deserialize)]
#[serde(rename = "Text")]
struct TextWire<T = String> {
    #[serde(serialize_with = "as_history", deserialize_with = "charged_runs")]
    runs: Packed,
    text: T,
}

#[derive(Serialize, Deserialize)]
#[serde(rename = "List")]
struct ListWire<I> {
    #[serde(serialize_with = "as_history", deserialize_with = "charged_runs")]
    positions: Packed,
    items: I,
}

impl Serialize for Text {
    /// Serialises the events as a compact byte string, and the characters as one string. Outside
    /// compact documents, the string is ordered by writer and time of insertion.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if has_tables::<S::Error>()
            && let Some(wire) = reading::encode(self)
        {
            return wire.serialize(serializer);
        }
        let runs = self.form.to_runs();
        // The text of a single run is only borrowed.
        let mut text = Cow::Borrowed("");
        for run in runs.iter() {
            text += run.text((0, run.len));
        }
        let runs = encode_for::<S::Error>(&runs)?;
        TextWire { runs, text }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let TextWire { runs, text } = TextWire::<String>::deserialize(deserializer)?;
        let text = match (&runs.firsts, runs.bytes.0.strip_prefix(&reading::START)) {
            (Some(firsts), Some(columns)) => reading::decode(firsts, columns, &text),
            _ => decode(&runs, Some(&text)).map(Self::new),
        };
        text.map_err(D::Error::custom)
    }
}

impl<T: Serialize> Serialize for OrList<T> {
    /// Serialises the positions as a compact byte string, and the items in order of their IDs.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let positions = encode_for::<S::Error>(&self.store.0)?;
        let is_hidden = |presence: &DotSet| self.removal_wins && presence.is_empty();
        let items = self.store.1.with_history(|_, item| is_hidden(&item.0));
        ListWire { positions, items }.serialize(serializer)
    }
}

impl<'de, T: DotStore + Deserialize<'de>> Deserialize<'de> for OrList<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The closure keeps its locals off the stack while nested lists are decoded.
        ListWire::<Items<T>>::deserialize(deserializer).and_then(|ListWire { positions, items }| {
            if items.keys().any(|id| id.counter == 0) {
                return Err(D::Error::custom(InvalidBytes::ZeroCounter));
            }
            let positions = decode(&positions, None).map_err(D::Error::custom)?;
            Ok(Self::new((positions, items)))
        })
    }
}

#[cfg(feature = "json")]
impl<T> OrList<T> {
    /// Returns the items in the order of their IDs, which needs no index.
    pub(crate) fn unordered(&self) -> impl Iterator<Item = &T> {
        self.store.1.values().map(|(_, item)| item)
    }
}

type Firsts = SmallVec<[Dot; 2]>;

/// Encoded runs.
#[derive(PartialEq)]
struct Packed {
    /// The first dot of each replica, in a compact document only.
    firsts: Option<Firsts>,
    bytes: Bytes,
}

impl Serialize for Packed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.firsts {
            Some(firsts) => (firsts, &self.bytes).serialize(serializer),
            None => self.bytes.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Packed {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (firsts, bytes) = if has_tables::<D::Error>() {
            Deserialize::deserialize(from).map(|(Few(firsts), bytes)| (Some(firsts), bytes))?
        } else {
            (None, Bytes::deserialize(from)?)
        };
        Ok(Self { firsts, bytes })
    }
}

fn as_history<S: Serializer>(runs: &Packed, serializer: S) -> Result<S::Ok, S::Error> {
    History::new(runs).serialize(serializer)
}

/// Reads encoded runs, and charges the memory that they take once they are decoded.
fn charged_runs<'de, D: Deserializer<'de>>(from: D) -> Result<Packed, D::Error> {
    charged(from, PhantomData, |packed: &Packed| {
        /// The most numbers of one run.
        const SINGLE_RUN: usize = 12;
        let columns = packed.bytes.0.strip_prefix(&reading::START);
        let in_reading_order = columns.map_or(0, reading::heap_bytes);
        let in_dot_order = Reader::new(packed, None).map_or(0, |reader| {
            let numbers = reader.columns[HEADERS].iter().filter(|byte| **byte < 0x80);
            // A single run has no column lengths, and is stored inline.
            let inline = if reader.has_lengths { 0 } else { SINGLE_RUN };
            numbers.count().saturating_sub(inline)
        });
        in_reading_order.max(in_dot_order.saturating_mul(size_of::<Run>()))
    })
}

/// Encodes for the serialiser with the error type `E`.
fn encode_for<E: serde::ser::Error>(runs: &Runs) -> Result<Packed, E> {
    let is_compact = has_tables::<E>();
    if !is_compact && runs.iter().any(Run::is_undo) {
        return Err(E::custom(
            "only `Document::save` can encode the text and positions that an undo has restored",
        ));
    }
    Ok(encode(runs, is_compact))
}

fn encode(runs: &Runs, is_compact: bool) -> Packed {
    let mut writer = Writer {
        firsts: is_compact.then(Firsts::new),
        ..Writer::default()
    };
    let mut end = Anchor::ROOT.parent();
    let mut previous = Anchor::ROOT.parent();
    for run in runs.iter() {
        let node = run.node();
        let has_gap = run.dot != end;
        if has_gap {
            writer.dot(DOTS, run.dot, end);
        }
        let (content, target) = match run.content {
            Content::Text(_) => (TEXT, None),
            Content::Restored(_) => (RESTORED, Some((node, previous))),
            Content::Deleted(_) => (DELETED, Some((node, previous))),
            Content::Backspaced(_) => (BACKSPACED, Some((node, previous))),
            Content::Reused(ref reused) => {
                writer.dot(TARGETS, node, previous);
                (REUSED, Some((reused.1, node)))
            }
            Content::Item(item) => (ITEM, Some((item, run.dot))),
        };
        if let Some((target, base)) = target {
            writer.dot(TARGETS, target, base);
        }
        let anchor = match run.anchor.side() {
            _ if run.anchor == Anchor::ROOT => ROOT,
            _ if run.anchor == Anchor::chained(node) => CHAINED,
            Side::Left => LEFT,
            Side::Right => RIGHT,
        };
        if anchor >= LEFT {
            writer.dot(PARENTS, run.anchor.parent(), node);
        }
        let header =
            u128::from(run.len - 1) << 5 | u128::from(has_gap) << 4 | anchor << 2 | content;
        put(&mut writer.columns[HEADERS], header);
        end = plus(run.dot, run.len);
        previous = node;
    }
    let has_lengths = runs.iter().nth(is_compact.into()).is_some();
    let mut bytes = Column::new();
    // The first header has the gap flag, so a single run never starts with zero.
    if is_compact && has_lengths {
        bytes.push(0);
    }
    for (i, column) in writer.columns.iter().enumerate() {
        if has_lengths && i != PARENTS {
            put(&mut bytes, column.len() as u128);
        }
        if !column.is_empty() {
            bytes.extend_from_slice(column);
        }
    }
    Packed {
        firsts: writer.firsts,
        bytes: Bytes(bytes),
    }
}

/// Decodes the runs of a text with the characters `text`, or of a list if `text` is `None`.
fn decode(packed: &Packed, text: Option<&str>) -> Result<Runs, InvalidBytes> {
    let mut reader = Reader::new(packed, text)?;
    let mut runs = Runs::default();
    let mut end = Anchor::ROOT.parent();
    let mut previous = Anchor::ROOT.parent();
    while !reader.columns[HEADERS].is_empty() {
        let run = reader.run(end, previous)?;
        end = plus(run.dot, run.len);
        previous = run.node();
        runs.insert(run);
    }
    if reader.text.is_some_and(|rest| !rest.is_empty()) {
        return Err(FEW_EVENTS);
    }
    if encode(&runs, packed.firsts.is_some()) == *packed {
        Ok(runs)
    } else {
        Err(InvalidBytes::Sequence("the runs are not in canonical form"))
    }
}

#[derive(Default)]
struct Writer {
    columns: [Column; 4],
    replicas: SmallMap<ReplicaId, usize, 2>,
    firsts: Option<Firsts>,
}

impl Writer {
    fn dot(&mut self, column: usize, dot: Dot, base: Dot) {
        let column = &mut self.columns[column];
        if dot.replica == base.replica {
            let difference = i128::from(dot.counter) - i128::from(base.counter);
            return put(
                column,
                (((difference << 1) ^ (difference >> 127)) << 1) as u128,
            );
        }
        let count = self.replicas.len();
        let index = self.replicas.get(dot.replica).copied().unwrap_or(count);
        put(column, (index as u128) << 1 | 1);
        if index == count {
            self.replicas.insert(dot.replica, index);
            if let Some(firsts) = &mut self.firsts {
                return firsts.push(dot);
            }
            put(column, dot.replica.0.into());
        }
        put(column, dot.counter.into());
    }
}

#[inline]
fn put(bytes: &mut Column, mut number: u128) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Reads a number of at most 70 bits.
fn take(bytes: &mut &[u8]) -> Result<u128, InvalidBytes> {
    let mut number = 0;
    for shift in (0..70).step_by(7) {
        let byte = *bytes.split_off_first().ok_or(TRUNCATED)?;
        number |= u128::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(InvalidBytes::CounterOverflow)
}

struct Reader<'a> {
    columns: [&'a [u8]; 4],
    /// Without column lengths, all numbers are read from the first column.
    has_lengths: bool,
    replicas: SmallVec<[ReplicaId; 2]>,
    firsts: Option<&'a [Dot]>,
    text: Option<&'a str>,
}

impl<'a> Reader<'a> {
    fn new(packed: &'a Packed, text: Option<&'a str>) -> Result<Self, InvalidBytes> {
        let firsts = packed.firsts.as_deref();
        let (has_lengths, mut bytes) = match (firsts, &packed.bytes.0[..]) {
            (Some(_), [0, rest @ ..]) => (true, rest),
            (_, bytes) => (firsts.is_none() && !bytes.is_empty(), bytes),
        };
        let mut columns = [bytes, &[], &[], &[]];
        if has_lengths {
            for column in &mut columns[..PARENTS] {
                let len = usize::try_from(take(&mut bytes)?).map_err(|_| TRUNCATED)?;
                *column = bytes.split_off(..len).ok_or(TRUNCATED)?;
            }
            columns[PARENTS] = bytes;
        }
        Ok(Self {
            columns,
            has_lengths,
            replicas: SmallVec::new(),
            firsts,
            text,
        })
    }

    /// Reads the run after one that has the node `previous` and ends before `end`.
    fn run(&mut self, end: Dot, previous: Dot) -> Result<Run, InvalidBytes> {
        let header = take(&mut self.columns[HEADERS])?;
        let dot = match header >> 4 & 1 {
            0 => checked(end.replica, end.counter.into())?,
            _ => self.dot(DOTS, end)?,
        };
        if dot < end {
            return Err(InvalidBytes::Unsorted("runs of a text or list"));
        }
        if header >> 5 >= max_len(dot).into() {
            return Err(CROSSES_BLOCK);
        }
        let len = (header >> 5) as u16 + 1;
        let content = match (header & 3, self.text) {
            (DELETED, _) => Content::Deleted(self.dot(TARGETS, previous)?),
            (BACKSPACED, _) => Content::Backspaced(self.dot(TARGETS, previous)?),
            (ITEM, None) if len == 1 => Content::Item(self.dot(TARGETS, dot)?),
            (REUSED, None) if len == 1 && self.firsts.is_some() => {
                let node = self.dot(TARGETS, previous)?;
                Content::Reused((node, self.dot(TARGETS, node)?).into())
            }
            (kind, Some(text)) if kind == TEXT || self.firsts.is_some() => {
                let (head, rest) = split_chars(text, len);
                if rest.is_empty() && head.chars().count() < len.into() {
                    return Err(FEW_CHARACTERS);
                }
                self.text = Some(rest);
                match kind {
                    TEXT => Content::Text(head.into()),
                    _ => Content::Restored((self.dot(TARGETS, previous)?, head.into()).into()),
                }
            }
            _ => {
                return Err(InvalidBytes::Sequence(
                    "a run has the wrong kind of content",
                ));
            }
        };
        let mut run = Run {
            dot,
            len,
            anchor: Anchor::ROOT,
            content,
        };
        let node = run.node();
        for first in [dot, node] {
            checked(
                first.replica,
                i128::from(first.counter) + i128::from(len) - 1,
            )?;
        }
        run.anchor = match header >> 2 & 3 {
            ROOT => Anchor::ROOT,
            CHAINED if node.counter == 1 => return Err(InvalidBytes::ZeroCounter),
            CHAINED => Anchor::chained(node),
            LEFT => Anchor::new(self.dot(PARENTS, node)?, Side::Left),
            _ => Anchor::new(self.dot(PARENTS, node)?, Side::Right),
        };
        Ok(run)
    }

    fn dot(&mut self, column: usize, base: Dot) -> Result<Dot, InvalidBytes> {
        let column = &mut self.columns[if self.has_lengths { column } else { HEADERS }];
        let code = take(column)? as i128;
        if code & 1 == 0 {
            let difference = (code >> 2) ^ -(code >> 1 & 1);
            return checked(base.replica, i128::from(base.counter) + difference);
        }
        let index = usize::try_from(code >> 1).unwrap_or(usize::MAX);
        if index == self.replicas.len() {
            if let Some(firsts) = self.firsts {
                let first = firsts.get(index).ok_or(TRUNCATED)?;
                self.replicas.push(first.replica);
                return checked(first.replica, first.counter.into());
            }
            let id = u64::try_from(take(column)?).map_err(|_| InvalidBytes::CounterOverflow)?;
            self.replicas.push(ReplicaId(id));
        }
        let unknown = InvalidBytes::Sequence("a run refers to a replica that is not listed");
        let replica = *self.replicas.get(index).ok_or(unknown)?;
        checked(replica, take(column)? as i128)
    }
}

fn checked(replica: ReplicaId, counter: i128) -> Result<Dot, InvalidBytes> {
    match u64::try_from(counter) {
        Ok(counter @ 1..=MAX_COUNTER) => Ok(Dot::new(replica, counter)),
        _ if counter <= 0 => Err(InvalidBytes::ZeroCounter),
        _ => Err(InvalidBytes::CounterOverflow),
    }
}

/// A byte string. Formats without byte strings, such as JSON, write a list of numbers.
#[derive(PartialEq)]
struct Bytes(Column);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_byte_buf(Self(Column::new()))
    }
}

impl<'de> Visitor<'de> for Bytes {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the runs of a text or list, as bytes")
    }

    fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Self, E> {
        Ok(Self(Column::from_slice(bytes)))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut access: A) -> Result<Self, A::Error> {
        while let Some(byte) = access.next_element()? {
            self.0.push(byte);
        }
        Ok(self)
    }
}
