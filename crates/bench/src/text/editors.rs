//! The five text libraries behind one interface.
//!
//! | Library | Applies deltas with | Saves with |
//! |---|---|---|
//! | `crdt` | `receive_all`, without replies | `save` |
//! | diamond-types | `decode_and_add` for each, then one `merge` | `oplog.encode`, without LZ4 |
//! | loro | `import_batch` | `export` of all updates |
//! | yrs | `apply_update`, in one transaction | `encode_state_as_update_v2` |
//! | automerge | `apply_changes_batch` | `save_nocompress` |
//!
//! loro exports all updates, because its shallow snapshots cannot merge with older replicas.

use automerge::transaction::Transactable;
use automerge::{ActorId, AutoCommit, Change, ObjId, ObjType, ReadDoc, TextEncoding};
use crdt::{Document, ObjectId};
use diamond_types::list::ListCRDT;
use diamond_types::list::encoding::{ENCODE_FULL, ENCODE_PATCH, EncodeOptions};
use loro::{ExportMode, LoroDoc, LoroText};
use yrs::updates::decoder::Decode;
use yrs::{GetString, ReadTxn, StateVector, Text, Transact, TransactionMut, Update};

use crate::Fallible;
use crate::row::Side;
use crate::trace::Patch;

/// One replica of a text.
pub trait Editor {
    /// Prepares the empty replica of `agent` to exchange edits with the other agent.
    fn connect(&mut self, _agent: usize) -> Fallible<()> {
        Ok(())
    }

    /// Applies a patch as one change.
    fn edit(&mut self, patch: &Patch) -> Fallible<()>;

    /// Applies a patch as one change, and returns the bytes that carry it to another replica.
    fn edit_and_encode(&mut self, patch: &Patch) -> Fallible<Vec<u8>>;

    /// Decodes and applies deltas that are in causal order, as one batch if the library can.
    fn receive(&mut self, deltas: &[Vec<u8>]) -> Fallible<()>;

    fn text(&self) -> String;

    /// Encodes, without compression, all that is needed to merge with any other replica.
    fn save(&mut self) -> Fallible<Vec<u8>>;

    /// Encodes the document in a format that loads faster than [`Self::save`], if there is one.
    fn snapshot(&self) -> Fallible<Option<Vec<u8>>> {
        Ok(None)
    }

    /// Frees the caches that the library allows its user to free.
    fn compact(&mut self) {}
}

pub struct Library {
    pub name: &'static str,
    /// What the library keeps and how it is driven, for the output.
    pub method: &'static str,
    /// Creates the empty replica of an agent.
    pub new: fn(usize) -> Box<dyn Editor>,
    pub load: fn(&[u8]) -> Fallible<Box<dyn Editor>>,
}

impl Library {
    pub fn side(&self) -> Side {
        match self.name {
            "crdt" => Side::Ours,
            name => Side::Peer(name, ""),
        }
    }
}

/// Ours is the first.
pub static LIBRARIES: [Library; 5] = [
    Library {
        name: "crdt",
        method: "a compact `Document`; keeps no history; `replay` builds no delta; receives sync \
                 messages as one batch, and does not reply to them",
        new: |agent| Box::new(document(agent)),
        load: |bytes| Ok(Box::new(Ours::open_with_random(bytes, RANDOM[2])?)),
    },
    Library {
        name: "diamond-types",
        method: "keeps the history; `replay` builds no delta; merges once per batch",
        new: |agent| Diamond::boxed(ListCRDT::new(), agent),
        load: |bytes| Ok(Diamond::boxed(ListCRDT::load_from(bytes)?, 99)),
    },
    Library {
        name: "loro",
        method: "keeps the history; `replay` commits each edit and builds no delta; imports \
                 batches; loads a snapshot lazily",
        new: |agent| {
            let document = LoroDoc::new();
            let peer = agent as u64 + 1;
            document.set_peer_id(peer).expect("the peer ID is valid");
            Loro::boxed(document)
        },
        load: |bytes| Ok(Loro::boxed(LoroDoc::from_snapshot(bytes)?)),
    },
    Library {
        name: "yrs",
        method: "keeps no deleted text; `replay` commits each edit and builds no delta; applies a \
                 batch in one transaction",
        new: |agent| Box::new(Yrs::new(agent)),
        load: |bytes| {
            let replica = Yrs::new(99);
            let update = Update::decode_v2(bytes)?;
            replica.document.transact_mut().apply_update(update)?;
            Ok(Box::new(replica))
        },
    },
    Library {
        name: "automerge",
        method: "keeps the history and hashes each change; `replay` commits each edit; applies \
                 batches",
        new: |agent| Box::new(Automerge::new(agent)),
        load: |bytes| {
            let options = automerge::LoadOptions::new().text_encoding(CHARACTERS);
            let document = AutoCommit::load_with_options(bytes, options)?;
            let (_, text) = document.get(automerge::ROOT, NAME)?.ok_or("no text")?;
            Ok(Box::new(Automerge { document, text }))
        },
    },
];

