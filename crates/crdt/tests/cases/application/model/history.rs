//! Runs one history on three devices, each with a document and its model.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crdt::document::SavePoint;
use crdt::sequence::Unit;
use crdt::undo::History;
use crdt::view::{Observer, View as _};
use crdt::{Document, Edit, ObjectId};
use serde_json::{Value, json};

use super::generate::Generator;
use super::operation::{Name, Op, Type, type_of};
use super::product::{self, BOARD, Board};
use super::rules::{self, Place, Steps, Writer};
use super::situations::Situation;

type Checked<T = ()> = Result<T, Box<dyn std::error::Error>>;

const ROOT: Type = Type::Struct(BOARD);
const NAMES: [Name; 3] = ["A", "B", "C"];

/// Two devices must agree after this many messages in each direction.
const MAX_SYNC_ROUNDS: usize = 40;

/// Saved bytes, and the model at the time of saving.
#[derive(Clone)]
struct File {
    bytes: Vec<u8>,
    model: Place,
}

struct Device {
    name: Name,
    document: Document<Board>,
    model: Place,
    writer: Writer,
    history: History<Board>,
    steps: Steps,
    observer: Observer<Board>,
    /// The view that only patches update.
    patched: Value,
    file: File,
    saved: SavePoint,
    /// The bytes that this handle last merged from each device, or else opened.
    merged: [Vec<u8>; 3],
}

impl Device {
    fn open(name: Name, file: File, generator: &mut Generator) -> Checked<Self> {
        let id = generator.random();
        let mut document = Document::<Board>::open_with_random(&file.bytes, id)?;
        let unit = generator.one_of(&[Unit::Char, Unit::Utf8, Unit::Utf16]);
        Ok(Self {
            name,
            saved: document.resume_saving(&file.bytes)?,
            history: History::new(&document)?,
            steps: Steps::default(),
            observer: Observer::new(&document, unit),
            patched: document.to_json()?,
            document,
            model: file.model.clone(),
            writer: Writer::new(id),
            merged: NAMES.map(|_| file.bytes.clone()),
            file,
        })
    }

    fn autosave(&mut self) -> Checked {
        let bytes = &mut self.file.bytes;
        if let Some(chunk) = self
            .document
            .changes_since(self.saved, bytes.len() as u64)?
        {
            if chunk.is_whole {
                bytes.clear();
            }
            bytes.extend(chunk.bytes);
            self.saved = chunk.saved;
        }
        self.file.model = self.model.clone();
        Ok(())
    }

    /// Delivers the next message to `peer` `copies` times. Returns `false` if there is none.
    fn send(&mut self, peer: &mut Self, copies: usize) -> Checked<bool> {
        let Some(message) = self.document.sync_message(peer.name)? else {
            return Ok(false);
        };
        for _ in 0..copies {
            peer.document.receive(self.name, &message)?;
        }
        Ok(true)
    }

    fn check(&mut self) -> Checked {
        let expected = rules::read(ROOT, &self.model);
        self.compare("view", &self.document.to_json()?, &expected)?;
        for patch in self.observer.patches(&self.document)? {
            patch.apply(&mut self.patched)?;
        }
        self.compare("patched view", &self.patched, &expected)?;
        let conflicts = self.document.json.conflicts().into_iter();
        let conflicts = Vec::from_iter(conflicts.map(|it| (it.pointer, it.values)));
        let expected = rules::json::conflicts(self.model.child("json"));
        self.compare("conflicts", &json!(conflicts), &json!(expected))
    }

    fn compare(&self, what: &str, actual: &Value, expected: &Value) -> Checked {
        if actual == expected {
            return Ok(());
        }
        Err(format!(
            "{what} of {}:\n  product {actual}\n  model   {expected}",
            self.name
        )
        .into())
    }
}

struct Run<'a> {
    devices: Vec<Device>,
    generator: Generator,
    /// The field that most edits go to.
    focus: Name,
    log: &'a mut Vec<String>,
}

impl<'a> Run<'a> {
    fn new(seed: u64, log: &'a mut Vec<String>) -> Checked<Self> {
        let mut generator = Generator::default();
        generator.start(seed, u64::MAX);
        let any = generator.one_of(BOARD).0;
        let focus = generator.one_of(&["json", any, any]);
        let is_compatible = generator.below(4) == 0;
        generator.has_counts = is_compatible || seed % 64 == 7;
        log.push(format!("the first file is compatible: {is_compatible}"));
        let id = generator.random();
        let mut first = Document::<Board>::new_with_random(ObjectId(1), id);
        let mut model = Place::default();
        let mut writer = Writer::new(id);
        for op in generator.content(type_of(BOARD, focus)) {
            let op = Op::In(focus, op.into());
            log.push(format!("all start with {op:?}"));
            assert!(rules::apply(ROOT, &mut model, &mut writer, &op).is_ok());
            first.change(|edit| product::board(edit, &op));
        }
        let file = File {
            bytes: if is_compatible {
                crate::compatible::save(&first)
            } else {
                first.save()?
            },
            model,
        };
        let devices = NAMES
            .iter()
            .map(|name| Device::open(name, file.clone(), &mut generator));
        let devices = devices.collect::<Checked<_>>()?;
        Ok(Self {
            devices,
            generator,
            focus,
            log,
        })
    }

