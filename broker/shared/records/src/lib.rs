//! The catalogue that brokers replicate: records with owners, their changes, and the audit trail.
//!
//! A [`Catalogue`] holds the records of all [`Owner`]s, and an [`Edit`] changes those of one. The
//! operator's share is also a [`RecordSet`], which two parties compare by digests and equalise by
//! [`Change`]s. A new kind of record implements [`Kind`] and travels as an [`Opaque`].
//!
//! This crate doesn't know what a record means: see [`Content`]. It is pure: no sockets, no clock, no
//! randomness.

mod actor;
pub mod audit;
mod catalogue;
mod change;
mod content;
mod diff;
mod digest;
mod edit;
mod journal;
mod key;
mod kind;
mod owner;
mod record_set;

pub use actor::{Actor, Via};
pub use catalogue::{Catalogue, Label};
pub use change::{Change, ChangeError, Provenance};
pub use content::{Content, Entry, json_bytes};
pub use diff::{BucketKeys, CHANGE_BYTES_MAX, DiffError, Digests};
pub use digest::{
    BUCKET_COUNT, BucketIndex, Digest, InvalidDigest, REVISION_DIGITS_SHOWN, Revision, bucket_of,
};
pub use edit::{Edit, EditError};
pub use key::{CONTENT_KIND, InvalidKey, RecordKey, RecordKind};
pub use kind::{InvalidOpaque, Kind, Opaque};
pub use owner::{Owner, Ownership};
pub use record_set::RecordSet;
