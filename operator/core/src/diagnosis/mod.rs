//! Cluster diagnosis for `kubectl mqtt` and the console: health, prioritised problems, reasons for
//! unready objects, and redaction of reports. Pure.

mod brokers;
mod conditions;
mod console_findings;
#[cfg(test)]
mod diagnosis_test;
mod effects;
mod evidence;
mod objects;
mod output;
mod redact;

use serde::Serialize;

pub use console_findings::Findings;
pub use evidence::{BrokerEvidence, Evidence, PodEvidence};
pub use objects::Dependent;
pub use output::{Named, Overview, Why};
pub use redact::{Redactor, redact_object};

/// The overall health of a cluster, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Health {
    /// There is no quorum, or no broker accepts clients.
    Down,
    /// Clients are served, but there is a fault or a change in progress.
    Degraded,
    /// There are warnings at most.
    Healthy,
}

/// The severity of a symptom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Severity {
    /// The object does not match its spec.
    Problem,
    /// The object works, but needs attention.
    Warning,
}

/// The component that a symptom affects. Causes sort before their effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Area {
    /// The operator is not reconciling.
    Operator,
    /// A manifest cannot be applied.
    Spec,
    /// A broker's volume.
    Volume,
    /// A broker's free disk space, stored data or clock.
    Host,
    /// A broker's pod.
    Pod,
    /// A certificate.
    Certificate,
    /// A broker's process, or its links to the others.
    Broker,
    /// Raft membership.
    Membership,
    /// The Raft leader and quorum.
    Quorum,
    /// A rolling update.
    Rollout,
    /// Running brokers that accept no clients.
    Readiness,
    /// Enforcement of the access policy.
    Policy,
    /// An identity provider.
    Source,
    /// Queue capacity.
    Capacity,
    /// An object of a declared kind.
    Integration,
    /// An MqttBackup.
    Backup,
    /// An MqttUser or MqttAcl.
    Rights,
}

/// A single problem or warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Symptom {
    /// Its severity.
    pub severity: Severity,
    /// The affected component.
    pub area: Area,
    /// The object, as `broker/fleet-0`.
    pub object: String,
    /// The description.
    pub message: String,
    /// The next step.
    pub advice: String,
}

impl Symptom {
    fn problem(area: Area, object: &str, message: impl Into<String>, advice: &str) -> Self {
        let (object, message, advice) = (object.to_owned(), message.into(), advice.to_owned());
        Self { severity: Severity::Problem, area, object, message, advice }
    }

    fn into_warning(self) -> Self {
        Self { severity: Severity::Warning, ..self }
    }

    /// Whether it is more than a warning.
    #[must_use]
    pub fn is_problem(&self) -> bool {
        self.severity == Severity::Problem
    }

    /// Whether its object waits. A rollout also waits while nothing is broken.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.is_problem() || self.area == Area::Rollout
    }
}

/// A cluster's health and its prioritised symptoms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Diagnosis {
    /// The state.
    pub health: Health,
    /// Problems before warnings, and causes before effects.
    pub symptoms: Vec<Symptom>,
}

/// Diagnoses a cluster. Broker reports take precedence over its status, which may be stale.
#[must_use]
pub fn diagnose(evidence: &Evidence) -> Diagnosis {
    let mut symptoms = conditions::symptoms(evidence);
    if !evidence.brokers.is_empty() && evidence.brokers.iter().all(|one| one.status().is_some()) {
        symptoms.retain(|symptom| symptom.area != Area::Host);
    }
    symptoms.extend(evidence.brokers.iter().flat_map(|one| brokers::symptoms(evidence, one)));
    symptoms.extend(brokers::reached_limits(evidence));
    // A broken user or backup does not keep the cluster from serving.
    let dependents = evidence.dependents.iter().flat_map(|one| one.symptoms(evidence.now));
    symptoms.extend(dependents.map(Symptom::into_warning));
    conditions::keep_restore_symptoms(evidence, &mut symptoms);
    effects::remove(evidence, &mut symptoms);
    symptoms.extend(brokers::dead_letters(evidence));
    symptoms.sort_by_key(|symptom| (symptom.severity, symptom.area));
    let health = if !evidence.is_available() || !evidence.has_quorum() {
        Health::Down
    } else if symptoms.iter().any(Symptom::is_problem) {
        Health::Degraded
    } else {
        Health::Healthy
    };
    Diagnosis { health, symptoms }
}
