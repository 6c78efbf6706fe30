//! The record kind that stores one shard of the revocation list. Pure.

use broker_policy::records::Kind;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::entry::{Reason, Revocation};
use crate::id::IssuerId;
use crate::serial::Serial;

/// The number of shards that the admin API writes. At 100,000 entries a shard is about 10 kB, which
/// each new entry adds to the Raft log.
pub const SHARD_COUNT: usize = 1_024;
/// The name of the shard that the operator owns.
pub const DECLARED: &str = "declared";

/// A shard of the revocation list: the record `revoked/NAME`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Shard {
    /// Its number as three hexadecimal digits, or [`DECLARED`].
    pub(crate) name: String,
    /// Sorted by serial number and issuer. Stored as arrays, which halves the record size.
    #[serde(serialize_with = "write_rows", deserialize_with = "read_rows")]
    #[schemars(with = "Vec<(Serial, Option<IssuerId>, Reason, Option<i64>, Option<i64>)>")]
    pub(crate) entries: Vec<Revocation>,
}

impl Shard {
    /// Builds the operator's shard, keeping the first of any duplicates.
    pub fn declared(mut entries: Vec<Revocation>) -> Self {
        let keys: Vec<_> = entries.iter().filter_map(Revocation::with_embedded_key).collect();
        entries.extend(keys);
        entries.sort_by(|one, other| one.sort_key().cmp(&other.sort_key()));
        entries.dedup_by(|one, other| one.sort_key() == other.sort_key());
        Self { name: DECLARED.to_owned(), entries }
    }

    /// The name of the shard with this number. [`SHARD_COUNT`] is the number of [`DECLARED`].
    pub fn name_of(number: usize) -> String {
        if number < SHARD_COUNT { format!("{number:03x}") } else { DECLARED.to_owned() }
    }

    /// The number of the shard with this name.
    pub fn number_of(name: &str) -> Option<usize> {
        let number =
            if name == DECLARED { SHARD_COUNT } else { usize::from_str_radix(name, 16).ok()? };
        (Self::name_of(number) == name).then_some(number)
    }

    /// Its entries.
    pub fn entries(&self) -> &[Revocation] {
        &self.entries
    }

    /// The entries with this serial number.
    pub(crate) fn with_serial(&self, serial: &Serial) -> &[Revocation] {
        let first = self.entries.partition_point(|entry| entry.serial < *serial);
        let rest = &self.entries[first..];
        &rest[..rest.partition_point(|entry| entry.serial == *serial)]
    }
}

impl Kind for Shard {
    const KIND: &'static str = "revoked";

    fn name(&self) -> &str {
        &self.name
    }

    fn validate(&self) -> Result<(), String> {
        Self::number_of(&self.name).ok_or("name the shard 000 to 3ff, or declared")?;
        let is_sorted = self.entries.is_sorted_by(|one, other| one.sort_key() < other.sort_key());
        if is_sorted { Ok(()) } else { Err("sort the entries by serial number".to_owned()) }
    }
}

fn write_rows<S: Serializer>(entries: &[Revocation], serializer: S) -> Result<S::Ok, S::Error> {
    let rows = entries.iter();
    serializer
        .collect_seq(rows.map(|e| (&e.serial, e.issuer, e.reason, e.revoked_at, e.expires_at)))
}

fn read_rows<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Revocation>, D::Error> {
    let rows = Vec::deserialize(deserializer)?.into_iter();
    let entries = rows.map(|(serial, issuer, reason, revoked_at, expires_at)| Revocation {
        serial,
        issuer,
        reason,
        revoked_at,
        expires_at,
    });
    Ok(entries.collect())
}
