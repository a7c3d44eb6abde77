//! Compiles an engine in this crate, so that the user's crate need not.
//!
//! Generic code is compiled in each crate that names its types, on each build of that crate. But the
//! compiler reuses a function with `#[inline(never)]` that a dependency has compiled for the same
//! types. All large code of an engine lies behind a few such functions. They return boxed futures,
//! because the crate that polls a future also compiles it.
//!
//! Each engine adds about a tenth to a program's first build. Those of lattices, siblings and tables
//! are therefore only compiled with the feature `precompile`.

use replica::Policy;
use std::hint::black_box;

use super::collections::Parent;
use super::{Builder, Engine, Status};

/// A `static` that points to this function makes the compiler generate the engine of `P`. Nothing
/// calls it, so the linker leaves out the engines that a program does not start.
pub(crate) fn compile_engine<P: Policy>() {
    black_box([
        Builder::start_engine::<P> as *const (),
        Parent::load::<P> as *const (),
        Engine::<P>::execute_at as *const (),
        Engine::<P>::inspect as *const (),
        Status::of::<P> as *const (),
    ]);
}
