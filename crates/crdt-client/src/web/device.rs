//! The sync protocol for JavaScript, which carries out the device's actions.

use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{
    self, Action, Handle, Job, Outcome, SavedCopy, Syncable, Synced,
};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::rc::Rc;
use wasm_bindgen::prelude::{JsValue, wasm_bindgen};

use super::{Failure, INTERFACE, marks};

/// The client's state machine for the sync protocol. It wraps [`internal::Device`] for JavaScript.
#[wasm_bindgen(js_name = CrdtDevice)]
pub struct Device(internal::Device<Link>);

/// The sync state of one document. It wraps [`Synced`] for JavaScript.
#[wasm_bindgen(js_name = CrdtLink)]
#[derive(Clone)]
pub struct Link(pub(super) Rc<RefCell<Synced<dyn Syncable>>>);

#[wasm_bindgen(js_class = CrdtDevice)]
impl Device {
    #[wasm_bindgen(constructor)]
    pub fn new(interface: u32, random: u64, has_storage: bool) -> Result<Self, Failure> {
        match interface {
            INTERFACE => Ok(Self(internal::Device::new(random, has_storage))),
            _ => Err("the module needs the same version of crdt-client as the npm package".into()),
        }
    }

    /// Returns the WebSocket subprotocols as a JSON array.
    pub fn protocols(&self) -> String {
        json!([internal::PROTOCOL]).to_string()
    }

    pub fn check_name(&self, name: &str) -> Result<(), Failure> {
        Ok(internal::check_name(name)?)
    }

    pub fn insert(&mut self, name: &str, link: &Link) {
        self.0.insert(name, link.clone());
    }

    /// Returns the marks of a document, unless the device has dropped it.
    pub fn marks(&self, name: &str) -> Option<u8> {
        self.0.get(name).map(Link::marks)
    }

    pub fn acquire(&mut self, name: &str) -> bool {
        self.0.acquire(name).is_some()
    }

    pub fn release(&mut self, name: &str) {
        self.0.release(name);
    }

    pub fn touch(&mut self, name: &str) {
        self.0.touch(name.into());
    }

    /// Returns the names as a JSON array.
    pub fn take_changed(&mut self) -> String {
        let names = self.0.take_changed();
        Value::from_iter(names.iter().map(|name| &**name)).to_string()
    }

    pub fn close(&mut self, now_ms: f64) {
        self.0.close(now_ms as u64);
    }

    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    pub fn lose_storage(&mut self) {
        self.0.lose_storage();
    }

    pub fn handle_storage_change(&mut self, name: &str, now_ms: f64) {
        self.0.handle_storage_change(name, now_ms as u64);
    }

    pub fn handle_done(&mut self, is_ok: bool, now_ms: f64) {
        let outcome = if is_ok {
            Outcome::Done
        } else {
            Outcome::Failed
        };
        self.0.handle_outcome(outcome, now_ms as u64);
    }

    pub fn handle_listed(&mut self, unconfirmed: Vec<String>, replicas: Vec<u8>, now_ms: f64) {
        let outcome = Outcome::Listed {
            unconfirmed: unconfirmed.into_iter().map(Into::into).collect(),
            replicas,
        };
        self.0.handle_outcome(outcome, now_ms as u64);
    }

    /// Ends a job that has read a closed document. Opening the document reports unreadable chunks.
    pub fn handle_read(&mut self, name: &str, chunks: Vec<u8>, marks: u8, now_ms: f64) {
        let copy = SavedCopy::new(chunks).ok();
        let synced = copy.and_then(|it| Synced::new(name, it, Some(marks::decode(marks))).ok());
        let link = synced.map(|it| Link(Rc::new(RefCell::new(it))));
        let outcome = link.map_or(Outcome::Done, Outcome::Read);
        self.0.handle_outcome(outcome, now_ms as u64);
    }

    pub fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    pub fn reconnect(&mut self) {
        self.0.reconnect();
    }

    pub fn handle_frame(&mut self, frame: &[u8], now_ms: f64) {
        self.0.handle_frame(frame, now_ms as u64);
    }

    pub fn handle_token(&mut self, token: &str) {
        self.0.handle_token(token);
    }

    pub fn handle_failure(&mut self, reason: &str, now_ms: f64) {
        self.0.handle_failure(reason, now_ms as u64);
    }

