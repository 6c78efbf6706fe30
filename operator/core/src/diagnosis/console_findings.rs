//! The operator's own diagnosis, for the console's overview. It borrows the objects, because a cluster
//! may have ten thousand users. Pure.

use broker_admin_api::{DiagnosisReport, OperatorFinding};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_api::{Condition, MqttUser, MqttUserStatus};

use super::conditions::{self, CHECK_OPERATOR};
use super::{Area, Evidence, Symptom, objects};
use crate::condition::is_true;

/// Longer messages are truncated. The object's status has the full text.
const MESSAGE_CHARS_MAX: usize = 500;

/// The problems of a cluster and its dependent objects.
#[derive(Debug)]
pub struct Findings {
    symptoms: Vec<Symptom>,
    is_cluster_ready: bool,
    now: Timestamp,
}

impl Findings {
    /// The findings from the cluster's status and rejected manifests.
    #[must_use]
    pub fn of(evidence: &Evidence) -> Self {
        let mut symptoms = conditions::symptoms(evidence);
        conditions::keep_restore_symptoms(evidence, &mut symptoms);
        let generation = evidence.cluster.status.as_ref().and_then(|it| it.observed_generation);
        let is_cluster_ready = is_true(evidence.conditions(), "Ready", generation);
        Self { symptoms, is_cluster_ready, now: evidence.now }
    }

    /// Whether the cluster is `Ready`.
    #[must_use]
    pub const fn is_cluster_ready(&self) -> bool {
        self.is_cluster_ready
    }

    /// Adds the findings for a dependent object. `conditions` is `None` without a status.
    pub fn add(&mut self, kind: &str, metadata: &ObjectMeta, conditions: Option<&[Condition]>) {
        let found = objects::object_symptoms(kind, metadata, conditions.unwrap_or_default());
        self.symptoms.extend(found.into_iter().map(Symptom::into_warning));
    }

    /// Adds the findings for a user and its certificate.
    pub fn add_user(&mut self, user: &MqttUser, status: Option<&MqttUserStatus>) {
        let Some(status) = status else { return };
        self.add("MqttUser", &user.metadata, Some(&status.conditions));
        let overdue = objects::user_certificate_symptom(user, status, self.now);
        self.symptoms.extend(overdue.map(Symptom::into_warning));
    }

    /// The report, with causes before effects. The same findings give the same report.
    #[must_use]
    pub fn report(mut self) -> DiagnosisReport {
        // Brokers report their own health, and the operator is about to process the latest edit.
        self.symptoms.retain(|one| {
            !matches!(one.area, Area::Quorum | Area::Readiness | Area::Host | Area::Source)
                && one.advice != CHECK_OPERATOR
        });
        self.symptoms
            .sort_by(|a, b| (a.severity, a.area, &a.object).cmp(&(b.severity, b.area, &b.object)));
        let (count, room) = (self.symptoms.len(), DiagnosisReport::FINDINGS_MAX - 1);
        let mut findings: Vec<_> = self.symptoms.into_iter().take(room).map(finding).collect();
        findings.extend((count > room).then(|| OperatorFinding {
            object: "other objects".to_owned(),
            message: format!("{} more findings are omitted", count - room),
            next_step: Some("`kubectl mqtt status -o json` lists all".to_owned()),
        }));
        DiagnosisReport { findings }
    }
}

fn finding(symptom: Symptom) -> OperatorFinding {
    let is_warning = !symptom.is_problem();
    let Symptom { object, mut message, advice, .. } = symptom;
    if is_warning && object.starts_with("mqttcluster/") {
        message.insert_str(0, OperatorFinding::WARNING_PREFIX);
    }
    if let Some((end, _)) = message.char_indices().nth(MESSAGE_CHARS_MAX) {
        message.replace_range(end.., "…");
    }
    OperatorFinding { object, message, next_step: Some(advice) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixture::cluster;
    use crate::condition::{Finding, set_conditions};

    const NOW: Timestamp = Timestamp::UNIX_EPOCH;

    fn failing(types: &[&'static str], message: &str) -> Vec<Condition> {
        let found: Vec<_> =
            types.iter().map(|it| Finding::new(it, false, "Bad", message)).collect();
        let mut conditions = Vec::new();
        set_conditions(&mut conditions, &found, Some(1), NOW);
        conditions
    }

    #[test]
    fn a_report_is_bounded_and_omits_transient_findings_and_those_that_brokers_have() {
        let mut cluster = cluster("{version: 0.2.0}");
        let types = ["QuorumHealthy", "Available", "CertificatesValid"];
        cluster.status.get_or_insert_default().conditions = failing(&types, &"ä".repeat(9_000));
        let mut findings = Findings::of(&Evidence::new(cluster, String::new(), NOW));
        let named = |name: String| ObjectMeta { name: Some(name), ..ObjectMeta::default() };
        findings.add("MqttAcl", &named("a-new-one".into()), None);
        for number in (0..150).rev() {
            findings.add(
                "MqttAcl",
                &named(format!("b{number:03}")),
                Some(&failing(&["Ready"], "")),
            );
        }
        let all = findings.report().findings;
        assert_eq!([&all[0].object, &all[1].object], ["mqttcluster/fleet", "mqttacl/b000"]);
        assert_eq!(all[0].message.chars().count(), MESSAGE_CHARS_MAX + 1);
        assert_eq!(all.len(), DiagnosisReport::FINDINGS_MAX);
        assert_eq!(all[99].message, "52 more findings are omitted");
    }
}