const OBJECT: ObjectId = ObjectId(0xd1b5_4a32_d192_ed03);

/// The IDs of the two agents and of a reader. They are as long as random ones, but fixed, so that
/// a new replica accepts the messages of an earlier repetition.
const RANDOM: [u64; 3] = [
    0x9e37_79b9_7f4a_7c15,
    0xbf58_476d_1ce4_e5b9,
    0x94d0_49bb_1331_11eb,
];

const PEER: &str = "peer";

/// The name of the text within a peer's document.
const NAME: &str = "text";

type Ours = Document<crdt::Text>;

fn document(agent: usize) -> Ours {
    Ours::new_with_random(OBJECT, RANDOM[agent])
}

impl Editor for Ours {
    /// Shakes hands with a twin of the other agent's replica, which does the same on its side.
    fn connect(&mut self, agent: usize) -> Fallible<()> {
        let mut pair = [document(0), document(1)];
        for from in [0, 1].repeat(4) {
            if let Some(message) = pair[from].sync_message(PEER)? {
                pair[1 - from].receive(PEER, &message)?;
            }
        }
        std::mem::swap(self, &mut pair[agent]);
        Ok(())
    }

    fn edit(&mut self, patch: &Patch) -> Fallible<()> {
        Ok(self.change(|text| text.splice(patch.range.clone(), &patch.text))?)
    }

    fn edit_and_encode(&mut self, patch: &Patch) -> Fallible<Vec<u8>> {
        self.edit(patch)?;
        Ok(self.sync_message(PEER)?.ok_or("an edit gave no message")?)
    }

    fn receive(&mut self, deltas: &[Vec<u8>]) -> Fallible<()> {
        Ok(self.receive_all(PEER, deltas)?)
    }

    fn text(&self) -> String {
        crdt::Text::to_string(self)
    }

    fn save(&mut self) -> Fallible<Vec<u8>> {
        Ok(Document::save(self)?)
    }

    fn compact(&mut self) {
        self.forget_peer(PEER);
    }
}

struct Diamond {
    document: ListCRDT,
    agent: diamond_types::AgentId,
}

impl Diamond {
    fn boxed(mut document: ListCRDT, agent: usize) -> Box<dyn Editor> {
        let agent = document.get_or_create_agent_id(&agent.to_string());
        Box::new(Self { document, agent })
    }
}

