//! Compiles `spec.tls.revocation` into a record, and tracks the brokers' revocation list. Pure.

use broker_admin_api::{BrokerState, BrokerStatus};
use broker_policy::{Record, RecordKey};
use broker_revocation::{DECLARED, REVOCATION_LEVEL, Reason, Revocation, Shard};
use operator_api::cluster::{RevocationReason, RevokedCertificate};

use super::BrokerStatuses;
use crate::cluster::REMOVE_CAP;
use crate::policy::{CompiledPolicy, Problem, ProblemReason};

/// The prefix of every problem message from this module.
const FIELD: &str = "spec.tls.revocation.certificates";

/// The broker to query for the revocation list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListSource {
    /// The leader's name.
    pub broker: String,
    /// A value that changes with its revocation list.
    pub list_version: u64,
}

impl ListSource {
    /// `None` without a leader that serves: one that is still starting may not have read its list.
    pub(super) fn of(survey: &BrokerStatuses) -> Option<Self> {
        let (broker, status) = survey.leader()?;
        let serves = matches!(status.state, BrokerState::Serving | BrokerState::Draining);
        serves.then(|| Self {
            broker: broker.to_owned(),
            list_version: status.policy.revocation_mark,
        })
    }
}

/// The declared part of the list.
#[derive(Debug, Default)]
pub(super) struct Declared {
    wanted: Vec<RevokedCertificate>,
    record: Option<Record>,
    problems: Vec<Problem>,
    /// Whether the brokers support revocation; `None` until they report their feature level.
    pub(super) is_supported: Option<bool>,
}

impl Declared {
    /// Returns whether the policy may change. An invalid entry does not affect the others.
    pub(super) fn set_desired(&mut self, wanted: &[RevokedCertificate]) -> bool {
        if self.wanted == wanted {
            return false;
        }
        self.problems.clear();
        let mut entries = Vec::new();
        for (index, certificate) in wanted.iter().enumerate() {
            match parse_revocation(certificate) {
                Ok(entry) => entries.push(entry),
                Err(advice) => self.problems.push(Problem::new(
                    ProblemReason::InvalidSpec,
                    format!("{FIELD}[{index}].serialNumber: {advice}"),
                )),
            }
        }
        // The CRD schema keeps the list far below the record size limit.
        let shard = (!entries.is_empty()).then(|| Shard::declared(entries));
        self.record = shard.and_then(|shard| Record::of(&shard).ok());
        self.wanted = wanted.to_vec();
        true
    }

    /// The feature level that the list needs, unless it is empty.
    pub(super) fn required_level(&self) -> Option<u32> {
        self.record.is_some().then_some(REVOCATION_LEVEL)
    }

    /// Records the cluster's feature level. Returns whether the policy may change.
    pub(super) fn update_feature_level(&mut self, survey: &BrokerStatuses) -> bool {
        let knows = |status: &BrokerStatus| status.cluster_feature_level >= REVOCATION_LEVEL;
        let before = self.is_supported;
        if survey.by_broker.values().any(knows) {
            self.is_supported = Some(true);
        } else if survey.leader().is_some() {
            // A broker that is still joining doesn't know the level.
            self.is_supported.get_or_insert(false);
        }
        self.is_supported != before && !self.wanted.is_empty()
    }

    /// Replaces the record and its problems in a policy.
    pub(super) fn add_to(&self, policy: &mut CompiledPolicy) {
        policy.problems.retain(|problem| !problem.message.starts_with(FIELD));
        policy.problems.extend(self.problems.iter().cloned());
        let mut record = self.record.clone();
        if self.is_supported == Some(false) && record.take().is_some() {
            let message = format!(
                "{FIELD} is not enforced: the brokers need feature level {REVOCATION_LEVEL}. Upgrade \
                 all brokers, and {REMOVE_CAP} if it is set"
            );
            policy.problems.push(Problem::new(ProblemReason::BrokersTooOld, message));
        }
        let key = RecordKey::of::<Shard>(DECLARED);
        if policy.records.get(&key).map(|present| &**present) == record.as_ref() {
            return;
        }
        let gone = record.is_none().then_some(key);
        if let Ok(records) = policy.records.with_changes(record, gone) {
            policy.records = records;
        }
    }
}

fn parse_revocation(certificate: &RevokedCertificate) -> Result<Revocation, String> {
    let reason = match certificate.reason {
        None => Reason::Unspecified,
        Some(RevocationReason::KeyCompromise) => Reason::KeyCompromise,
        Some(RevocationReason::AffiliationChanged) => Reason::AffiliationChanged,
        Some(RevocationReason::Superseded) => Reason::Superseded,
        Some(RevocationReason::CessationOfOperation) => Reason::CessationOfOperation,
        Some(RevocationReason::CertificateHold) => Reason::CertificateHold,
        Some(RevocationReason::PrivilegeWithdrawn) => Reason::PrivilegeWithdrawn,
    };
    let entry = Revocation::of_serial(certificate.serial_number.parse()?, reason);
    entry.check().map(|()| entry)
}
