//! The users of one history, with their documents and their stacks of plain values.

use crdt::view::View as _;
use crdt::{Doc, Document, ObjectId};
use serde_json::{Value, json};
use std::collections::BTreeSet;

use super::board::*;
use super::chooser::Chooser;
use super::oracle::{Kind, Plain, Undo, Verdict, check_restore};

const NAMES: [&str; 3] = ["A", "B", "C"];

enum App {
    Old(Box<Doc<OldPage>>),
    New(Box<Doc<Page>>),
}

/// Evaluates an expression with the document of either app.
macro_rules! with {
    ($user:expr, |$doc:ident| $body:expr) => {
        match &mut $user.app {
            App::Old($doc) => $body,
            App::New($doc) => $body,
        }
    };
}

struct Step {
    id: u32,
    turn: usize,
    before: Plain,
    after: Plain,
}

struct User {
    app: App,
    /// The steps to undo, and those to redo.
    stacks: [Vec<Step>; 2],
}

#[derive(Debug, Clone, Copy)]
enum Action {
    Edit,
    /// Removes the value in the container and creates another, in one change.
    Replace,
    Undo,
    Redo,
    /// Restores the version after this many turns.
    Restore(usize),
    Reopen,
    AddTemplate,
}

pub(super) struct Team {
    pub(super) chooser: Chooser,
    /// The first user has the new app.
    users: Vec<User>,
    /// The file and the value at the start, and after each turn.
    versions: Vec<(Vec<u8>, Plain)>,
    first_template: Value,
    has_second_template: bool,
    /// The turns of the edits by hand.
    edits: BTreeSet<usize>,
    has_restored: bool,
    log: Vec<String>,
}

impl Team {
    pub(super) fn new(mut chooser: Chooser, size: usize, has_old_app: bool) -> Self {
        let blank = || Doc::<Page>::from(Document::new_with_random(ObjectId(1), 1));
        let mut draft = blank();
        for _ in 0..chooser.pick_some(2, 3) {
            draft.change(|page| Field::edit(&mut page.board(), &mut chooser));
        }
        let first_template = draft.to_json().unwrap();
        let mut first = blank();
        first.fill_template(&first_template).unwrap();

        let start = first.board.read();
        let mut team = Self {
            log: vec![format!("start:{start}")],
            versions: vec![(first.save().unwrap(), start)],
            users: Vec::new(),
            edits: BTreeSet::new(),
            has_restored: false,
            has_second_template: false,
            first_template,
            chooser,
        };
        for user in 0..size {
            let user = team.open(user, &team.versions[0].0.clone(), has_old_app && user == 2);
            team.users.push(user);
        }
        team
    }

    /// Takes any `depth` turns. Each user then undoes all steps, and redoes one.
    pub(super) fn short_history(&mut self, depth: usize) -> Verdict {
        for turn in 0..depth {
            let user = self.chooser.pick(if turn == 0 { 1 } else { 2 });
            let [done, undone] = &self.users[user].stacks;
            let mut actions = vec![Action::Edit];
            actions.extend(self.can_replace().then_some(Action::Replace));
            actions.extend(done.last().map(|_| Action::Undo));
            actions.extend(undone.last().map(|_| Action::Redo));
            actions.extend((0..turn).map(Action::Restore));
            let action = actions[self.chooser.pick(actions.len())];
            self.take_turn(user, action)?;
        }
        for user in [1, 0] {
            while !self.users[user].stacks[0].is_empty() {
                self.take_turn(user, Action::Undo)?;
            }
        }
        self.take_turn(0, Action::Redo)
    }

    pub(super) fn random_turn(&mut self, turn: usize) -> Verdict {
        let (user, action) = self.random_action(turn);
        self.take_turn(user, action)?;
        match (action, self.chooser.pick(4)) {
            (Action::Edit | Action::Restore(_), 0) => self.take_turn(user, Action::Undo),
            (Action::Undo, 0) => self.take_turn(user, Action::Redo),
            _ => Ok(()),
        }
    }

    /// Takes a turn that the others may not see for a while.
    pub(super) fn concurrent_turn(&mut self, turn: usize) -> Verdict {
        let (user, action) = self.random_action(turn);
        let source = self.chooser.pick(2 * NAMES.len());
        if source < NAMES.len() {
            self.log
                .push(format!("{} merges {}", NAMES[user], NAMES[source]));
            self.merge(source, user);
        }
        self.act(user, action);
        self.check_counts(user)
    }