    pub fn poll(&mut self, now_ms: f64) -> JsValue {
        match self.0.poll(now_ms as u64) {
            Some(Action::Connect(node)) => node.into(),
            Some(Action::Disconnect) => "disconnect".into(),
            Some(Action::FetchToken) => "fetchToken".into(),
            Some(Action::Send(frame)) => frame.to_vec().into(),
            Some(Action::Run(job)) => describe(job).to_string().into(),
            None => JsValue::UNDEFINED,
        }
    }

    pub fn deadline(&self) -> Option<f64> {
        self.0.deadline().map(|ms| ms as f64)
    }
}

#[wasm_bindgen(js_class = CrdtLink)]
impl Link {
    pub fn revision(&self) -> f64 {
        self.0.borrow().revision() as f64
    }

    /// Returns a text that changes whenever the contents do. It has no order, because the device
    /// can replace the document's handle.
    pub fn version(&self) -> String {
        let (handle, version) = self.0.borrow().document.version();
        format!("{}.{version}", handle.0)
    }

    pub fn edit_count(&self) -> f64 {
        self.0.borrow().edit_count() as f64
    }

    pub fn marks(&self) -> u8 {
        marks::encode(self.0.borrow().marks())
    }

    pub fn refresh(&self) -> f64 {
        self.0.borrow_mut().refresh() as f64
    }

    /// Returns the outcome of the `refresh` that has returned `ticket`, like `synced`.
    pub fn refreshed(&self, ticket: f64) -> Option<bool> {
        Some(self.0.borrow().refreshed(ticket as u64)?.is_ok())
    }

    /// Returns whether a write quorum has stored the local edits up to `count`, which is a result
    /// of `edit_count`.
    ///
    /// Returns `None` while the outcome is pending. `Some(false)` means that the edits were
    /// refused, and `status` then reports the error.
    pub fn stored(&self, count: f64) -> Option<bool> {
        Some(self.0.borrow().stored(count as u64)?.is_ok())
    }

    /// Returns whether the local copy of the document has caught up with a node of the cluster.
    ///
    /// Returns `None` while the outcome is pending. `Some(false)` means that the sync has failed,
    /// and `status` then reports the error.
    pub fn synced(&self) -> Option<bool> {
        Some(self.0.borrow().synced()?.is_ok())
    }

    pub fn status(&self) -> String {
        let status = self.0.borrow().status();
        let json = json!({
            "loaded": status.is_loaded,
            "online": status.is_online,
            "stored": status.is_stored,
            "readOnly": status.is_read_only,
            "withheld": self.0.borrow().marks().is_withheld,
            "error": status.error.map(|it| json!([code(&it), it.to_string()])),
        });
        json.to_string()
    }

    pub fn others(&self) -> String {
        let synced = self.0.borrow();
        let others = synced.others().iter();
        let pairs = others.map(|(id, it)| json!([id.to_string(), str::from_utf8(it).ok()]));
        Value::from_iter(pairs).to_string()
    }

    pub fn set_presence(&self, json: Option<String>) -> Result<(), Failure> {
        Ok(self.0.borrow_mut().set_presence(json.map(Into::into))?)
    }

    pub fn upload_withheld(&self) {
        self.0.borrow_mut().upload_withheld();
    }
}

impl Handle for Link {
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R {
        access(&mut self.0.borrow_mut())
    }
}

fn describe(job: Job) -> Value {
    match job {
        Job::Save { name, is_whole } => json!({"job": "save", "name": *name, "isWhole": is_whole}),
        Job::List => json!({"job": "list"}),
        Job::Read(name) => json!({"job": "read", "name": *name}),
        Job::Record {
            replicas,
            is_restored,
        } => json!({"job": "record", "replicas": replicas, "isRestored": is_restored}),
    }
}

const fn code(error: &SyncError) -> &'static str {
    match error {
        SyncError::Unavailable { .. } => "unavailable",
        SyncError::Denied => "denied",
        SyncError::ReadOnly | SyncError::Withheld => "readOnly",
        SyncError::Deleted => "deleted",
        SyncError::WrongType => "wrongType",
        SyncError::TooLarge { .. } => "tooLarge",
        SyncError::TooManyDocuments { .. } => "tooManyDocuments",
        SyncError::OverLimit { .. } => "overLimit",
        _ => "incompatible",
    }
}
