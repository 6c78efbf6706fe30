//! Pushes changed policy records to the brokers. IO.

use std::collections::HashSet;

use broker_admin_api::{Reason, RightsKind, RightsName, RightsRecord};
use broker_policy::records::Ownership;
use broker_policy::{
    BucketKeys, DiffError, PolicyChange, PolicyDigests, Record, RecordKey, RecordKind, RecordSet,
    Revision,
};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use operator_core::access_control::{BrokerStatuses, Driver, FailureKind, PushFailure};
use operator_core::kinds::{Kind, is_module_record};
use operator_core::policy::Provenances;

use super::now;
use super::owners::{Owners, owned_by_others};
use crate::broker_admin::{AdminError, BrokerAdmin, BrokerEndpoint};
use crate::random;

/// Records in one change: some hundred kilobytes.
pub(super) const RECORDS_PER_CHANGE: usize = 500;
/// Records that are read in one request. Each has up to 1 MiB, and twice that in JSON.
const RECORDS_PER_READ: usize = 7;
/// Buckets that are read at the same time.
const BUCKETS_AT_ONCE: usize = 16;
/// Maximum number of comparisons if the policy changes concurrently.
const ATTEMPTS: usize = 4;

/// Statistics of a push.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pushed {
    /// Records added or replaced.
    pub upserts: usize,
    /// Records removed.
    pub removals: usize,
    /// The number of change requests.
    pub changes: usize,
}

impl Pushed {
    /// Records added, replaced or removed; 0 when the brokers had the policy already.
    #[must_use]
    pub const fn records(&self) -> usize {
        self.upserts + self.removals
    }
}

/// Why a policy did not reach the brokers.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    /// No broker is reachable, or there is no leader. Retry later.
    #[error("no broker accepts the policy")]
    NoBroker {
        /// The last broker's error; `None` if there were no brokers.
        source: Option<Box<AdminError>>,
    },
    /// The brokers refused the change itself.
    #[error("the brokers refused the policy")]
    Refused {
        /// The refusal.
        source: Box<AdminError>,
    },
    /// Another writer kept changing the policy.
    #[error(
        "the policy on the brokers kept changing during comparison; is another operator running?"
    )]
    Contended,
    /// Others own some of the records. The policy can be pushed without them.
    #[error("another writer keeps taking ownership of names in the policy")]
    Owned(Vec<Ownership>),
    /// The push would remove these integrations and their queues. The driver must see them first.
    #[error("the integrations on the brokers kept changing while they were compared")]
    Unseen(Vec<Record>),
}

impl SyncError {
    /// The condition reason.
    #[must_use]
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::NoBroker { .. } => "NoBrokerTakesPolicy",
            Self::Refused { .. } => "PolicyRefused",
            Self::Contended | Self::Owned(_) | Self::Unseen(_) => "PolicyContended",
        }
    }

    /// The message for each pending object. Unlike [`with_causes`](Self::with_causes), it is stable across
    /// retries, so that ten thousand statuses are not rewritten each time.
    #[must_use]
    pub fn summary(&self) -> String {
        match self {
            Self::NoBroker { .. } => {
                format!("{self} now; see the cluster's PolicyInSync condition")
            }
            Self::Refused { .. } | Self::Contended | Self::Owned(_) | Self::Unseen(_) => {
                self.with_causes()
            }
        }
    }

    /// The message, followed by those of its sources.
    #[must_use]
    pub fn with_causes(&self) -> String {
        match self {
            Self::NoBroker { source: Some(source) } | Self::Refused { source } => {
                format!("{self}: {}", source.with_causes())
            }
            _ => self.to_string(),
        }
    }
}

impl From<&SyncError> for PushFailure {
    fn from(error: &SyncError) -> Self {
        let kind = match error {
            SyncError::NoBroker { .. } => FailureKind::NoBroker,
            SyncError::Refused { .. } => FailureKind::Refused,
            SyncError::Contended | SyncError::Owned(_) | SyncError::Unseen(_) => {
                FailureKind::Contended
            }
        };
        Self { kind, reason: error.reason(), summary: error.summary(), detail: error.with_causes() }
    }
}