const fn uncompressed(options: EncodeOptions<'static>) -> EncodeOptions<'static> {
    EncodeOptions {
        compress_content: false,
        ..options
    }
}

impl Editor for Diamond {
    fn edit(&mut self, Patch { range, text }: &Patch) -> Fallible<()> {
        let Self { document, agent } = self;
        if !range.is_empty() {
            document.delete_without_content(*agent, range.clone());
        }
        if !text.is_empty() {
            document.insert(*agent, range.start, text);
        }
        Ok(())
    }

    fn edit_and_encode(&mut self, patch: &Patch) -> Fallible<Vec<u8>> {
        let before = self.document.oplog.local_version();
        self.edit(patch)?;
        let log = &self.document.oplog;
        Ok(log.encode_from(uncompressed(ENCODE_PATCH), &before))
    }

    fn receive(&mut self, deltas: &[Vec<u8>]) -> Fallible<()> {
        let ListCRDT { branch, oplog } = &mut self.document;
        for bytes in deltas {
            oplog.decode_and_add(bytes)?;
        }
        branch.merge(oplog, oplog.local_version_ref());
        Ok(())
    }

    fn text(&self) -> String {
        self.document.branch.content().to_string()
    }

    fn save(&mut self) -> Fallible<Vec<u8>> {
        Ok(self.document.oplog.encode(uncompressed(ENCODE_FULL)))
    }
}

struct Loro {
    document: LoroDoc,
    text: LoroText,
}

impl Loro {
    fn boxed(document: LoroDoc) -> Box<dyn Editor> {
        let text = document.get_text(NAME);
        Box::new(Self { document, text })
    }
}

impl Editor for Loro {
    fn edit(&mut self, Patch { range, text }: &Patch) -> Fallible<()> {
        if !range.is_empty() {
            self.text.delete(range.start, range.len())?;
        }
        if !text.is_empty() {
            self.text.insert(range.start, text)?;
        }
        self.document.commit();
        Ok(())
    }

    fn edit_and_encode(&mut self, patch: &Patch) -> Fallible<Vec<u8>> {
        let before = self.document.oplog_vv();
        self.edit(patch)?;
        Ok(self.document.export(ExportMode::updates(&before))?)
    }

    fn receive(&mut self, deltas: &[Vec<u8>]) -> Fallible<()> {
        self.document.import_batch(deltas)?;
        Ok(())
    }

    fn text(&self) -> String {
        self.text.to_string()
    }

    fn save(&mut self) -> Fallible<Vec<u8>> {
        Ok(self.document.export(ExportMode::all_updates())?)
    }

    fn snapshot(&self) -> Fallible<Option<Vec<u8>>> {
        Ok(Some(self.document.export(ExportMode::Snapshot)?))
    }

    fn compact(&mut self) {
        self.document.free_history_cache();
        self.document.free_diff_calculator();
        self.document.compact_change_store();
    }
}

struct Yrs {
    document: yrs::Doc,
    text: yrs::TextRef,
}

impl Yrs {
    fn new(agent: usize) -> Self {
        let mut options = yrs::Options::with_client_id(yrs::ClientID::new(agent as u64 + 1));
        options.offset_kind = yrs::OffsetKind::Utf16;
        let document = yrs::Doc::with_options(options);
        let text = document.get_or_insert_text(NAME);
        Self { document, text }
    }

    fn splice(&self, Patch { range, text }: &Patch) -> TransactionMut<'_> {
        let mut transaction = self.document.transact_mut();
        let start = range.start as u32;
        let deleted = range.len() as u32;
        if deleted > 0 {
            self.text.remove_range(&mut transaction, start, deleted);
        }
        if !text.is_empty() {
            self.text.insert(&mut transaction, start, text);
        }
        transaction
    }
}

impl Editor for Yrs {
    fn edit(&mut self, patch: &Patch) -> Fallible<()> {
        drop(self.splice(patch));
        Ok(())
    }

    fn edit_and_encode(&mut self, patch: &Patch) -> Fallible<Vec<u8>> {
        Ok(self.splice(patch).encode_update_v1())
    }

    fn receive(&mut self, deltas: &[Vec<u8>]) -> Fallible<()> {
        let mut transaction = self.document.transact_mut();
        for bytes in deltas {
            transaction.apply_update(Update::decode_v1(bytes)?)?;
        }
        Ok(())
    }

    fn text(&self) -> String {
        self.text.get_string(&self.document.transact())
    }

    fn save(&mut self) -> Fallible<Vec<u8>> {
        let transaction = self.document.transact();
        Ok(transaction.encode_state_as_update_v2(&StateVector::default()))
    }
}

const CHARACTERS: TextEncoding = TextEncoding::UnicodeCodePoint;

struct Automerge {
    document: AutoCommit,
    text: ObjId,
}

impl Automerge {
    /// Every replica starts with the same first change, so all of them edit one text object.
    fn new(agent: usize) -> Self {
        let actor = |number: usize| ActorId::from(&[number as u8][..]);
        let mut document = AutoCommit::new_with_encoding(CHARACTERS).with_actor(actor(0));
        let text = document.put_object(automerge::ROOT, NAME, ObjType::Text);
        let text = text.expect("the root is a map");
        document.commit();
        document.set_actor(actor(agent + 1));
        Self { document, text }
    }
}

impl Editor for Automerge {
    fn edit(&mut self, Patch { range, text }: &Patch) -> Fallible<()> {
        let deleted = range.len() as isize;
        (self.document).splice_text(&self.text, range.start, deleted, text)?;
        self.document.commit();
        Ok(())
    }

    fn edit_and_encode(&mut self, patch: &Patch) -> Fallible<Vec<u8>> {
        self.edit(patch)?;
        let change = self.document.get_last_local_change().ok_or("no change")?;
        Ok(change.raw_bytes().to_vec())
    }

    fn receive(&mut self, deltas: &[Vec<u8>]) -> Fallible<()> {
        let changes = deltas.iter().map(|bytes| Change::try_from(&bytes[..]));
        let changes = changes.collect::<Result<Vec<_>, _>>()?;
        Ok(self.document.apply_changes_batch(changes)?)
    }

    fn text(&self) -> String {
        self.document.text(&self.text).expect("the text exists")
    }

    fn save(&mut self) -> Fallible<Vec<u8>> {
        Ok(self.document.save_nocompress())
    }
}
