//! The audit trail: changes of records, actions of administrators, and refusals. Pure.
//!
//! A proposer words a [`Note`]. The [`Trail`] numbers it and keeps it until newer ones push it out.
//! The trail is replicated state: its bounds and its way to erase names may change only with a
//! feature level.

mod note;
#[cfg(test)]
mod tests;
mod trail;

pub use note::{ERASED, Event, Note, cut};
pub use trail::{AuditEntry, Erasure, Trail, TrailChange};