/// Syncs one cluster's policy to its brokers.
#[derive(Debug, Default)]
pub struct PolicySync {
    /// The brokers' last known records.
    known: Option<RecordSet>,
    /// The records that differed when the brokers were asked.
    differing: Option<HashSet<RecordKey>>,
    /// The integrations that the driver has seen during this push.
    loaded_integrations: HashSet<RecordKey>,
    pub(super) owners: Owners,
}

/// Why one attempt did not succeed.
enum Attempt {
    /// The policy changed concurrently: compare again.
    Moved,
    /// This broker failed; another may succeed.
    NextBroker(Box<AdminError>),
    /// Every broker would reject the change.
    Refused(Box<AdminError>),
    /// It would remove or replace these integrations.
    Unseen(Vec<Record>),
    /// Others own these records.
    Owned(Vec<Ownership>),
}

impl PolicySync {
    /// Pushes the driver's policy through the `brokers` that answered `survey`, and gives the driver the result.
    ///
    /// Returns `None` if no push is due, or if it failed: see [`Driver::failure`] and [`Driver::retry_in`].
    pub async fn push_if_pending(
        &mut self,
        driver: &mut Driver,
        admin: &dyn BrokerAdmin,
        brokers: &[BrokerEndpoint],
        survey: &BrokerStatuses,
    ) -> Option<Pushed> {
        let endpoint = |name: &str| brokers.iter().find(|broker| broker.name == name).cloned();
        let order: Vec<_> = survey.names_leader_first().into_iter().filter_map(endpoint).collect();
        let (mut applied, mut attempts) = (survey.applied_revision(), 1..ATTEMPTS);
        self.loaded_integrations.clear();
        let result = loop {
            let (records, provenances) = (driver.records_to_push(now())?, driver.provenances());
            match self.push(admin, &order, records, provenances.as_ref(), applied.take()).await {
                Err(SyncError::Owned(owned)) if attempts.next().is_some() => {
                    driver.record_owners(&[], &owned)
                }
                Err(SyncError::Unseen(running)) if attempts.next().is_some() => {
                    self.loaded_integrations.extend(running.iter().map(Record::key));
                    driver.load_integrations(running);
                }
                result => break result,
            }
        };
        if let Some(differing) = self.differing_keys() {
            driver.record_differences(survey, differing);
        }
        match &result {
            Ok(_) => driver.on_pushed(),
            Err(error) => driver.on_push_failed(error.into(), now(), random::fraction()),
        }
        result.ok()
    }

    /// Makes the brokers' policy equal to `desired`. Sends nothing if it already is.
    ///
    /// `brokers` are tried in order (put the leader first to save a hop). `applied` is a revision
    /// recently observed on one of them, if any. Idempotent and cancel-safe.
    ///
    /// # Errors
    /// [`SyncError`]. Some of the changes may already be committed.
    pub async fn push(
        &mut self,
        admin: &dyn BrokerAdmin,
        brokers: &[BrokerEndpoint],
        desired: &RecordSet,
        provenances: Option<&Provenances<'_>>,
        applied: Option<Revision>,
    ) -> Result<Pushed, SyncError> {
        if applied == Some(desired.revision()) {
            self.known = Some(desired.clone());
            self.differing = None;
            return Ok(Pushed::default());
        }
        if self.known.as_ref().map(RecordSet::revision) != applied {
            self.known = None;
        }
        let mut last = None;
        for broker in brokers {
            for _ in 0..ATTEMPTS {
                match self.push_to(admin, broker, desired, provenances).await {
                    Ok(pushed) => return Ok(pushed),
                    Err(Attempt::Moved) => {
                        self.known = None;
                        last = None;
                    }
                    Err(Attempt::NextBroker(source)) => {
                        last = Some(source);
                        break;
                    }
                    Err(Attempt::Refused(source)) => return Err(SyncError::Refused { source }),
                    Err(Attempt::Unseen(running)) => return Err(SyncError::Unseen(running)),
                    Err(Attempt::Owned(owned)) => return Err(SyncError::Owned(owned)),
                }
            }
            if last.is_none() {
                return Err(SyncError::Contended);
            }
        }
        Err(SyncError::NoBroker { source: last })
    }

