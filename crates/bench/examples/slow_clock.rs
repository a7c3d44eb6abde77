//! A library for `LD_PRELOAD` that slows the monotonic clocks of 64-bit Linux down.
//!
//! A node limits its batches by time. Under callgrind they would be far smaller than in production,
//! and periodic work would have a far larger share.

use std::ffi::{c_char, c_int, c_void};
use std::sync::LazyLock;

/// About how much slower a node runs under callgrind.
const FACTOR: i64 = 20;
/// The kernel compares absolute timeouts with the real clock, so this one must stay ahead of it.
const LEAD_SECONDS: i64 = 1 << 30;
const NANOS: i64 = 1_000_000_000;
/// `CLOCK_MONOTONIC` and `CLOCK_MONOTONIC_COARSE`.
const SLOWED: [c_int; 2] = [1, 6];
const RTLD_NEXT: *const c_void = usize::MAX as _;

type ClockGettime = extern "C" fn(c_int, &mut [i64; 2]) -> c_int;

unsafe extern "C" {
    fn dlsym(handle: *const c_void, name: *const c_char) -> Option<ClockGettime>;
}

static REAL: LazyLock<ClockGettime> = LazyLock::new(|| {
    // SAFETY: the name is a C string, and the C library's function has this signature.
    unsafe { dlsym(RTLD_NEXT, c"clock_gettime".as_ptr()) }.expect("the C library has it")
});

#[unsafe(no_mangle)]
extern "C" fn clock_gettime(clock: c_int, time: &mut [i64; 2]) -> c_int {
    let status = REAL(clock, time);
    if status == 0 && SLOWED.contains(&clock) {
        let nanos = (time[0] * NANOS + time[1]) / FACTOR;
        *time = [LEAD_SECONDS + nanos / NANOS, nanos % NANOS];
    }
    status
}
