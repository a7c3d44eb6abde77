//! A compact notation for commands and their expected replies.

use super::*;

/// The fake node's clock at the start of a test, in milliseconds since the Unix epoch.
pub(super) const START_MS: u64 = 1_000_000;

/// Writes a reply on one line. An error starts with `-`.
pub(super) fn text(reply: &Reply) -> String {
    let list = |items: Vec<String>| format!("[{}]", items.join(" "));
    match reply {
        Reply::Simple(word) => (*word).to_owned(),
        Reply::Error(message) => format!("-{message}"),
        Reply::Integer(integer) => integer.to_string(),
        Reply::Bulk(value) => format!("'{}'", value.escape_ascii()),
        Reply::Null => "nil".into(),
        Reply::Array(items) | Reply::Set(items) => list(items.iter().map(text).collect()),
        Reply::Map(pairs) => {
            let pair = |(name, value): &(_, _)| format!("{}:{}", text(name), text(value));
            list(pairs.iter().map(pair).collect())
        }
    }
}

impl Connection {
    pub(super) fn upgraded() -> Self {
        Self::upgraded_with(Limits::default(), ClientOptions::default())
    }

    pub(super) fn upgraded_with(limits: Limits, options: ClientOptions) -> Self {
        let fake = Arc::new(Fake::new(limits));
        fake.state().is_upgraded = true;
        fake.state().unix_ms = START_MS;
        let shared = Shared::new(Arc::clone(&fake) as Arc<dyn Backend>, None).with_options(options);
        let session = Session::new(Arc::new(shared), Queue::default());
        Self { fake, session }
    }

    /// Runs `command => reply` pairs, separated by semicolons or line breaks. An expected error is
    /// a prefix of the actual one.
    #[track_caller]
    pub(super) fn script(&mut self, script: &str) {
        for pair in script.split([';', '\n']).filter(|it| !it.trim().is_empty()) {
            let (line, expected) = pair.trim().split_once(" => ").expect("a pair");
            let reply = text(&self.run(line));
            let is_error = expected.starts_with('-') && expected.parse::<i64>().is_err();
            let matches = reply == expected || is_error && reply.starts_with(expected);
            assert!(matches, "{line}: expected {expected}, got {reply}");
        }
    }

    /// Queues commands after MULTI, and returns the reply to EXEC.
    pub(super) fn transaction(&mut self, lines: &[&str]) -> Reply {
        self.expect("MULTI", &Reply::OK);
        for line in lines {
            self.expect(line, &Reply::Simple("QUEUED"));
        }
        self.run("EXEC")
    }

    pub(super) fn advance(&self, ms: u64) {
        self.fake.state().unix_ms += ms;
    }

    pub(super) fn forget_requests(&self) {
        let mut state = self.fake.state();
        state.submitted.clear();
        state.submitted_steps.clear();
    }

    pub(super) fn request_count(&self) -> usize {
        let state = self.fake.state();
        state.submitted.len() + state.submitted_steps.len()
    }
}

/// Runs a script on a replica of every key, and on a node that forwards every command.
#[track_caller]
pub(super) fn on_both_kinds_of_node(script: &str) {
    for forwards in [false, true] {
        let mut c = Connection::upgraded();
        c.fake.state().forwards = forwards;
        c.script(script);
    }
}
