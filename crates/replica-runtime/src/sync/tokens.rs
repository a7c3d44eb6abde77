//! Counts the connections of each token.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::system::lock;

#[derive(Clone, Default)]
pub(super) struct Tokens(Arc<Mutex<BTreeMap<String, usize>>>);

/// One of a token's connections. Dropping it frees the place.
pub(super) struct Place {
    tokens: Tokens,
    token: String,
}

impl Tokens {
    /// Takes a place, unless the token has `limit` of them.
    pub(super) fn take_place(&self, token: &str, limit: usize) -> Option<Place> {
        let mut counts = lock(&self.0);
        if counts.get(token).copied().unwrap_or(0) >= limit {
            return None;
        }
        *counts.entry(token.into()).or_default() += 1;
        Some(Place {
            tokens: self.clone(),
            token: token.into(),
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut counts = lock(&self.tokens.0);
        match counts.get_mut(&self.token) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = counts.remove(&self.token),
        }
    }
}
