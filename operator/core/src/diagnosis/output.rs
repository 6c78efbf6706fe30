//! The output of the `status` and `why` commands, as printed by `-o json`. Pure.

use broker_admin_api::BrokerStatus;
use jiff::Timestamp;
use operator_api::{Condition, MqttBackupStatus, MqttClusterStatus};
use serde::Serialize;

use super::{Area, BrokerEvidence, Dependent, Diagnosis, Evidence, Health, Symptom};
use super::{brokers, conditions, diagnose};

/// The state of one cluster.
#[derive(Debug, Serialize)]
pub struct Overview<'a> {
    /// Its namespace.
    pub namespace: Option<&'a str>,
    /// Its name.
    pub name: &'a str,
    /// Its health and symptoms.
    #[serde(flatten)]
    pub diagnosis: Diagnosis,
    /// The operator's last report.
    pub status: Option<&'a MqttClusterStatus>,
    /// The statuses that the brokers report.
    pub brokers: Vec<Named<'a, BrokerStatus>>,
    /// Its backups.
    pub backups: Vec<Named<'a, MqttBackupStatus>>,
    /// A message for each part that could not be read.
    pub gaps: &'a [String],
}

/// A broker or a backup.
#[derive(Debug, Serialize)]
pub struct Named<'a, S> {
    /// Its name.
    pub name: &'a str,
    /// Its status, if available.
    pub status: Option<&'a S>,
}

impl<'a> Overview<'a> {
    /// Diagnoses a cluster.
    #[must_use]
    pub fn of(evidence: &'a Evidence, gaps: &'a [String]) -> Self {
        let Evidence { cluster, brokers, .. } = evidence;
        let backups = evidence.backups().map(|one| Named {
            name: one.metadata.name.as_deref().unwrap_or_default(),
            status: one.status.as_ref(),
        });
        Self {
            namespace: cluster.metadata.namespace.as_deref(),
            name: cluster.metadata.name.as_deref().unwrap_or_default(),
            diagnosis: diagnose(evidence),
            status: cluster.status.as_ref(),
            brokers: brokers
                .iter()
                .map(|it| Named { name: &it.name, status: it.status() })
                .collect(),
            backups: backups.collect(),
            gaps,
        }
    }
}

/// The reasons why one object is not ready.
#[derive(Debug, Serialize)]
pub struct Why<'a> {
    /// The object, as `broker/fleet-0`.
    pub object: String,
    /// Whether it waits for anything.
    pub waits: bool,
    /// Its symptoms, and those of its cluster that concern it.
    pub symptoms: Vec<Symptom>,
    /// Its conditions.
    pub conditions: &'a [Condition],
}

impl<'a> Why<'a> {
    fn new(object: String, symptoms: Vec<Symptom>, conditions: &'a [Condition]) -> Self {
        Self { object, waits: symptoms.iter().any(Symptom::is_waiting), symptoms, conditions }
    }

    /// For the cluster.
    #[must_use]
    pub fn cluster(evidence: &'a Evidence) -> Self {
        Self::new(evidence.object_name(), diagnose(evidence).symptoms, evidence.conditions())
    }

    /// For one broker. If it does not serve, the cluster's problems are among its symptoms.
    #[must_use]
    pub fn broker(evidence: &Evidence, broker: &BrokerEvidence) -> Self {
        let (object, waits) = (broker.object_name(), broker.is_serving() != Some(true));
        // The cluster's diagnosis may have merged the broker's own symptoms into their cause.
        let mut symptoms = brokers::symptoms(evidence, broker);
        symptoms.extend(diagnose(evidence).symptoms.into_iter().filter(|it| {
            it.object != object && waits && it.is_problem() && it.area < Area::Readiness
        }));
        conditions::keep_restore_symptoms(evidence, &mut symptoms);
        symptoms.sort_by_key(|symptom| (symptom.severity, symptom.area));
        Self::new(object, symptoms, &[])
    }

    /// For an object with a `clusterRef`. If it is not ready, the problems of its cluster follow.
    /// `evidence` is `None` where the cluster does not exist.
    #[must_use]
    pub fn dependent(evidence: Option<&Evidence>, object: &'a Dependent, now: Timestamp) -> Self {
        let mut symptoms = object.symptoms(now);
        if let Some(cluster) = evidence.map(diagnose)
            && (cluster.health == Health::Down || symptoms.iter().any(Symptom::is_problem))
        {
            symptoms.extend(cluster.symptoms.into_iter().filter(Symptom::is_problem));
        }
        Self::new(object.object_name(), symptoms, &object.conditions)
    }
}
