//! Client listeners: socket binding, connection limits and handover to workers.
//!
//! Layer: above node, below run. IO. Listeners bind at start-up, to detect port conflicts early,
//! and listen only while the node is serving.

mod accept;
mod acceptor;
mod bound;
mod in_memory;

pub use accept::run;
pub use bound::{BindError, BoundListener};
pub use in_memory::{Clients, MemoryListener};
