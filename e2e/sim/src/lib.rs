//! Deterministic simulation of a broker cluster in one thread, with virtual time, a simulated
//! network and disks, seeded faults, and clients that check the delivery guarantees.
//!
//! The engines, the hub, consensus on openraft and storage (log, snapshots, segments, recovery) are
//! production code. The runtime, clocks, links, file system and worker sockets are simulated. The
//! real peer links, worker loop and listeners do not run here; `broker/tests` and `e2e` cover them.
//!
//! [`run`] runs one simulation. The seed determines all faults, delays and choices, so it
//! reproduces a failure.

mod archive;
mod client;
mod cluster;
mod counters;
mod digest;
mod disk;
mod environment;
mod event;
mod event_counts;
mod faults;
mod features;
mod feeds;
mod history;
mod invariant;
mod liveness;
mod membership;
mod model;
mod network;
mod node;
mod oracle;
mod policy;
mod process_state;
mod random;
mod runtime;
mod scenario;
mod schemas;
mod simulation;
mod standalone;
mod streams;
mod worker;

#[cfg(test)]
mod claims_test;
#[cfg(test)]
mod grey_failure_test;
#[cfg(test)]
mod raft_test;
#[cfg(test)]
mod segments_test;

pub use counters::{Count, Counts};
pub use model::check_model;
pub use simulation::{Report, run};
