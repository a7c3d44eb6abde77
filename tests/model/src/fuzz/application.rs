//! Text, lists, JSON and derived structs: generated histories, and damaged copies of their bytes.

use arbitrary::{Arbitrary as _, Unstructured};
use crdt::causal::CausalContext;
use crdt::document::DocumentError;
use crdt::document::cluster::internal::Syncable as _;
use crdt::encoding::Shape as _;
use crdt::laws::{
    Choices, Generate, Generated, Script, check_delta, check_lattice, check_script, reached_states,
};
use crdt::{
    AddWinsSet, Causal, CausalReplica, Crdt, Document, Float, Lattice as _, ObjectId, OrJson,
    OrList, OrMap, RecordJson, Register, ReplicaId, Text, TotalWinsCounter,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decoding::take;
use super::{round_trip, text_round_trip};

/// The longest script, which keeps one input fast.
const MAX_STEPS: usize = 32;

#[derive(Crdt)]
struct Card {
    weight: Register<Float>,
    tags: AddWinsSet<u8>,
    votes: TotalWinsCounter,
    notes: OrMap<bool, Text>,
}

/// Replacements of single bytes, as `(position, new value)`.
type Damage = Vec<(u16, u8)>;

/// Checks the laws on a generated history. Then damages the bytes of its states, and checks that
/// whatever still decodes is safe to read, join and edit.
///
/// The first byte chooses the type. The damage and the script follow.
///
/// # Panics
/// If a law does not hold, or if the library panics.
pub fn application(bytes: &[u8]) {
    let mut input = Unstructured::new(bytes);
    let Ok((kind, damage, mut script)) = <(u8, Damage, Script)>::arbitrary(&mut input) else {
        return;
    };
    script.steps.truncate(MAX_STEPS);
    match kind % 5 {
        3 if kind >= 128 => check(&script, &damage, RecordJson::to_string),
        0 => check(&script, &damage, Text::to_string),
        1 => check(&script, &damage, OrList::<Register<u8>>::to_string),
        2 => check(&script, &damage, read_cards),
        3 => check(&script, &damage, |json: &OrJson| {
            json.to_value().to_string()
        }),
        _ => check_document(script.steps.len(), &damage),
    }
}

fn read_cards(cards: &OrList<Card>) -> String {
    let notes = cards.iter().map(|card| card.notes.to_string());
    format!("{:?}", cards.ids().zip(notes).collect::<Vec<_>>())
}

fn check<T>(script: &Script, damage: &Damage, read: fn(&T) -> String)
where
    T: Generate + Serialize + DeserializeOwned,
{
    if damage.is_empty() {
        return check_script::<Generated<T>>(script).unwrap_or_else(|law| panic!("{law}"));
    }
    let states = reached_states::<Generated<T>>(script).unwrap_or_else(|law| panic!("{law}"));
    states
        .iter()
        .for_each(|state| check_reading(state.store(), read));
    let last = &states[states.len() - 1];
    let middle = &states[states.len() / 2];
    for state in [last, middle] {
        let bytes = postcard::to_stdvec(state).expect("states encode");
        let Some((damaged, _)) = take::<Causal<T>>(&damaged(bytes, damage)) else {
            continue;
        };
        text_round_trip(&damaged);
        if [last, middle]
            .iter()
            .all(|other| damaged.conflict(other).is_none())
        {
            check_lattice(&damaged, last, middle).unwrap_or_else(|law| panic!("{law}"));
        }
        edit(damaged.clone().joined(last), read);
        edit(last.clone().joined(&damaged), read);
        edit(damaged, read);
    }
}

/// Checks that the incrementally updated indices of `store` give the same result as new ones.
fn check_reading<T: Crdt>(store: &T, read: fn(&T) -> String) {
    let rebuilt = store.unknown_to(&CausalContext::default());
    assert_eq!(read(store), read(&rebuilt), "{store:?}");
}

/// Checks that edits of `state` equal their deltas, and that the result survives encoding.
fn edit<T: Generate + Serialize + DeserializeOwned>(state: Causal<T>, read: fn(&T) -> String) {
    let Ok(mut replica) = CausalReplica::resume(
        ObjectId(1),
        ReplicaId(u64::MAX),
        state,
        crdt::causal::Frontier::default(),
    ) else {
        return;
    };
    let mut choices = Choices::new(replica.state().context().event_count());
    for _ in 0..3 {
        let before = replica.state().clone();
        let delta = replica.change(|edit| T::generate(edit, &mut choices));
        check_delta(&before, replica.state(), &delta).unwrap_or_else(|law| panic!("{law}"));
    }
    check_reading(replica.state().store(), read);
    round_trip(replica.state());
}

/// Damages each message and file behind a valid checksum. Refused bytes must change nothing, and
/// accepted bytes must leave a document that can be saved and opened.
fn check_document(rounds: usize, damage: &Damage) {
    let [mut a, mut b] =
        [1, 2].map(|id| Document::<OrList<Card>>::new_with_random(ObjectId(1), id));
    let mut choices = Choices::new(rounds as u64);
    for round in 0..rounds.min(8) {
        a.change(|cards| OrList::generate(cards, &mut choices));
        let file = a.save().expect("a small document can be saved");
        let open = |file: &[u8]| Document::<OrList<Card>>::open_with_random(file, u64::MAX);
        assert_eq!(*open(&file).expect("a saved document opens"), *a);
        let _refused_or_opened = open(&resealed(file, damage));
        let _refused_or_opened = open(&damaged_compatible_file(&a, damage));

        // On a new link, the third message is a frame with a digest and the changes.
        a.forget_peer("peer");
        b.forget_peer("peer");
        let _refused_or_received = b.receive_all("peer", next_message(&mut a));
        let _refused_or_received = a.receive_all("peer", next_message(&mut b));
        let before = b.clone();
        if let Some(message) = next_message(&mut a) {
            // The first rounds give both documents contents.
            let message = if round < 3 || !message.starts_with(b"CRDT") {
                message
            } else {
                resealed(message, damage)
            };
            if b.receive("peer", &message).is_err() {
                assert_eq!(*b, before, "a refused message changed the document");
            }
        }
        std::mem::swap(&mut a, &mut b);
    }
}

fn next_message(document: &mut Document<OrList<Card>>) -> Option<Vec<u8>> {
    match document.sync_message("peer") {
        Err(DocumentError::RefusedByPeer { .. }) => None,
        message => message.expect("a small message encodes"),
    }
}

fn damaged(mut bytes: Vec<u8>, damage: &Damage) -> Vec<u8> {
    for &(position, value) in damage {
        let position = usize::from(position) % bytes.len();
        bytes[position] = value;
    }
    bytes
}

/// Damages the payload of a frame, and replaces its checksum.
fn resealed(mut frame: Vec<u8>, damage: &Damage) -> Vec<u8> {
    const HEADER: usize = 18;
    frame.truncate(frame.len() - 4);
    let payload = damaged(frame.split_off(HEADER), damage);
    frame.extend(&payload);
    frame.extend(crc32fast::hash(&payload).to_le_bytes());
    frame
}

/// Returns a file in the compatible format, with a damaged payload and a valid checksum.
fn damaged_compatible_file(document: &Document<OrList<Card>>, damage: &Damage) -> Vec<u8> {
    let digest = document.summary().expect("a document has a digest");
    let contents = (document.id(), &**document, digest.context());
    let payload = postcard::to_stdvec(&contents).expect("states encode");
    let shape = Causal::<OrList<Card>>::SHAPE.to_le_bytes();
    let body = [&[0x60, 0][..], &shape, &damaged(payload, damage)].concat();
    let checksum = crc32fast::hash(&body).to_le_bytes();
    [&b"CRDT\x03"[..], &body, &checksum].concat()
}
