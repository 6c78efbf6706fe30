//! The list of revoked client certificates.
//!
//! The brokers' records hold it, so it is replicated, audited and backed up like the users. The admin
//! API adds a [`Revocation`] to one of 1,024 [`Shard`]s. One more shard, [`DECLARED`], is the
//! operator's copy of `spec.tls.revocation`. A reader keeps a [`List`] and fetches only the shards that
//! have changed. The list also holds revoked keys ([`KeyId`]). A used enrolment token is a record of
//! its own ([`SpentToken`]).
//!
//! Broker and operator share this crate. It is pure: no sockets, no clock, no randomness.

mod entry;
mod id;
mod key;
mod list;
mod revoke;
mod serial;
mod shard;
mod spent;

pub use entry::{EXPIRY_GRACE_SECONDS, NotRevocable, Reason, Revocation};
pub use id::{CertificateId, IssuerId};
pub use key::KeyId;
pub use list::{List, ListChanges, ListQuery, mark_of};
pub use revoke::{REQUEST_ENTRIES_MAX, RevokeRequest, Revoked, revoke};
pub use serial::Serial;
pub use shard::{DECLARED, SHARD_COUNT, Shard};
pub use spent::SpentToken;

/// The feature level from which all brokers enforce the list. Older ones would store and ignore it.
pub const REVOCATION_LEVEL: u32 = 5;
