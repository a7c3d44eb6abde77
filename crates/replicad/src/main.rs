//! The `replicad` program; see `replicad::cli`.

use std::process::ExitCode;

/// A request makes many small allocations, for which jemalloc is faster than the system's allocator.
/// Its background threads also return free memory while the node is idle.
#[cfg(all(unix, feature = "jemalloc"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    replicad::cli::main()
}
