//! Aliases of the generic [`broker_records`] types for this crate's [`Record`].

use crate::record::{InvalidRecord, Record};

/// Records in buckets with digests.
pub type RecordSet = broker_records::RecordSet<Record>;
/// The records of all owners.
pub type Catalogue = broker_records::Catalogue<Record>;
/// A change of the operator's records, from one revision to another.
pub type PolicyChange = broker_records::Change<Record>;
/// Why a [`PolicyChange`] was rejected.
pub type ChangeError = broker_records::ChangeError<InvalidRecord>;
/// A change of one owner's records.
pub type Edit = broker_records::Edit<Record>;
/// Why an [`Edit`] was rejected.
pub type EditError = broker_records::EditError<InvalidRecord>;

pub(crate) type Entry = broker_records::Entry<Record>;
