//! The credentials of a device.

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use std::convert::Infallible;
use std::fmt;
use std::future::ready;

/// The credential that the client sends to the server's authorisation hook. Convert a string for a
/// fixed token, or use [`from_fn`](Self::from_fn) for one that expires.
pub struct Token(Box<dyn FnMut() -> BoxFuture<'static, Result<String, String>> + Send>);

impl Token {
    /// Creates a token source from a function that returns a valid token.
    ///
    /// The client calls `fetch` before it opens documents, when a token has expired, and after
    /// a denial. These calls can be frequent, so `fetch` should cache its token. If `fetch` fails
    /// or takes 10 seconds, the client backs off and tries again. Its documents are offline
    /// meanwhile, and their `status().error` has the cause.
    pub fn from_fn<F, E>(mut fetch: impl FnMut() -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: fmt::Display,
    {
        Self(Box::new(move || {
            let fetched = fetch().map_err(|error| format!("the token function failed: {error}"));
            fetched.boxed()
        }))
    }

    pub(super) fn fetch(&mut self) -> BoxFuture<'static, Result<String, String>> {
        self.0()
    }
}

impl<S: Into<String>> From<S> for Token {
    fn from(token: S) -> Self {
        let token = token.into();
        Self::from_fn(move || ready(Ok::<_, Infallible>(token.clone())))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").finish_non_exhaustive()
    }
}
