//! The list of revoked client certificates.
//!
//! It is stored in the brokers' records, so it is replicated, audited and backed up like users. The
//! admin API adds a [`Revocation`] to one of 1,024 [`Shard`]s. An extra shard, [`DECLARED`], is the
//! operator's copy of `spec.tls.revocation`. A reader caches a [`List`] and fetches only changed
//! shards. The list also contains revoked keys ([`KeyId`]). A used enrolment token is a separate
//! record ([`SpentToken`]).
//!
//! Shared by the broker and the operator. It is pure: no sockets, clock or randomness.

mod entry;
mod id;
mod list;
mod revoke;
mod revoked_keys;
mod serial;
mod shard;
mod spent_token;

pub use entry::{EXPIRY_GRACE_SECONDS, NotRevocable, Reason, Revocation};
pub use id::{CertificateId, IssuerId};
pub use list::{List, ListChanges, ListQuery, shard_fingerprint};
pub use revoke::{REQUEST_ENTRIES_MAX, RevokeRequest, Revoked, revoke};
pub use revoked_keys::KeyId;
pub use serial::Serial;
pub use shard::{DECLARED, SHARD_COUNT, Shard};
pub use spent_token::SpentToken;
