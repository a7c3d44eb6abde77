//! The decisions of a history: random ones, or all combinations in turn.

use crdt::laws::Choices;

pub(super) struct Chooser {
    pub(super) container: &'static str,
    pub(super) field: &'static str,
    source: Source,
    /// Counts the characters and increments, so that each is unique.
    tokens: u32,
}

enum Source {
    Random {
        seed: usize,
        choices: Choices,
    },
    /// Each decision with its number of options, and how many of them this history has taken.
    Exhaustive {
        path: Vec<(usize, usize)>,
        taken: usize,
    },
}

impl Chooser {
    pub(super) fn random(seed: usize, container: &'static str, field: &'static str) -> Self {
        let choices = Choices::new((seed as u64) << 8);
        Self {
            container,
            field,
            source: Source::Random { seed, choices },
            tokens: 0,
        }
    }

    pub(super) fn exhaustive(container: &'static str, field: &'static str) -> Self {
        Self {
            container,
            field,
            source: Source::Exhaustive {
                path: Vec::new(),
                taken: 0,
            },
            tokens: 0,
        }
    }

    /// Makes the decisions of a random turn independent of the turns before it.
    pub(super) fn start_turn(&mut self, turn: usize) {
        if let Source::Random { seed, choices } = &mut self.source {
            *choices = Choices::new(((*seed as u64) << 8) + turn as u64 + 1);
        }
    }

    pub(super) fn pick(&mut self, options: usize) -> usize {
        match &mut self.source {
            Source::Random { choices, .. } => choices.pick(options),
            Source::Exhaustive { path, taken } => {
                if *taken == path.len() {
                    path.push((0, options));
                }
                *taken += 1;
                path[*taken - 1].0
            }
        }
    }

    /// Picks like [`pick`](Self::pick), but an exhaustive search tries only the first `searched`.
    pub(super) fn pick_some(&mut self, searched: usize, options: usize) -> usize {
        match self.source {
            Source::Random { .. } => self.pick(options),
            Source::Exhaustive { .. } => self.pick(searched),
        }
    }

    pub(super) fn token(&mut self) -> u32 {
        self.tokens += 1;
        self.tokens
    }

    pub(super) fn letter(&mut self) -> String {
        char::from_u32(u32::from('@') + self.token())
            .unwrap()
            .into()
    }

    /// Returns a power of four, so that the digits of a sum tell how often each increment counts.
    pub(super) fn amount(&mut self) -> i64 {
        4_i64.pow(self.token() - 1)
    }

    /// Returns the chooser of the next history in an exhaustive search.
    pub(super) fn into_next(mut self) -> Option<Self> {
        let Source::Exhaustive { path, taken } = &mut self.source else {
            return None;
        };
        let last = path
            .iter()
            .rposition(|(choice, options)| choice + 1 < *options)?;
        path.truncate(last + 1);
        path[last].0 += 1;
        *taken = 0;
        self.tokens = 0;
        Some(self)
    }
}