    /// The keys of all records found to differ since the brokers were last in sync; `None` if they
    /// have not been compared.
    #[must_use]
    pub const fn differing_keys(&self) -> Option<&HashSet<RecordKey>> {
        self.differing.as_ref()
    }

    /// Reads the integrations that the changes would remove or must follow, with their modules, unless the driver has seen them.
    async fn fetch_unseen_records(
        &self,
        admin: &dyn BrokerAdmin,
        broker: &BrokerEndpoint,
        changes: &[PolicyChange],
    ) -> Result<(), Attempt> {
        let mut unseen: Vec<_> =
            changes.iter().flat_map(|change| change.removals.clone()).collect();
        let replaced = changes.iter().flat_map(|change| &change.upserts).map(Record::key);
        let follows =
            |key: &RecordKey| Kind::of_record(key).is_some_and(|it| it.traits.needs_active_record);
        unseen.extend(replaced.filter(follows));
        let is_declared = |key: &RecordKey| Kind::of_record(key).is_some() || is_module_record(key);
        unseen.retain(|key| is_declared(key) && !self.loaded_integrations.contains(key));
        let mut running = Vec::new();
        for keys in unseen.chunks(RECORDS_PER_READ) {
            running.extend(admin.policy_records(broker, keys).await.map_err(classify_error)?);
        }
        if running.is_empty() { Ok(()) } else { Err(Attempt::Unseen(running)) }
    }

    async fn push_to(
        &mut self,
        admin: &dyn BrokerAdmin,
        broker: &BrokerEndpoint,
        desired: &RecordSet,
        provenances: Option<&Provenances<'_>>,
    ) -> Result<Pushed, Attempt> {
        let known = self.known.take();
        let changes = match &known {
            Some(known) => changes_from_known(desired, known)?,
            None => {
                let changes = changes_from_broker(admin, broker, desired).await?;
                self.fetch_unseen_records(admin, broker, &changes).await?;
                let differing = self.differing.get_or_insert_default();
                differing.extend(changes.iter().flat_map(keys_of));
                changes
            }
        };
        let mut pushed = Pushed::default();
        let mut changes = changes.into_iter();
        while let Some(mut change) = changes.next() {
            let trace = |key| provenances?.of(&key, known.as_ref()).map(|found| (key, found));
            change.provenance = keys_of(&change).filter_map(trace).collect();
            if let Err(error) = admin.change_policy(broker, &change).await {
                if error.reason() != Some(Reason::OwnedByAnother) {
                    return Err(classify_error(error));
                }
                let unsent = changes.as_slice().iter().chain([&change]);
                let keys: Vec<RecordKey> = unsent.flat_map(keys_of).collect();
                let owned = owned_by_others(admin, broker, &keys).await.map_err(classify_error)?;
                return Err(if owned.is_empty() { Attempt::Moved } else { Attempt::Owned(owned) });
            }
            pushed.upserts += change.upserts.len();
            pushed.removals += change.removals.len();
            pushed.changes += 1;
        }
        self.known = Some(desired.clone());
        Ok(pushed)
    }
}

