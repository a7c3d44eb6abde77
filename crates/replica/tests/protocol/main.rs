//! Directed tests of the protocol and its policies. They share one binary so that generic code is
//! compiled once.

mod collections;
mod forwarding;
mod growing;
mod histories;
mod history_cost;
mod layouts;
mod linearizability_oracle;
mod register;
mod requests;
mod schedules;
mod subscriptions;
mod support;
