//! The kinds and shapes that identify this crate's types in an envelope.

use core::fmt;

use crate::causal::{Causal, CausalContext, Digest, Dot, DotFun, DotRange, DotSet};
use crate::causal::{Frontier, ObjectId, ReadContext, ReplicaId, Report, Stability, VersionVector};
use crate::causal::{OwnerView, Promises};
use crate::clock::{HybridClock, LamportClock, Timestamp};
use crate::codec::envelope::shape::named;
use crate::codec::envelope::{DOCUMENT_CHUNK, DOCUMENT_FILE, DOCUMENT_MESSAGE, JSON};
use crate::codec::envelope::{KindName, MERGED, ONE_OF, RECORD_JSON, RICH_TEXT, STRUCT};
use crate::codec::{Enveloped, Shape, shape_of};
use crate::counter::{
    GCounter, PnCounter, ResettableCounter, RunningTotalCounter, TotalWinsCounter,
};
use crate::delta::{Gap, Packet};
use crate::flag::{DisableWinsFlag, EnableWinsFlag};
use crate::lattice::{LexicographicPair, MapOf, Max, Min, Pair, SetUnion};
use crate::map::{DotMap, LwwMap, Optional, RecordMap};
use crate::register::{LwwRegister, MvCell, MvRegister, Register, Siblings};
#[cfg(feature = "documents")]
use crate::sequence::{Cursor, OrList, RecordList, Text, Tree};
use crate::set::{AddWinsSet, LwwSet, RemoveWinsSet, TwoPhaseSet};
#[cfg(feature = "store")]
use crate::store::{CausalMap, Closed, Knowledge, Listing, LwwCell, LwwEntry};

named! {
    "replica id": ReplicaId;
    "object id": ObjectId;
    "dot": Dot;
    "dot range": DotRange;
    "timestamp": Timestamp;
}

#[cfg(feature = "documents")]
named! {
    "cursor": Cursor;
}

#[cfg(feature = "store")]
impl<V: Shape> Shape for LwwEntry<V> {
    const SHAPE: u32 = shape_of("last writer wins entry", &[V::SHAPE]);
}

/// The kind of a [`Causal`] object is the kind of its store plus 0x100.
impl<S: Enveloped> Enveloped for Causal<S> {
    const KIND: u16 = 0x100 + S::KIND;
}

impl<S: Shape> Shape for Causal<S> {
    const SHAPE: u32 = shape_of("causal", &[S::SHAPE]);
    const ALWAYS_DECODES: bool = S::ALWAYS_DECODES;
    const IS_PLAIN_DATA: bool = S::IS_PLAIN_DATA;
}

/// The kind of a [`Packet`] is the kind of its payload plus 0x1000.
impl<L: Enveloped> Enveloped for Packet<L> {
    const KIND: u16 = 0x1000 + L::KIND;
}

impl<L: Shape> Shape for Packet<L> {
    const SHAPE: u32 = shape_of("packet", &[L::SHAPE]);
}

/// Takes groups of kinds, each with the feature that has its types. Error messages name all kinds.
macro_rules! kinds {
    ($($(#[$feature:meta])? {$(
        $kind:literal $name:ident
        $(<$($parameter:ident $(: $bound:ident $(+ $more:ident)*)?),+>)?;
    )*})*) => {
        $($(#[$feature])? const _: () = {$(
            impl $(<$($parameter: Shape $(+ $bound $(+ $more)*)?),+>)? Enveloped for $name $(<$($parameter),+>)? {
                const KIND: u16 = $kind;
            }

            impl $(<$($parameter: Shape $(+ $bound $(+ $more)*)?),+>)? Shape for $name $(<$($parameter),+>)? {
                const SHAPE: u32 = shape_of("crdt", &[$kind $($(, $parameter::SHAPE)+)?]);
                const ALWAYS_DECODES: bool = true $($(&& $parameter::ALWAYS_DECODES)+)?;
                const IS_PLAIN_DATA: bool = true $($(&& $parameter::IS_PLAIN_DATA)+)?;
            }
        )*};)*

        const KINDS: &[(u16, &str)] = &[
            $($(($kind, stringify!($name)),)*)*
            (OPTION, "Option"),
            (JSON, "OrJson"),
            (MERGED, "Merged"),
            (ONE_OF, "OneOf"),
            (RECORD_JSON, "RecordJson"),
            (RICH_TEXT, "RichText"),
            (STRUCT, "a derived struct"),
            (DOCUMENT_CHUNK, "a chunk of a document"),
            (DOCUMENT_FILE, "a saved document"),
            (DOCUMENT_MESSAGE, "a sync message"),
            (PAIR_OF_STORES, "(A, B)"),
        ];
    };
}

