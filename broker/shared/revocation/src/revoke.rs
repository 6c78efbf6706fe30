//! From a request to an edit of the records. Pure.

use std::collections::BTreeMap;

use broker_policy::records::Owner;
use broker_policy::{Edit, Policy, Record, RecordKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::entry::{Reason, Revocation};
use crate::shard::{SHARD_COUNT, Shard};

/// Most entries of one request.
pub const REQUEST_ENTRIES_MAX: usize = 10_000;
/// Most entries of one shard, which makes about a million in all. A further one is refused.
const SHARD_ENTRIES_MAX: usize = 1_200;
/// Keys never leave the list, so another CA would free no place.
const FULL: &str = "the list of revoked certificates is full: disable the users instead, or wait \
                    until listed certificates expire";

/// Body of `POST /v1/revocations`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeRequest {
    /// At most [`REQUEST_ENTRIES_MAX`]. Without any, the request removes all lapsed entries.
    pub certificates: Vec<Revocation>,
    /// Answers after the commit, and doesn't wait for the brokers to enforce it.
    #[serde(default)]
    pub no_wait: bool,
}

/// Answer to a [`RevokeRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revoked {
    /// The new certificates, without keys. The others were listed before, or have expired.
    pub added: usize,
    /// Whether every broker has confirmed that it refuses them and has closed their connections.
    pub enforced: bool,
}

/// The edit that lists the certificates at the Unix second `now`, and how many of them are new.
/// Lapsed entries leave the shards that it touches.
///
/// # Errors
/// A sentence that says what to change. Nothing is listed then.
pub fn revoke(
    policy: &Policy,
    certificates: &[Revocation],
    now: i64,
) -> Result<(Edit, usize), String> {
    if certificates.len() > REQUEST_ENTRIES_MAX {
        return Err(format!("send at most {REQUEST_ENTRIES_MAX} certificates in one request"));
    }
    let mut by_shard: BTreeMap<usize, Vec<&Revocation>> = BTreeMap::new();
    let keys: Vec<_> = certificates.iter().filter_map(Revocation::with_named_key).collect();
    for certificate in certificates.iter().chain(&keys) {
        certificate.check()?;
        if certificate.reason == Reason::CertificateHold {
            return Err("a revocation is final: for certificateHold, suspend the user".to_owned());
        }
        by_shard.entry(certificate.id().shard()).or_default().push(certificate);
    }
    if certificates.is_empty() {
        by_shard.extend((0..SHARD_COUNT).map(|number| (number, Vec::new())));
    }
    let (mut edit, mut added) = (Edit::new(Owner::Console), 0);
    for (number, new) in by_shard {
        let name = Shard::name_of(number);
        let mut entries = policy.get::<Shard>(&name).map(|old| old.entries).unwrap_or_default();
        let before = entries.len();
        entries.retain(|entry| !entry.has_lapsed(now));
        let kept = entries.len();
        for entry in new.into_iter().filter(|entry| !entry.has_lapsed(now)) {
            if let Err(at) = entries.binary_search_by(|other| other.key().cmp(&entry.key())) {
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