/// Reads the input of [`Driver::load_access_records`] from the leader. A failure counts as a failed push.
pub async fn fetch_access_records(
    driver: &mut Driver,
    admin: &dyn BrokerAdmin,
    brokers: &[BrokerEndpoint],
    survey: &BrokerStatuses,
) -> bool {
    let Some(desired) = driver.records_to_push(now()) else { return false };
    // A follower may lack the last records.
    let leader = survey.applied_revision().and(survey.names_leader_first().first().copied());
    let error = match brokers.iter().find(|broker| Some(&*broker.name) == leader) {
        None => SyncError::NoBroker { source: None },
        Some(leader) => match differing_access(admin, leader, desired).await {
            Ok(running) => {
                driver.load_access_records(running);
                return true;
            }
            Err(Attempt::NextBroker(source) | Attempt::Refused(source)) => {
                SyncError::NoBroker { source: Some(source) }
            }
            Err(_) => SyncError::Contended,
        },
    };
    driver.on_push_failed((&error).into(), now(), random::fraction());
    false
}

async fn differing_access(
    admin: &dyn BrokerAdmin,
    broker: &BrokerEndpoint,
    desired: &RecordSet,
) -> Result<Vec<(RecordKey, Option<RightsRecord>)>, Attempt> {
    let changes = changes_from_broker(admin, broker, desired).await?;
    let (keys, mut running) = (Vec::from_iter(changes.iter().flat_map(keys_of)), Vec::new());
    for key in keys {
        let kind = match key.kind() {
            RecordKind::Client => RightsKind::User,
            RecordKind::Group => RightsKind::Group,
            RecordKind::Role => RightsKind::Role,
            RecordKind::Settings | RecordKind::Other => continue,
        };
        match admin.access_record(broker, &RightsName { kind, name: key.name().into() }).await {
            Ok(record) => running.push((key, Some(record))),
            Err(error) if error.reason() == Some(Reason::NotFound) => running.push((key, None)),
            Err(error) => return Err(classify_error(error)),
        }
    }
    Ok(running)
}

/// Computes the changes from the brokers' known records, without a request.
fn changes_from_known(
    desired: &RecordSet,
    known: &RecordSet,
) -> Result<Vec<PolicyChange>, Attempt> {
    let theirs = known.digests();
    let buckets = desired.differing_buckets(&theirs).map_err(|_| Attempt::Moved)?;
    let keys: Vec<BucketKeys> = buckets.into_iter().map(|index| known.bucket_keys(index)).collect();
    changes_from_digests(desired, &theirs, &keys)
}

async fn changes_from_broker(
    admin: &dyn BrokerAdmin,
    broker: &BrokerEndpoint,
    desired: &RecordSet,
) -> Result<Vec<PolicyChange>, Attempt> {
    let theirs = admin.policy_digests(broker).await.map_err(classify_error)?;
    if theirs.revision == desired.revision() {
        return Ok(Vec::new());
    }
    let buckets = desired.differing_buckets(&theirs).map_err(|_| Attempt::Moved)?;
    let keys: Vec<BucketKeys> = stream::iter(buckets)
        .map(|index| admin.policy_bucket(broker, index))
        .buffer_unordered(BUCKETS_AT_ONCE)
        .try_collect()
        .await
        .map_err(classify_error)?;
    changes_from_digests(desired, &theirs, &keys)
}

fn changes_from_digests(
    desired: &RecordSet,
    theirs: &PolicyDigests,
    keys: &[BucketKeys],
) -> Result<Vec<PolicyChange>, Attempt> {
    desired.changes_for(theirs, keys, RECORDS_PER_CHANGE).map_err(|error| match error {
        DiffError::InconsistentDigests { .. }
        | DiffError::MissingBucket { .. }
        | DiffError::StaleBucket { .. } => Attempt::Moved,
    })
}

fn keys_of(change: &PolicyChange) -> impl Iterator<Item = RecordKey> {
    change.upserts.iter().map(Record::key).chain(change.removals.iter().cloned())
}

fn classify_error(error: AdminError) -> Attempt {
    match error.reason() {
        Some(Reason::RevisionMismatch) => Attempt::Moved,
        Some(Reason::BadRequest | Reason::InvalidField | Reason::PayloadTooLarge) => {
            Attempt::Refused(Box::new(error))
        }
        _ => Attempt::NextBroker(Box::new(error)),
    }
}
