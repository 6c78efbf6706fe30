//! The contents of the published CRL, and its publication schedule.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_revocation::{IssuerId, List, Reason, Revocation};
use jiff::Timestamp;
use operator_api::cluster::Crl;
use operator_api::{AccessObject as _, MqttUser, measure};
use operator_pki::{Authority, CrlEntry, Crls, ensure_crls};

use super::{Follower, MergeSchedule};
use crate::error_chain::with_causes;

/// How often the published CRL is read, to detect modification or deletion.
const LOOK_EVERY_SECONDS: i64 = 600;
/// The retry delay after a failure.
const RETRY_SECONDS: i64 = 10;
/// Rate limit for publications, each of which rewrites the whole CRL.
const BYTES_PER_SECOND: usize = 250_000;

/// A platform's revocation state for one cluster.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    pub(crate) replica: Follower,
    pub(crate) merge_schedule: MergeSchedule,
    pub(crate) schedule: CrlSchedule,
    /// The certificates of deleted users that can still be restored.
    pub(crate) orphaned: Vec<Revocation>,
    /// The certificates of suspended users, with their Secret's version, by user.
    holds: HashMap<String, (Option<String>, Vec<Revocation>)>,
}

impl Revocations {
    /// Records the certificates of suspended users. Calls `read` when a user's `version` changes.
    pub(crate) fn hold_suspended(
        &mut self,
        users: &[Arc<MqttUser>],
        version: impl Fn(&MqttUser) -> Option<String>,
        read: impl Fn(&MqttUser, Reason) -> Vec<Revocation>,
    ) {
        let mut before = std::mem::take(&mut self.holds);
        for user in users.iter().filter(|user| user.spec.suspended && user.team().is_none()) {
            let (name, version) = (user.metadata.name.clone().unwrap_or_default(), version(user));
            let known = before.remove(&name).filter(|known| known.0 == version);
            let read = || (version, read(user, Reason::CertificateHold));
            self.holds.insert(name, known.unwrap_or_else(read));
        }
    }

    /// The CRL to publish, if one is due.
    pub(crate) fn due_crl(
        &self,
        spec: Crl,
        authority: Arc<Authority>,
        now: Timestamp,
    ) -> Option<CrlInput> {
        let mut holds: Vec<_> = self.holds.values().flat_map(|held| held.1.clone()).collect();
        holds.extend_from_slice(&self.orphaned);
        holds.sort_by(|one, other| one.serial.cmp(&other.serial));
        let input = CrlInput { spec, authority, list: Arc::clone(self.replica.list()), holds };
        (self.replica.is_synced() && self.schedule.is_due(&input, now)).then_some(input)
    }
}

/// All inputs of a CRL.
#[derive(Debug, Clone)]
pub(crate) struct CrlInput {
    spec: Crl,
    authority: Arc<Authority>,
    list: Arc<List>,
    /// The certificates of suspended and deleted users, sorted by serial number.
    holds: Vec<Revocation>,
}

impl CrlInput {
    /// Returns the `published` CRL if it is still current, or signs a new one. Runs on a separate
    /// thread, because large CRLs are slow.
    ///
    /// # Errors
    /// A description of the signing failure.
    pub(crate) async fn sign(self, published: String, now: Timestamp) -> Result<Crls, String> {
        let signing = tokio::task::spawn_blocking(move || {
            let lifetime =
                measure::duration(&self.spec.lifetime).unwrap_or(Duration::from_hours(168));
            ensure_crls(&published, &self.authority, |name| self.entries(name), lifetime, now)
        });
        signing.await.map_err(|error| with_causes(&error))?.map_err(|error| with_causes(&error))
    }

    /// A revocation takes precedence over a hold on the same certificate.
    fn entries(&self, issuer: &[u8]) -> Vec<CrlEntry> {
        let issuer = IssuerId::of_name(issuer);
        let all = self.list.entries().chain(&self.holds);
        let own = all.filter(|entry| entry.issuer.is_none_or(|named| named == issuer));
        own.map(|entry| CrlEntry {
            serial: entry.serial.as_bytes().to_vec(),
            reason: entry.reason.code(),
            revoked_at: entry.revoked_at,
        })
        .collect()
    }

    fn is_equivalent(&self, other: &Self) -> bool {
        (&self.spec, self.list.fingerprint(), &self.holds)
            == (&other.spec, other.list.fingerprint(), &other.holds)
            && self.authority == other.authority
    }
}

/// When a platform publishes next. Times are Unix seconds.
#[derive(Debug, Clone, Default)]
pub(crate) struct CrlSchedule {
    published: Option<CrlInput>,
    check_at: i64,
    not_before: i64,
}

impl CrlSchedule {
    /// Whether the published CRL may differ from this one.
    fn is_due(&self, input: &CrlInput, now: Timestamp) -> bool {
        let is_same =
            self.published.as_ref().is_some_and(|published| published.is_equivalent(input));
        now.as_second() >= self.not_before && (!is_same || now.as_second() >= self.check_at)
    }

    /// Records an attempt; `published` is `None` if it failed.
    pub(crate) fn record_attempt(
        &mut self,
        input: CrlInput,
        published: Option<&Crls>,
        now: Timestamp,
    ) {
        let now = now.as_second();
        *self = match published {
            None => Self { not_before: now + RETRY_SECONDS, ..Self::default() },
            Some(crls) => Self {
                published: Some(input),
                check_at: crls.renew_at.as_second().min(now + LOOK_EVERY_SECONDS),
                not_before: now + (crls.pem.len() / BYTES_PER_SECOND) as i64,
            },
        };
    }
}
