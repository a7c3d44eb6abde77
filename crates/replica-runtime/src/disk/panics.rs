//! Turns panics of the storage engine into errors. The engine panics on some corrupt files.

use std::any::Any;
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};

thread_local! {
    /// Whether [`caught`] will turn a panic of this thread into an error.
    static IS_CAUGHT: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` and returns the message of a panic as an error. After an error, the caller must not
/// use the state that `work` touched.
pub(crate) fn caught<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    let was_caught = IS_CAUGHT.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    IS_CAUGHT.set(was_caught);
    result.map_err(|payload| message(&*payload).to_owned())
}

/// Returns whether the current thread is inside a store operation that catches panics and returns
/// them as errors. The storage engine panics on some corrupt files.
///
/// A panic hook can call this to avoid reporting the panic twice.
pub fn is_panic_caught() -> bool {
    IS_CAUGHT.get()
}

fn message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<&'static str>().copied();
    let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("it does not say why")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_comes_out_as_what_it_said() {
        assert_eq!(caught(|| 7), Ok(7));
        let told = caught(|| panic!("the {} is wrong", "page"));
        assert_eq!(told, Err::<(), _>("the page is wrong".into()));
        let inner = caught(|| {
            let inner = caught(|| panic!("inner"));
            assert!(IS_CAUGHT.get(), "still inside");
            inner
        });
        assert_eq!(inner, Ok(Err::<(), _>("inner".into())));
        assert!(!IS_CAUGHT.get());
    }
}
