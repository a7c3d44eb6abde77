//! Directed tests of the protocol and its policies. They share one binary so that generic code is
//! compiled once.

mod busy_links;
mod collections;
mod flow;
mod forwarding;
mod gossip_churn;
mod gossip_forgetting;
mod growing;
mod histories;
mod history_cost;
mod layouts;
mod linearizability_oracle;
mod pushes;
mod register;
mod requests;
mod schedules;
mod subscriptions;
mod support;

/// Whether `FULL_TESTS` is set, as in the long checks. Only their volume reaches every rare case.
fn is_full() -> bool {
    std::env::var_os("FULL_TESTS").is_some()
}

/// Returns `full` in the long checks, and otherwise `usual`.
fn sample<T>(usual: T, full: T) -> T {
    if is_full() { full } else { usual }
}
