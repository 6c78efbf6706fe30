//! Compiles `spec.tls.revocation` into a record, and tracks the brokers' revocation list. Pure.

use broker_admin_api::BrokerState;
use broker_policy::{Record, RecordKey};
use broker_revocation::{DECLARED, Reason, Revocation, Shard};
use operator_api::cluster::{RevocationReason, RevokedCertificate};

use super::BrokerStatuses;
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

    /// Replaces the record and its problems in a policy.
    pub(super) fn add_to(&self, policy: &mut CompiledPolicy) {
        policy.problems.retain(|problem| !problem.message.starts_with(FIELD));
        policy.problems.extend(self.problems.iter().cloned());
        let record = self.record.clone();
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
