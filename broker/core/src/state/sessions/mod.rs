//! Durable sessions: those with a Session Expiry Interval above zero, sharded by client ID.
//!
//! Only the Raft log changes a session's subscriptions, QoS 1 and 2 messages and will. The engine with
//! the client's connection reads them, and proposes the client's acknowledgements.

pub(super) mod ages;
mod attach;
pub(super) mod broadcast;
#[cfg(test)]
mod claims_test;
pub(super) mod entry;
pub(super) mod group;
#[cfg(test)]
mod groups_test;
pub(super) mod index;
pub(super) mod inspect;
pub(super) mod leave;
#[cfg(test)]
mod long_queue_test;
mod queue;
pub(super) mod record;
mod remnant;
pub(super) mod shard;
#[cfg(test)]
mod steps_test;
mod survey;
pub(super) mod sweep;
#[cfg(test)]
mod sweep_test;
pub(super) mod table;
pub(super) mod totals;