// Stored data contains these kinds, so never change or reuse one. New kinds must be below 0x100.
// The kinds 0x06 and 0x07 are reserved.
kinds! {
    {
        0x01 VersionVector;
        0x02 CausalContext;
        0x03 LamportClock;
        0x04 HybridClock;
        0x05 Digest;
        0x08 Frontier;
        0x09 ReadContext<S>;
        0x0a Gap;
        0x0b Stability;
        0x0c Report;
        0x13 OwnerView;
        0x14 Promises;
        0x20 LwwRegister<V: Ord>;
        0x21 MvRegister<V>;
        0x22 GCounter;
        0x23 PnCounter;
        0x24 SetUnion<T>;
        0x25 TwoPhaseSet<T>;
        0x26 LwwMap<K: Ord + Clone, V: Ord + Clone>;
        0x27 LwwSet<T: Ord + Clone>;
        0x28 Max<T>;
        0x29 Min<T>;
        0x2a Pair<A, B>;
        0x2b LexicographicPair<A, B>;
        0x2c MapOf<K, L>;
        0x40 DotSet;
        0x41 DotFun<V>;
        0x42 DotMap<K, S>;
        0x43 MvCell<V>;
        0x45 AddWinsSet<E>;
        0x46 RemoveWinsSet<E>;
        0x47 EnableWinsFlag;
        0x48 DisableWinsFlag;
        0x49 ResettableCounter;
        0x4a Siblings<V>;
        0x4c RunningTotalCounter;
        0x4d Register<V>;
        0x4e TotalWinsCounter;
        0x54 RecordMap<K, S>;
        0x55 Optional<S>;
    }
    #[cfg(feature = "store")]
    {
        0x10 Knowledge<K>;
        0x11 CausalMap<K, C>;
        0x12 Listing<K, C>;
        0x15 Closed;
        0x44 LwwCell<V>;
    }
    #[cfg(feature = "documents")]
    {
        0x4f Text;
        0x50 OrList<S>;
        0x53 RecordList<S>;
        0x58 Tree<S>;
    }
}

/// The kinds of standard library types, which `KINDS` also lists.
const OPTION: u16 = 0x2d;
const PAIR_OF_STORES: u16 = 0x4b;

impl<L: Shape> Enveloped for Option<L> {
    const KIND: u16 = OPTION;
}

impl<A: Shape, B: Shape> Enveloped for (A, B) {
    const KIND: u16 = PAIR_OF_STORES;
}

impl fmt::Display for KindName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.0;
        let packets = usize::from(kind >> 12);
        let causal = usize::from(kind >> 8 & 0xf);
        match KINDS.iter().find(|known| known.0 == kind & 0xff) {
            _ if kind >= 0x8000 => f.write_str("an application-defined type")?,
            Some((_, name)) if causal <= 1 => {
                let open = "Packet<".repeat(packets) + &"Causal<".repeat(causal);
                write!(f, "{open}{name}{}", ">".repeat(packets + causal))?;
            }
            _ => f.write_str("an unknown type")?,
        }
        write!(f, " (kind {kind:#06x})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EnvelopeError;

    #[test]
    fn no_two_types_have_one_kind() {
        for (i, (kind, name)) in KINDS.iter().enumerate() {
            assert!((1..0x100).contains(kind), "{name}");
            assert!(![0x06, 0x07].contains(kind), "{name} has a reserved kind");
            let others = &KINDS[i + 1..];
            assert!(others.iter().all(|other| other.0 != *kind), "{name}");
        }
        assert_eq!(Packet::<Causal<DotSet>>::KIND, 0x1140);
    }

    #[test]
    fn wrong_kind_error_names_both_types() {
        let text = |found| {
            let expected = GCounter::KIND;
            EnvelopeError::WrongKind { expected, found }.to_string()
        };
        assert_eq!(
            text(<Causal<DotMap<u8, DotSet>>>::KIND),
            "the envelope contains a different type: found Causal<DotMap> (kind 0x0142), \
             expected GCounter (kind 0x0022)"
        );
        for (kind, name) in [
            (<Packet<Causal<DotSet>>>::KIND, "Packet<Causal<DotSet>>"),
            (OPTION, "Option"),
            (0x8001, "an application-defined type"),
            (0x00ff, "an unknown type"),
        ] {
            assert!(text(kind).contains(&format!("found {name} (")), "{name}");
        }
    }
}
