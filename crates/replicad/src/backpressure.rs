//! Keeps clients from exhausting a node's memory or starving each other.

mod aside;
pub(crate) mod memory;
pub(crate) mod rota;
pub(crate) mod share;
pub(crate) mod throttle;

pub(crate) use aside::Aside;
