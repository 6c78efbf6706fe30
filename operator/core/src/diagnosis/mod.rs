//! The decisions of `kubectl mqtt` and the console's overview: whether a cluster is well, which problem
//! comes first, why an object waits, and which text must stay out of a report. Pure.

mod answers;
mod brokers;
mod conditions;
#[cfg(test)]
mod diagnosis_test;
mod evidence;
mod findings;
mod objects;
mod redact;

use serde::Serialize;

pub use answers::{Named, Overview, Why};
pub use evidence::{BrokerEvidence, Evidence, PodEvidence};
pub use findings::Findings;
pub use objects::Dependent;
pub use redact::{Redactor, redact_object};

/// The state of a cluster in one word. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Health {
    /// No broker takes clients.
    Down,
    /// Clients are served, but something is broken or under way.
    Degraded,
    /// There are warnings at most.
    Healthy,
}

/// The weight of a symptom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Severity {
    /// The object is not as its spec says.
    Problem,
    /// The object works, but needs attention.
    Warning,
}

/// The place of a symptom. Causes come before their effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Area {
    /// The operator does not act.
    Operator,
    /// A manifest can't be carried out.
    Spec,
    /// A broker's volume.
    Volume,
    /// A broker's pod.
    Pod,
    /// A certificate.
    Certificate,
    /// A broker's process, or its links to the others.
    Broker,
    /// The members and their votes.
    Membership,
    /// The leader and its majority.
    Quorum,
    /// The replacement of brokers.
    Rollout,
    /// Brokers that run and take no clients.
    Readiness,
    /// The enforcement of rights.
    Policy,
    /// A source of identity.
    Source,
    /// The room for queues.
    Capacity,
    /// An object of a declared kind.
    Integration,
    /// An MqttBackup.
    Backup,
    /// An MqttUser or MqttAcl.
    Rights,
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Symptom {
    /// Its weight.
    pub severity: Severity,
    /// Its place.
    pub area: Area,
    /// The object, as `broker/fleet-0`.
    pub object: String,
    /// The facts.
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
    pub fn is_wait(&self) -> bool {
        self.is_problem() || self.area == Area::Rollout
    }
}

/// The answer to "is it well, and if not, what first?"
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Diagnosis {
    /// The state.
    pub health: Health,
    /// Problems before warnings, and causes before effects.
    pub symptoms: Vec<Symptom>,
}

/// Judges a cluster. The brokers' own answers count more than its status, which may be old.
#[must_use]
pub fn diagnose(evidence: &Evidence) -> Diagnosis {
    let mut symptoms = conditions::symptoms(evidence);
    symptoms.extend(evidence.brokers.iter().flat_map(|one| brokers::symptoms(evidence, one)));
    // A broken user or backup does not keep the cluster from serving.
    let dependents = evidence.dependents.iter().flat_map(|one| one.symptoms(evidence.now));
    symptoms.extend(dependents.map(Symptom::into_warning));
    conditions::reduce_to_restore(evidence, &mut symptoms);
    symptoms.sort_by_key(|symptom| (symptom.severity, symptom.area));
    let health = if !evidence.is_available() {
        Health::Down
    } else if symptoms.iter().any(Symptom::is_problem) {
        Health::Degraded
    } else {
        Health::Healthy
    };
    Diagnosis { health, symptoms }
}
