//! The replicated record catalogue: records, ownership, changes and the audit trail.
//!
//! A [`Catalogue`] contains the records of all [`Owner`]s, and an [`Edit`] changes one owner's
//! records. The operator's records also form a [`RecordSet`], which is compared by digests and
//! synchronised with [`Change`]s. A new record kind implements [`Kind`] and is stored as an
//! [`Opaque`].
//!
//! This crate does not interpret records: see [`Content`]. It is pure: no sockets, no clock, no
//! randomness.

mod actor;
pub mod audit;
mod catalogue;
mod change;
mod diff;
mod digest;
mod edit;
mod journal;
mod key;
mod kind;
mod owner;
mod record_set;
mod record_trait;

pub use actor::{Actor, Via};
pub use catalogue::{Catalogue, Label};
pub use change::{Change, ChangeError, Provenance};
pub use diff::{BucketKeys, CHANGE_BYTES_MAX, DiffError, Digests};
pub use digest::{
    BUCKET_COUNT, BucketIndex, Digest, InvalidDigest, REVISION_DIGITS_SHOWN, Revision, bucket_of,
};
pub use edit::{Edit, EditError};
pub use key::{CONTENT_KIND, DYNSEC_STATE_KIND, InvalidKey, RecordKey, RecordKind};
pub use kind::{InvalidOpaque, Kind, Opaque};
pub use owner::{Owner, Ownership};
pub use record_set::RecordSet;
pub use record_trait::{Content, Entry, json_bytes};
