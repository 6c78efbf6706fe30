//! Diagnoses the objects that refer to a cluster. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_api::kinds::{KINDS, Kind};
use operator_api::{Condition, MqttBackup, MqttUser, MqttUserStatus, measure};
use serde::Deserialize;
use serde_json::Value;

use super::conditions::{CHECK_OPERATOR, UNSEEN, condition_symptom};
use super::{Area, Symptom};
use crate::kinds::{self, QUEUES_FIT};
use crate::lenient_decode::decode;

/// An object with a `clusterRef`.
#[derive(Clone, Debug)]
pub struct Dependent {
    kind: &'static Kind,
    /// Its metadata.
    pub metadata: ObjectMeta,
    /// The name of its cluster.
    pub cluster: String,
    /// The namespace of its cluster, if it names one.
    pub cluster_namespace: Option<String>,
    /// Its conditions.
    pub conditions: Vec<Condition>,
    /// The object, if it is a user.
    pub user: Option<Box<MqttUser>>,
    /// The object, if it is a backup.
    pub backup: Option<Box<MqttBackup>>,
}

impl Dependent {
    /// The kinds in listing order: declared kinds last, each before the kinds it refers to.
    #[must_use]
    pub fn kinds() -> Vec<&'static Kind> {
        let mut all = Vec::from_iter(KINDS.iter().filter(|kind| kind.name() != "MqttCluster"));
        all.sort_by_key(|kind| kinds::Kind::named(kind.name()).map(|it| !it.traits.has_references));
        all
    }

    /// Reads an object as it is stored.
    ///
    /// # Errors
    /// It is no Kubernetes object.
    pub fn parse(kind: &'static Kind, json: &Value) -> serde_json::Result<Self> {
        #[derive(Deserialize)]
        struct Head {
            metadata: ObjectMeta,
        }
        let conditions = json["status"]["conditions"].as_array().into_iter().flatten();
        Ok(Self {
            kind,
            metadata: decode::<Head>(json)?.metadata,
            cluster: json["spec"]["clusterRef"]["name"].as_str().unwrap_or_default().to_owned(),
            cluster_namespace: json["spec"]["clusterRef"]["namespace"].as_str().map(str::to_owned),
            conditions: conditions.filter_map(|one| Condition::deserialize(one).ok()).collect(),
            user: (kind.name() == "MqttUser").then(|| decode(json)).transpose()?,
            backup: (kind.name() == "MqttBackup").then(|| decode(json)).transpose()?,
        })
    }

    /// Whether it refers to this cluster.
    #[must_use]
    pub fn refers_to(&self, cluster: &ObjectMeta) -> bool {
        let namespace = self.cluster_namespace.as_ref().or(self.metadata.namespace.as_ref());
        cluster.name.as_ref() == Some(&self.cluster) && namespace == cluster.namespace.as_ref()
    }

    /// Whether the operator cannot find its cluster, so that it has no effect.
    #[must_use]
    pub fn lacks_cluster(&self) -> bool {
        let mut conditions = self.conditions.iter();
        conditions
            .any(|it| it.reason == "UnknownCluster" && it.message.starts_with("spec.clusterRef"))
    }

    /// Its kind and name, as `mqttuser/pump-17`.
    #[must_use]
    pub fn object_name(&self) -> String {
        object_name(self.kind.name(), &self.metadata)
    }

    pub(super) fn symptoms(&self, now: Timestamp) -> Vec<Symptom> {
        let mut symptoms = object_symptoms(self.kind.name(), &self.metadata, &self.conditions);
        let user = self.user.as_ref();
        symptoms.extend(
            user.and_then(|user| user_certificate_symptom(user, user.status.as_ref()?, now)),
        );
        symptoms
    }
}

fn object_name(kind: &str, metadata: &ObjectMeta) -> String {
    format!("{}/{}", kind.to_lowercase(), metadata.name.as_deref().unwrap_or_default())
}

pub(super) fn object_symptoms(
    kind: &str,
    metadata: &ObjectMeta,
    conditions: &[Condition],
) -> Vec<Symptom> {
    let object = object_name(kind, metadata);
    let area = match kind {
        "MqttUser" | "MqttAcl" => Area::Rights,
        "MqttBackup" => Area::Backup,
        _ => Area::Integration,
    };
    if metadata.deletion_timestamp.is_some() {
        let finalizers = metadata.finalizers.as_deref().unwrap_or_default().join(", ");
        let message = format!("it is being deleted, and waits for {finalizers}");
        return vec![Symptom::problem(area, &object, message, CHECK_OPERATOR)];
    }
    let find = |type_: &str| conditions.iter().find(|one| one.type_ == type_);
    let ready = find("Ready").filter(|ready| ready.observed_generation >= metadata.generation);
    let mut symptoms = match ready {
        None => vec![Symptom::problem(area, &object, UNSEEN, CHECK_OPERATOR)],
        Some(ready) if ready.status != "True" => vec![condition_symptom(area, &object, ready)],
        Some(_) => Vec::new(),
    };
    let conflicts = find("Conflicts").filter(|conflicts| conflicts.status == "True");
    let warning = conflicts.or_else(|| find(QUEUES_FIT).filter(|fit| fit.status == "False"));
    symptoms.extend(warning.map(|one| condition_symptom(area, &object, one).into_warning()));
    // An integration may be ready while its messages pile up.
    let delivery = ["Connected", "QueueHasRoom"].into_iter().filter_map(find).filter(|one| {
        one.status == "False" && ready.is_some_and(|ready| ready.reason != one.reason)
    });
    symptoms.extend(delivery.map(|one| condition_symptom(area, &object, one)));
    symptoms
}

pub(super) fn user_certificate_symptom(
    user: &MqttUser,
    status: &MqttUserStatus,
    now: Timestamp,
) -> Option<Symptom> {
    let end = status.certificate.as_ref()?.not_after.as_ref()?.0;
    let lifetime = &user.spec.authentication.x509.as_ref()?.lifetime;
    overdue_renewal(&object_name("MqttUser", &user.metadata), end, lifetime, now)
}

/// A certificate is renewed with a third of its lifetime left. With a sixth left, that is overdue.
pub(super) fn overdue_renewal(
    object: &str,
    end: Timestamp,
    lifetime: &str,
    now: Timestamp,
) -> Option<Symptom> {
    let advice =
        "check that the operator is running, and see the cluster's CertificatesValid condition";
    let symptom = |message: String| Symptom::problem(Area::Certificate, object, message, advice);
    if end <= now {
        return Some(symptom(format!("its certificate expired at {end}")));
    }
    (end.duration_since(now).unsigned_abs() < measure::duration(lifetime)? / 6).then(|| {
        symptom(format!("its certificate was not renewed, and expires at {end}")).into_warning()
    })
}