    /// Ends a concurrent history.
    pub(super) fn meet(&mut self) -> Verdict {
        self.log.push("A merges all".into());
        self.merge(1, 0);
        self.merge(2, 0);
        self.merge(0, 1);
        assert_eq!(self.page(0), self.page(1));
        self.check_counts(0)
    }

    fn check_counts(&mut self, user: usize) -> Verdict {
        let file = self.save(user);
        let value = Doc::<Page>::open(&file).unwrap().board.read();
        self.log.push(format!("   {value}"));
        if value.tokens(Kind::Tokens).contains(&MISCOUNTED.to_owned()) {
            return Err(self.log.join("\n"));
        }
        self.versions.push((file, value));
        Ok(())
    }

    fn random_action(&mut self, turn: usize) -> (usize, Action) {
        self.chooser.start_turn(turn);
        let user = self.chooser.pick(self.users.len());
        let [can_undo, can_redo] = with!(self.users[user], |doc| [doc.can_undo(), doc.can_redo()]);
        let action = match self.chooser.pick(40) {
            0 => Action::Reopen,
            1 => Action::AddTemplate,
            2..7 => Action::Restore(self.chooser.pick(self.versions.len())),
            7..12 if can_redo => Action::Redo,
            12..25 if can_undo => Action::Undo,
            25..29 if self.can_replace() => Action::Replace,
            _ => Action::Edit,
        };
        (user, action)
    }

    /// In these containers, a new value shares its place with the one that it replaces.
    fn can_replace(&self) -> bool {
        ["one_of", "or_map"].contains(&self.chooser.container)
    }

    /// Returns the ID of the step that the action has recorded, undone or redone.
    fn act(&mut self, user: usize, action: Action) -> Option<u32> {
        let is_old = matches!(self.users[user].app, App::Old(_));
        let app = if is_old { " (old app)" } else { "" };
        self.log.push(format!(
            "{}. {}{app}: {action:?}",
            self.versions.len(),
            NAMES[user]
        ));

        let last_step = with!(self.users[user], |doc| doc.__last_step());
        match action {
            Action::Edit => with!(self.users[user], |doc| {
                doc.change(|page| Field::edit(&mut page.board(), &mut self.chooser));
            }),
            Action::Replace => with!(self.users[user], |doc| {
                doc.change(|page| replace(&mut page.board(), &mut self.chooser));
            }),
            Action::Restore(turn) => with!(self.users[user], |doc| {
                doc.restore_version(&self.versions[turn].0).unwrap();
            }),
            Action::Undo | Action::Redo => {
                let is_redo = matches!(action, Action::Redo);
                return with!(self.users[user], |doc| doc.__travel(is_redo, &|_| true));
            }
            Action::Reopen => {
                let file = self.save(user);
                self.users[user] = self.open(user, &file, is_old);
                return None;
            }
            Action::AddTemplate => {
                self.has_second_template = true;
                self.users.iter_mut().for_each(User::fill_second_template);
            }
        }
        Some(with!(self.users[user], |doc| doc.__last_step())).filter(|step| *step != last_step)
    }

    fn take_turn(&mut self, user: usize, action: Action) -> Verdict {
        let step = self.act(user, action);
        for other in (0..self.users.len()).filter(|other| *other != user) {
            self.sync(user, other);
        }

        let mut result = self.page(0).board.read();
        self.log.push(format!("   {result}"));
        let verdict = self
            .check_copies(&result)
            .and_then(|()| self.judge(user, action, step, &mut result));
        let file = self.save(user);
        self.versions.push((file, result));
        verdict.map_err(|rule| format!("{}\nviolated{rule}", self.log.join("\n")))
    }

    fn check_copies(&self, value: &Plain) -> Verdict {
        let page = self.page(0);
        let expected = if self.has_second_template {
            "T: Hello"
        } else {
            ": "
        };
        if format!("{}: {}", page.title, page.words) != expected {
            return Err(": a template appears once".into());
        }
        let has_old_app = self
            .users
            .iter()
            .any(|user| matches!(user.app, App::Old(_)));
        let is_exact = !has_old_app || self.chooser.field != "counter";
        if is_exact && value.tokens(Kind::Tokens).contains(&MISCOUNTED.to_owned()) {
            return Err(": an increment counts once".into());
        }
        if page != self.page(1) {
            return Err(": the copies are equal".into());
        }
        Ok(())
    }

