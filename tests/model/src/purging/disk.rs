//! A member's snapshot and log, kept as the guide says.

use super::Replica;

#[derive(Clone)]
pub(super) struct Disk {
    snapshot: Vec<u8>,
    log: Vec<Vec<u8>>,
}

impl Disk {
    pub(super) fn new(replica: &Replica) -> Self {
        Self {
            snapshot: postcard::to_stdvec(replica).expect("a replica encodes"),
            log: Vec::new(),
        }
    }

    pub(super) fn append(&mut self, replica: &mut Replica) {
        if let Some(changes) = replica.take_changes() {
            let record = postcard::to_stdvec(&changes).expect("a record encodes");
            self.log.push(record);
        }
    }

    /// Appends the changes of `replica`, but crashes after about `bytes` of them.
    pub(super) fn append_torn(&mut self, replica: &mut Replica, bytes: usize) {
        let whole = self.log.len();
        self.append(replica);
        if let Some(record) = self.log.get_mut(whole) {
            record.truncate(bytes % record.len());
        }
    }

    /// Replaces the snapshot. A crash can keep the program from emptying the log afterwards.
    pub(super) fn save(&mut self, replica: &Replica, empties_log: bool) {
        self.snapshot = Self::new(replica).snapshot;
        if empties_log {
            self.log.clear();
        }
    }

    pub(super) fn load(&mut self) -> Replica {
        let mut replica: Replica = postcard::from_bytes(&self.snapshot).expect("a whole snapshot");
        for index in 0..self.log.len() {
            let Ok(changes) = postcard::from_bytes(&self.log[index]) else {
                assert_eq!(index + 1, self.log.len(), "only the last record is torn");
                self.log.pop();
                break;
            };
            replica.replay(&changes).expect("the record follows");
        }
        replica
    }
}
