//! Reads and validates editing traces in the format of github.com/josephg/editing-traces.

use flate2::read::GzDecoder;
use serde::Deserialize;
use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::path::Path;

use crate::Fallible;

const NAMES: [&str; 5] = [
    "automerge-paper",
    "seph-blog1",
    "rustcode",
    "sveltecomponent",
    "friendsforever",
];

const SOURCE: &str = "https://github.com/josephg/editing-traces";

/// The limit on the decompressed size of a file.
const MAX_BYTES: u64 = 256 << 20;

/// The limit on the agents of a trace. A sync message is addressed to one other replica.
const MAX_AGENTS: usize = 2;

/// A recording of typing, with one edit for each patch of the file.
pub struct Trace {
    pub name: &'static str,
    pub agents: usize,
    pub edits: Vec<Edit>,
    /// For each agent, the edits that it has not received after its last edit.
    pub missing_at_end: Vec<Vec<usize>>,
    /// The recorded final text.
    pub end: String,
}

pub struct Edit {
    pub agent: usize,
    /// The edits that the agent must receive first, as indexes in causal order.
    pub missing: Vec<usize>,
    pub patch: Patch,
}

/// Replaces a range of characters.
pub struct Patch {
    pub range: Range<usize>,
    pub text: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Recording {
    #[serde(default)]
    start_content: String,
    end_content: String,
    num_agents: Option<usize>,
    txns: Vec<Transaction>,
}

#[derive(Deserialize)]
struct Transaction {
    #[serde(default)]
    agent: usize,
    /// Absent in a sequential trace, where the parent is the previous transaction.
    parents: Option<Vec<usize>>,
    patches: Vec<(u32, u32, String)>,
}

/// Reads all five traces, so that a bad file is reported before anything is measured.
pub fn read_all(folder: &Path) -> Fallible<Vec<Trace>> {
    if !folder.is_dir() {
        let folder = folder.display();
        return Err(
            format!("--traces: {folder} is not a folder; the traces are at {SOURCE}").into(),
        );
    }
    let traces = NAMES.into_iter().map(|name| {
        let path = folder.join(format!("{name}.json.gz"));
        read(name, &path).map_err(|error| {
            let path = path.display();
            format!("cannot read the trace {path}: {error}; the traces are at {SOURCE}").into()
        })
    });
    traces.collect()
}

fn read(name: &'static str, path: &Path) -> Fallible<Trace> {
    let mut json = Vec::new();
    let mut reader = GzDecoder::new(File::open(path)?).take(MAX_BYTES + 1);
    if reader.read_to_end(&mut json)? as u64 > MAX_BYTES {
        return Err(format!("it decompresses to more than {MAX_BYTES} bytes").into());
    }
    let recording: Recording = serde_json::from_slice(&json)?;
    if !recording.start_content.is_empty() {
        return Err("it does not start with an empty text".into());
    }
    let agents = recording.num_agents.unwrap_or(1);
    if !(1..=MAX_AGENTS).contains(&agents) {
        return Err(format!("it has {agents} agents, and must have 1 to {MAX_AGENTS}").into());
    }
    let mut schedule = Schedule::new(agents);
    for (index, transaction) in recording.txns.into_iter().enumerate() {
        let added = schedule.add(transaction);
        added.map_err(|error| format!("transaction {index}: {error}"))?;
    }
    if schedule.edits.is_empty() {
        return Err("it has no edits".into());
    }
    let all: Vec<_> = schedule.by_agent.iter().map(Vec::len).collect();
    let missing_at_end = (0..agents).map(|agent| schedule.catch_up(agent, &all));
    Ok(Trace {
        name,
        agents,
        missing_at_end: missing_at_end.collect(),
        edits: schedule.edits,
        end: recording.end_content,
    })
}

/// Turns the graph of transactions into edits and deliveries. A version counts edits by agent.
struct Schedule {
    edits: Vec<Edit>,
    /// The indexes of each agent's edits.
    by_agent: Vec<Vec<usize>>,
    /// The version after each transaction.
    versions: Vec<Vec<usize>>,
    /// The current version of each agent's replica.
    replicas: Vec<Vec<usize>>,
    /// The length of the text, if there is only one agent.
    length: Option<usize>,
}

impl Schedule {
    fn new(agents: usize) -> Self {
        Self {
            edits: Vec::new(),
            by_agent: vec![Vec::new(); agents],
            versions: Vec::new(),
            replicas: vec![vec![0; agents]; agents],
            length: (agents == 1).then_some(0),
        }
    }

    fn add(&mut self, transaction: Transaction) -> Fallible<()> {
        let agent = transaction.agent;
        let current = self.replicas.get(agent);
        let current = current.ok_or_else(|| format!("agent {agent} does not exist"))?;
        let previous = || Vec::from_iter(self.versions.len().checked_sub(1));
        let mut version = vec![0; current.len()];
        for parent in transaction.parents.unwrap_or_else(previous) {
            let seen = self.versions.get(parent);
            let seen = seen.ok_or_else(|| format!("its parent {parent} does not precede it"))?;
            for (count, seen) in version.iter_mut().zip(seen) {
                *count = (*count).max(*seen);
            }
        }
        if current.iter().zip(&version).any(|(has, needs)| has > needs) {
            return Err(format!("it is concurrent with an earlier edit of agent {agent}").into());
        }
        for (position, deleted, text) in transaction.patches {
            let range = position as usize..position as usize + deleted as usize;
            let patch = Patch { range, text };
            self.check(&patch)?;
            let missing = self.catch_up(agent, &version);
            self.by_agent[agent].push(self.edits.len());
            self.edits.push(Edit {
                agent,
                missing,
                patch,
            });
            version[agent] += 1;
            self.replicas[agent][agent] += 1;
        }
        self.versions.push(version);
        Ok(())
    }

    fn check(&mut self, Patch { range, text }: &Patch) -> Fallible<()> {
        if range.is_empty() && text.is_empty() {
            return Err("a patch neither deletes nor inserts".into());
        }
        // The positions count characters, and yrs counts UTF-16 units.
        if let Some(wide) = text.chars().find(|character| character.len_utf16() > 1) {
            return Err(format!("{wide:?} is above U+FFFF, which is not supported").into());
        }
        if let Some(length) = &mut self.length {
            if range.end > *length {
                return Err(format!("{range:?} is outside a text of {length} characters").into());
            }
            *length = *length - range.len() + text.chars().count();
        }
        Ok(())
    }

    /// Advances the replica of `agent` to `version`, and returns the edits that it receives.
    fn catch_up(&mut self, agent: usize, version: &[usize]) -> Vec<usize> {
        let mut missing = Vec::new();
        for (author, has) in self.replicas[agent].iter_mut().enumerate() {
            missing.extend(&self.by_agent[author][*has..version[author]]);
            *has = version[author];
        }
        missing.sort_unstable();
        missing
    }
}
