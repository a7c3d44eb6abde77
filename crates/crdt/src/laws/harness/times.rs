//! Runs with timestamps of 60 bits, for the merges that compare them as `f64` or `u32`.
//!
//! An operation that truncates such a time or computes with it would make a correct merge fail. A
//! history therefore gets this run only if its operations store their times unchanged.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt::Debug;

use super::Harness;
use crate::clock::Timestamp;
use crate::laws::Event;
use crate::laws::panics::{CAN_CATCH, catching};
use crate::laws::tracker::realistic;

impl<T: Debug, Op: Debug> Harness<T, Op> {
    /// Returns whether some operation stores its time, and none uses that time in another way.
    pub(super) fn stores_whole_times(&self, events: &mut [Event<Op>]) -> bool {
        if !CAN_CATCH {
            return false;
        }
        let times = [Timestamp(1), realistic(Timestamp(1))];
        let [small, large] = times.map(|time| time.0.to_string());
        let mut is_stored = false;
        for event in events {
            let [Some(with_small), Some(with_large)] =
                times.map(|time| self.first_state(event, time))
            else {
                return false;
            };
            if letters(&with_small) != letters(&with_large.replace(&large, &small)) {
                return false;
            }
            is_stored |= with_large.contains(&large);
        }
        is_stored
    }

    /// Returns the `Debug` form of a new replica after `event` at `time`, or `None` if that fails.
    fn first_state(&self, event: &mut Event<Op>, time: Timestamp) -> Option<String> {
        let original = core::mem::replace(&mut event.time, time);
        let mut shown = None;
        let _failure = catching(&mut || {
            let mut state = (self.new)(event.replica());
            (self.apply)(&mut state, event)?;
            shown = Some(format!("{state:?}"));
            Ok(())
        });
        event.time = original;
        shown
    }
}

/// Sorts the bytes of a `Debug` form, so that the order of a hash map does not matter.
fn letters(shown: &str) -> Vec<u8> {
    let mut letters = Vec::from(shown);
    letters.sort_unstable();
    letters
}