    fn judge(
        &mut self,
        user: usize,
        action: Action,
        id: Option<u32>,
        result: &mut Plain,
    ) -> Verdict {
        let turn = self.versions.len();
        let now = &self.versions[turn - 1].1;
        let user = &mut self.users[user];
        if matches!(action, Action::Edit | Action::Replace) {
            self.edits.insert(turn);
        }
        self.has_restored |= matches!(action, Action::Restore(_));
        let history = (turn, &self.edits, self.has_restored);
        match action {
            Action::Undo => user.judge_undo(0, id, now, result, history)?,
            Action::Redo => user.judge_undo(1, id, now, result, history)?,
            Action::Restore(version) => {
                check_restore(&self.versions[version].1, now, result, turn)?;
            }
            Action::Replace => {
                result.descend_from(now, turn);
                result.renew(self.chooser.container, turn);
            }
            _ => result.descend_from(now, turn),
        }

        let is_new_step = matches!(action, Action::Edit | Action::Replace | Action::Restore(_));
        if is_new_step && !with!(user, |doc| doc.can_redo()) {
            user.stacks[1].clear();
        }
        match id {
            Some(id) => user.stacks[usize::from(matches!(action, Action::Undo))].push(Step {
                id,
                turn,
                before: now.clone(),
                after: result.clone(),
            }),
            None if result.looks_like(now) => {}
            None => return Err(": a visible change is a step".into()),
        }
        Ok(())
    }

    fn page(&self, user: usize) -> &Page {
        match &self.users[user].app {
            App::New(doc) => doc,
            App::Old(_) => unreachable!("only the last user has the old app"),
        }
    }

    fn open(&mut self, user: usize, file: &[u8], is_old: bool) -> User {
        let rank = self.chooser.pick_some(1, 8);
        let id = (1000 * rank + 10 * self.log.len() + user) as u64;
        let app = if is_old {
            App::Old(Box::new(
                Document::<OldPage>::open_with_random(file, id)
                    .unwrap()
                    .into(),
            ))
        } else {
            let mut doc = Doc::from(Document::<Page>::open_with_random(file, id).unwrap());
            doc.fill_template(&self.first_template).unwrap();
            App::New(Box::new(doc))
        };
        let mut user = User {
            app,
            stacks: Default::default(),
        };
        if self.has_second_template {
            user.fill_second_template();
        }
        user
    }

    fn save(&mut self, user: usize) -> Vec<u8> {
        with!(self.users[user], |doc| doc.save().unwrap())
    }

    fn merge(&mut self, from: usize, to: usize) {
        let file = self.save(from);
        with!(self.users[to], |doc| doc.merge(&file).unwrap());
    }

    /// Exchanges messages, which carry the deltas of the changes.
    fn sync(&mut self, first: usize, second: usize) {
        for _ in 0..20 {
            let sent = [[first, second], [second, first]].map(|[from, to]| {
                let message = with!(self.users[from], |doc| doc.sync_message(NAMES[to])).unwrap();
                with!(self.users[to], |doc| doc.receive_all(NAMES[from], &message)).unwrap();
                message
            });
            if sent == [None, None] {
                return;
            }
        }
        panic!("the sync does not end:\n{}", self.log.join("\n"));
    }
}

impl User {
    /// Both apps make the call that the old one was released with.
    fn fill_second_template(&mut self) {
        let template = json!({"notes": "Hello", "title": "T"});
        with!(self, |doc| doc.fill_template(&template).unwrap());
    }

    /// Judges the steps of one stack down to `id`. Those above it were skipped.
    fn judge_undo(
        &mut self,
        stack: usize,
        id: Option<u32>,
        now: &Plain,
        result: &mut Plain,
        (turn, edits, has_restored): (usize, &BTreeSet<usize>, bool),
    ) -> Verdict {
        let mut now = now.clone();
        let mut has_skipped = false;
        while let Some(step) = self.stacks[stack].pop() {
            let undo = Undo {
                before: &step.before,
                after: &step.after,
                now: &now,
                edits,
                has_restored,
                // Directly after its step, the old app must revert the fields that it lacks, too.
                is_in_old_app: matches!(self.app, App::Old(_)) && step.turn + 1 < turn,
                turn,
            };
            let in_step = |rule| format!("{rule}, in the undo of turn {}", step.turn);
            if Some(step.id) == id {
                if has_skipped {
                    undo.check_spares_others(result).map_err(in_step)?;
                }
                return undo.check(result).map_err(in_step);
            }
            let mut unchanged = now.clone();
            undo.check(&mut unchanged).map_err(in_step)?;
            now = unchanged;
            has_skipped = true;
        }
        result.descend_from(&now, turn);
        Ok(())
    }
}