    fn step(&mut self) -> Checked {
        let at = self.generator.below(3);
        let other = (at + 1 + self.generator.below(2)) % 3;
        let is_saved = self.generator.below(3) == 0;
        match self.generator.below(32) {
            0..4 => self.sync(at, other)?,
            4..7 => self.merge_state(at, other)?,
            7..11 => self.merge_file(at, other)?,
            11 => self.restart(at)?,
            12..18 if self.devices[at].steps.can_redo() => self.revert(at, true),
            16..25 if self.devices[at].steps.can_undo() => self.revert(at, false),
            _ => self.edit(at),
        }
        if is_saved {
            self.log.push(format!("{} saves its file", NAMES[at]));
            self.devices[at].autosave()?;
        }
        self.devices[at].check()
    }

    /// Makes one change of up to three edits.
    fn edit(&mut self, at: usize) {
        let device = &mut self.devices[at];
        let generator = &mut self.generator;
        let mut ops = Vec::new();
        let old = device.model.clone();
        let mut is_recorded = generator.below(10) > 0 && !generator.has_counts;
        let amends = generator.below(4) == 0;
        for _ in 0..generator.one_of(&[1, 1, 2, 3]) {
            let field = match generator.below(20) {
                0 => generator.one_of(BOARD).0,
                _ => self.focus,
            };
            let op = generator.edit(type_of(BOARD, field), device.model.child(field));
            let op = Op::In(field, op.into());
            let mut model = device.model.clone();
            let outcome = rules::apply(ROOT, &mut model, &mut device.writer, &op);
            Situation::UnspecifiedEditSkipped.occurs_if(outcome.is_err());
            if outcome.is_ok() {
                device.model = model;
                is_recorded &= Steps::can_record(type_of(BOARD, field));
                ops.push(op);
            }
        }
        // Edits that cancel each other make a step in some types, and none in others.
        is_recorded &= ops.len() < 2 || rules::read(ROOT, &device.model) != device.patched;
        let change =
            |edit: &mut Edit<'_, Board>| ops.iter().for_each(|op| product::board(edit, op));
        let mut log = |verb| self.log.push(format!("{} {verb} {ops:?}", device.name));
        if !is_recorded {
            log("changes");
            return device.document.change(change);
        }
        let history = &mut device.history;
        device.steps.record(&old, &device.model, amends);
        if amends {
            log("amends its step with");
            history.amend(&mut device.document, change);
        } else {
            log("makes the step");
            history.change(&mut device.document, change);
        }
    }

    fn revert(&mut self, at: usize, is_redo: bool) {
        let Device {
            name,
            document,
            history,
            steps,
            model,
            writer,
            ..
        } = &mut self.devices[at];
        let verb = if is_redo { "redoes" } else { "undoes" };
        self.log.push(format!("{name} {verb}"));
        steps.revert(is_redo, ROOT, model, writer);
        let revert = if is_redo {
            History::redo
        } else {
            History::undo
        };
        assert!(revert(history, document), "the history has no step");
    }

    /// Exchanges messages until both devices are settled. Early ones can be lost or duplicated.
    fn sync(&mut self, at: usize, other: usize) -> Checked {
        let [a, b] = self.devices.get_disjoint_mut([at, other])?;
        self.log.push(format!("{} syncs with {}", a.name, b.name));
        a.model.merge(&b.model);
        b.model.merge(&a.model);
        for round in 0..MAX_SYNC_ROUNDS {
            let copies: &[usize] = if round < 2 { &[0, 1, 1, 1, 2] } else { &[1] };
            let has_sent = a.send(b, self.generator.one_of(copies))?;
            let has_replied = b.send(a, self.generator.one_of(copies))?;
            if !has_sent && !has_replied {
                return b.check();
            }
        }
        Err(format!("the sync has not ended after {MAX_SYNC_ROUNDS} rounds").into())
    }

    fn merge_state(&mut self, at: usize, other: usize) -> Checked {
        let [to, from] = self.devices.get_disjoint_mut([at, other])?;
        self.log.push(format!("{} merges {}", to.name, from.name));
        to.document.merge(&from.document.save()?)?;
        to.model.merge(&from.model);
        Ok(())
    }

    /// Merges the part of another device's file that this handle has not merged yet.
    fn merge_file(&mut self, at: usize, other: usize) -> Checked {
        let [to, from] = self.devices.get_disjoint_mut([at, other])?;
        self.log
            .push(format!("{} merges the file of {}", to.name, from.name));
        let File { bytes, model } = &from.file;
        let unread = bytes.strip_prefix(&to.merged[other][..]);
        let unread = unread.filter(|it| !it.is_empty()).unwrap_or(bytes);
        Situation::MergeOfLaterChunksOnly.occurs_if(unread.len() < bytes.len());
        to.document.merge(unread)?;
        to.merged[other].clone_from(bytes);
        to.model.merge(model);
        Ok(())
    }

    fn restart(&mut self, at: usize) -> Checked {
        let device = &mut self.devices[at];
        self.log.push(format!("{} reopens its file", device.name));
        Situation::RestartLosesChanges.occurs_if(device.file.model != device.model);
        *device = Device::open(device.name, device.file.clone(), &mut self.generator)?;
        Ok(())
    }

    /// Brings every change to one device.
    fn finish(&mut self) -> Checked {
        for other in [1, 2] {
            self.merge_state(0, other)?;
            self.devices[0].check()?;
        }
        Ok(())
    }
}

/// Runs the given steps of the history `seed`. An error lists the steps and the failure.
pub(super) fn run(seed: u64, steps: &[u64]) -> Result<(), String> {
    let mut log = Vec::new();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let mut run = Run::new(seed, &mut log)?;
        for step in steps {
            run.generator.start(seed, *step);
            run.step()?;
        }
        run.finish()
    }));
    let outcome = outcome.unwrap_or_else(|_| Err("a panic, which is printed above".into()));
    outcome.map_err(|error| format!("{}\n{error}", log.join("\n")))
}
