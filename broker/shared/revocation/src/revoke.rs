//! Converts a revocation request to a record edit. Pure.

use std::collections::BTreeMap;

use broker_policy::records::Owner;
use broker_policy::{Edit, Policy, Record, RecordKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::entry::{Reason, Revocation};
use crate::shard::{SHARD_COUNT, Shard};

/// The maximum number of entries per request.
pub const REQUEST_ENTRIES_MAX: usize = 10_000;
/// The maximum number of entries per shard, about a million in total. More are rejected.
const SHARD_ENTRIES_MAX: usize = 1_200;
/// Revoked keys are never removed, so replacing the CA would not free capacity.
const FULL: &str = "the list of revoked certificates is full: disable the users instead, or wait \
                    until listed certificates expire";

/// Body of `POST /v1/revocations`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeRequest {
    /// At most [`REQUEST_ENTRIES_MAX`]. If empty, the request removes all expired entries.
    pub certificates: Vec<Revocation>,
    /// Respond after the commit, without waiting for the brokers to enforce it.
    #[serde(default)]
    pub no_wait: bool,
}

/// Response to a [`RevokeRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revoked {
    /// The number of certificates added, excluding keys. The rest were already revoked or expired.
    pub added: usize,
    /// Whether every broker has confirmed the revocation and closed the affected connections.
    pub enforced: bool,
}

/// Returns the edit that revokes the certificates at Unix time `now`, and the number added. Expired
/// entries are removed from the affected shards only if `is_date_confirmed`, because a fast clock
/// would otherwise make revoked certificates valid again.
///
/// # Errors
/// A message with the remedy. Nothing is revoked.
pub fn revoke(
    policy: &Policy,
    certificates: &[Revocation],
    now: i64,
    is_date_confirmed: bool,
) -> Result<(Edit, usize), String> {
    if certificates.len() > REQUEST_ENTRIES_MAX {
        return Err(format!("send at most {REQUEST_ENTRIES_MAX} certificates in one request"));
    }
    let mut by_shard: BTreeMap<usize, Vec<&Revocation>> = BTreeMap::new();
    let keys: Vec<_> = certificates.iter().filter_map(Revocation::with_embedded_key).collect();
    for certificate in certificates.iter().chain(&keys) {
        certificate.check()?;
        if certificate.reason == Reason::CertificateHold {
            return Err("revocation is permanent: for certificateHold, suspend the user".to_owned());
        }
        by_shard.entry(certificate.id().shard()).or_default().push(certificate);
    }
    if certificates.is_empty() {
        by_shard.extend((0..SHARD_COUNT).map(|number| (number, Vec::new())));
    }
    let is_needed = |entry: &Revocation| !(is_date_confirmed && entry.has_expired(now));
    let (mut edit, mut added) = (Edit::new(Owner::Console), 0);
    for (number, new) in by_shard {
        let name = Shard::name_of(number);
        let mut entries = policy.get::<Shard>(&name).map(|old| old.entries).unwrap_or_default();
        let before = entries.len();
        entries.retain(is_needed);
        let kept = entries.len();
        for entry in new.into_iter().filter(|entry| is_needed(entry)) {
            if let Err(at) =
                entries.binary_search_by(|other| other.sort_key().cmp(&entry.sort_key()))
            {
                entries.insert(at, Revocation { revoked_at: Some(now), ..entry.clone() });
                added += usize::from(!entry.is_key());
            }
        }
        if entries.len() > SHARD_ENTRIES_MAX {
            return Err(FULL.to_owned());
        }
        if (before, entries.len()) == (kept, kept) {
            continue;
        }
        edit = match entries.is_empty() {
            true => edit.remove(RecordKey::of::<Shard>(&name)),
            false => edit.put(Record::of(&Shard { name, entries }).map_err(|e| e.to_string())?),
        };
    }
    Ok((edit, added))
}
