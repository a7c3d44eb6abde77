//! How a request moves between the coordinator's parts. Only these methods change more than one.

mod executing;
mod interruptions;
mod reading;
mod writing;
