//! A list of tasks, each with a short text and three registers.

use crdt::{Crdt, Edit, RecordList, Register, Text, Unknown, view::View as _};
use loro::{Container, LoroDoc, LoroMap, LoroText, ToJson as _, ValueOrContainer};
use serde_json::Value;
use yrs::types::ToJson as _;
use yrs::{Array as _, Map as _, Text as _};
use yrs::{ArrayRef, MapPrelim, Out, TextPrelim, Transaction, TransactionMut};

use crate::Fallible;
use crate::app::{ROOT, Workload};
use crate::random::Random;

const TITLE_LEN: usize = 24;
const OWNER: &str = "support";

/// The keys that a user types into one title before going to another.
const KEYS_PER_TITLE: usize = 10;

#[derive(Crdt)]
pub struct Project {
    tasks: RecordList<Task>,
    rest: Unknown,
}

#[derive(Crdt)]
pub struct Task {
    title: Text,
    done: Register<bool>,
    owner: Register<String>,
    points: Register<i32>,
    rest: Unknown,
}

pub enum Action {
    /// Appends a task with this title.
    Add(String),
    SetPoints {
        task: usize,
        points: i32,
    },
    Type {
        task: usize,
        position: usize,
    },
}

pub fn additions(count: usize) -> Vec<Action> {
    let mut random = Random::default();
    (0..count)
        .map(|_| Action::Add(random.prose(TITLE_LEN)))
        .collect()
}

/// Returns `count` edits that each give one of `tasks` tasks a new value.
pub fn assignments(count: usize, tasks: usize) -> Vec<Action> {
    let mut random = Random::default();
    let edit = |points| Action::SetPoints {
        task: random.below(tasks),
        points,
    };
    (1..).take(count).map(edit).collect()
}

/// Returns `count` keystrokes that extend the titles of some of `tasks` tasks.
pub fn keystrokes(count: usize, tasks: usize) -> Vec<Action> {
    let mut random = Random::default();
    let word = |task| {
        (TITLE_LEN..TITLE_LEN + KEYS_PER_TITLE).map(move |position| Action::Type { task, position })
    };
    std::iter::repeat_with(|| random.below(tasks))
        .flat_map(word)
        .take(count)
        .collect()
}

#[derive(Default)]
pub struct Tasks;

impl Workload for Tasks {
    type Edit = Action;
    type Ours = Project;
    type Yrs = ArrayRef;

    fn edit_ours(&mut self, project: &mut Edit<'_, Project>, edit: &Action) -> Fallible<()> {
        let mut tasks = project.tasks();
        match *edit {
            Action::Add(ref title) => tasks.push(|task| {
                task.title().push_str(title);
                task.done().set(false);
                task.owner().set(OWNER);
                task.points().set(0);
            }),
            Action::SetPoints { task, points } => {
                tasks.update(task, |task| task.points().set(points))?
            }
            Action::Type { task, position } => {
                tasks.update(task, |task| task.title().insert(position, "x"))??
            }
        }
        Ok(())
    }

    fn edit_yrs(tasks: &ArrayRef, txn: &mut TransactionMut, edit: &Action) -> Fallible<()> {
        let find = |txn: &TransactionMut, index: usize| match tasks.get(txn, index as u32) {
            Some(Out::YMap(task)) => Ok(task),
            _ => Err("the task is missing"),
        };
        match *edit {
            Action::Add(ref title) => {
                let task = tasks.push_back(txn, MapPrelim::default());
                task.insert(txn, "title", TextPrelim::new(title.as_str()));
                task.insert(txn, "done", false);
                task.insert(txn, "owner", OWNER);
                task.insert(txn, "points", 0);
            }
            Action::SetPoints { task, points } => {
                find(txn, task)?.insert(txn, "points", points);
            }
            Action::Type { task, position } => {
                let Some(Out::YText(title)) = find(txn, task)?.get(txn, "title") else {
                    return Err("the title is missing".into());
                };
                title.insert(txn, position as u32, "x");
            }
        }
        Ok(())
    }

    fn edit_loro(&mut self, doc: &LoroDoc, edit: &Action) -> Fallible<()> {
        let tasks = doc.get_movable_list(ROOT);
        let find = |index| match tasks.get(index) {
            Some(ValueOrContainer::Container(Container::Map(task))) => Ok(task),
            _ => Err("the task is missing"),
        };
        match *edit {
            Action::Add(ref title) => {
                let task = tasks.push_container(LoroMap::new())?;
                task.insert_container("title", LoroText::new())?
                    .insert(0, title)?;
                task.insert("done", false)?;
                task.insert("owner", OWNER)?;
                task.insert("points", 0)?;
            }
            Action::SetPoints { task, points } => find(task)?.insert("points", points)?,
            Action::Type { task, position } => {
                let Some(ValueOrContainer::Container(Container::Text(title))) =
                    find(task)?.get("title")
                else {
                    return Err("the title is missing".into());
                };
                title.insert(position, "x")?;
            }
        }
        Ok(())
    }

    fn view_ours(project: &Project) -> Fallible<Value> {
        Ok(project.tasks.to_json()?)
    }

    fn view_yrs(tasks: &ArrayRef, txn: &Transaction) -> Value {
        serde_json::to_value(tasks.to_json(txn)).expect("the tasks are JSON")
    }

    fn view_loro(doc: &LoroDoc) -> Fallible<Value> {
        Ok(doc.get_movable_list(ROOT).get_deep_value().to_json_value())
    }
}
