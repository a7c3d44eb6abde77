//! Divides the process's file descriptors between clients and the node's own needs.
//!
//! Only for the other crates of this project. Any release may change it.

use std::io;

/// The descriptors of one node for its store, its metrics port, its log, and refused clients.
pub const OF_A_NODE: usize = 64;

/// Raises the open-file limit so that `clients` fit beside `others`, as far as the hard limit
/// allows. Returns the number of clients that fit.
pub fn room_for(clients: usize, others: usize) -> usize {
    let others = others + OF_A_NODE;
    raise_to(clients + others).map_or(clients, |allowed| clients_within(allowed, clients, others))
}

/// Returns the text of a socket's error, with the remedy if the descriptors have run out.
pub(super) fn explain(error: &io::Error) -> String {
    if !is_exhausted(error) {
        return error.to_string();
    }
    format!(
        "{error}: this node has run out of file descriptors, of which it needs four for each peer; \
         raise the open-file limit (`ulimit -n`, or LimitNOFILE in systemd)"
    )
}

#[cfg(unix)]
fn is_exhausted(error: &io::Error) -> bool {
    rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::MFILE)
}

#[cfg(not(unix))]
fn is_exhausted(_: &io::Error) -> bool {
    false
}

/// Returns how many clients fit beside `others`. Clients get at least half of the descriptors.
fn clients_within(allowed: usize, clients: usize, others: usize) -> usize {
    clients.min(allowed.saturating_sub(others).max(allowed / 2))
}

/// Raises the limit towards `wanted`. Returns the new limit, or `None` if there is none.
#[cfg(unix)]
fn raise_to(wanted: usize) -> Option<usize> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let wanted = wanted as u64;
    let mut current = limit.current?;
    if current < wanted {
        let raised = limit.maximum.map_or(wanted, |most| most.min(wanted));
        let new = Rlimit {
            current: Some(raised),
            maximum: limit.maximum,
        };
        match setrlimit(Resource::Nofile, new) {
            Ok(()) => current = raised,
            Err(error) => tracing::warn!(%error, "cannot raise the open-file limit"),
        }
    }
    usize::try_from(current).ok()
}

#[cfg(not(unix))]
fn raise_to(_: usize) -> Option<usize> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_descriptors_for_all_else() {
        assert_eq!(clients_within(20_000, 10_000, 200), 10_000);
        assert_eq!(clients_within(1_024, 10_000, 200), 824);
        assert_eq!(clients_within(256, 10_000, 200), 128);
        assert_eq!(clients_within(1_024, 100, 200), 100);
    }
}
