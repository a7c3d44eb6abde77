//! Runs with timestamps of 60 bits, for the merges that compare them as `f64` or `u32`.
//!
//! An operation that truncates such a time or computes with it would make a correct merge fail. A
//! history therefore gets this run only if its operations store their times unchanged.

use alloc::format;
use alloc::string::{String, ToString as _};
use core::fmt::Debug;

use super::Harness;
use crate::clock::Timestamp;
use crate::laws::Event;
use crate::laws::panics::{CAN_CATCH, catching};
use crate::laws::report::place::has_same_letters;
use crate::laws::tracker::realistic;

impl<T: Debug, Op: Debug> Harness<T, Op> {
    /// Returns whether some operation stores its time, and none uses that time in another way.
    pub(super) fn stores_whole_times(&self, events: &mut [Event<Op>]) -> bool {
        // An operation that loops or allocates by its time must not get the large one.
        let mut times = [Timestamp(1_009), realistic(Timestamp(1))].into_iter();
        CAN_CATCH && times.all(|time| self.stores_unchanged(events, time))
    }

    fn stores_unchanged(&self, events: &mut [Event<Op>], time: Timestamp) -> bool {
        let digits = time.0.to_string();
        let mut is_stored = false;
        for event in events {
            let states = [Timestamp(1), time].map(|time| self.first_state(event, time));
            let [Some(at_one), Some(at_time)] = states else {
                return false;
            };
            if !has_same_letters(&at_one, &at_time.replace(&digits, "1")) {
                return false;
            }
            is_stored |= at_time.contains(&digits);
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
