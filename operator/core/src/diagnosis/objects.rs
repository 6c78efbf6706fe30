//! The symptoms of the objects that refer to a cluster. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_api::{
    Condition, MqttAcl, MqttBackup, MqttBridge, MqttRule, MqttSink, MqttUser, measure,
};

use super::conditions::{CHECK_OPERATOR, UNSEEN, of_condition};
use super::{Area, Symptom};
use crate::kinds::QUEUES_FIT;

/// An object with a `clusterRef`.
#[derive(Clone, Debug)]
pub enum Dependent {
    /// A user.
    User(Box<MqttUser>),
    /// Rights.
    Acl(Box<MqttAcl>),
    /// A backup.
    Backup(Box<MqttBackup>),
    /// A rule.
    Rule(Box<MqttRule>),
    /// A sink.
    Sink(Box<MqttSink>),
    /// A bridge.
    Bridge(Box<MqttBridge>),
}

impl Dependent {
    /// The name of its cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        match self {
            Self::User(user) => &user.spec.cluster_ref.name,
            Self::Acl(acl) => &acl.spec.cluster_ref.name,
            Self::Backup(backup) => &backup.spec.cluster_ref.name,
            Self::Rule(rule) => &rule.spec.cluster_ref.name,
            Self::Sink(sink) => &sink.spec.cluster_ref.name,
            Self::Bridge(bridge) => &bridge.spec.cluster_ref.name,
        }
    }

    /// Its kind and name, as `mqttuser/pump-17`.
    #[must_use]
    pub fn object(&self) -> String {
        let (kind, _, metadata) = self.head();
        format!("{kind}/{}", metadata.name.as_deref().unwrap_or_default())
    }

    /// Its conditions.
    #[must_use]
    pub fn conditions(&self) -> &[Condition] {
        let conditions = match self {
            Self::User(user) => user.status.as_ref().map(|status| &*status.conditions),
            Self::Acl(acl) => acl.status.as_ref().map(|status| &*status.conditions),
            Self::Backup(backup) => backup.status.as_ref().map(|status| &*status.conditions),
            Self::Rule(rule) => rule.status.as_ref().map(|status| &*status.conditions),
            Self::Sink(sink) => sink.status.as_ref().map(|status| &*status.conditions),
            Self::Bridge(bridge) => bridge.status.as_ref().map(|status| &*status.conditions),
        };
        conditions.unwrap_or_default()
    }

    fn head(&self) -> (&'static str, Area, &ObjectMeta) {
        match self {
            Self::User(user) => ("mqttuser", Area::Rights, &user.metadata),
            Self::Acl(acl) => ("mqttacl", Area::Rights, &acl.metadata),
            Self::Backup(backup) => ("mqttbackup", Area::Backup, &backup.metadata),
            Self::Rule(rule) => ("mqttrule", Area::Integration, &rule.metadata),
            Self::Sink(sink) => ("mqttsink", Area::Integration, &sink.metadata),
            Self::Bridge(bridge) => ("mqttbridge", Area::Integration, &bridge.metadata),
        }
    }

    pub(super) fn symptoms(&self, now: Timestamp) -> Vec<Symptom> {
        let (object, (_, area, metadata)) = (self.object(), self.head());
        if metadata.deletion_timestamp.is_some() {
            let finalizers = metadata.finalizers.as_deref().unwrap_or_default().join(", ");
            let message = format!("it is being deleted, and waits for {finalizers}");
            return vec![Symptom::problem(area, &object, message, CHECK_OPERATOR)];
        }
        let find = |type_: &str| self.conditions().iter().find(|one| one.type_ == type_);
        let ready = find("Ready").filter(|ready| ready.observed_generation >= metadata.generation);
        let mut symptoms = match ready {
            None => vec![Symptom::problem(area, &object, UNSEEN, CHECK_OPERATOR)],
            Some(ready) if ready.status != "True" => vec![of_condition(area, &object, ready)],
            Some(_) => Vec::new(),
        };
        let conflicts = find("Conflicts").filter(|conflicts| conflicts.status == "True");
        let warning = conflicts.or_else(|| find(QUEUES_FIT).filter(|fit| fit.status == "False"));
        symptoms.extend(warning.map(|one| of_condition(area, &object, one).into_warning()));
        // An integration may be ready while its messages pile up.
        let delivery = ["Connected", "QueueHasRoom"].into_iter().filter_map(find).filter(|one| {
            one.status == "False" && ready.is_some_and(|ready| ready.reason != one.reason)
        });
        symptoms.extend(delivery.map(|one| of_condition(area, &object, one)));
        symptoms.extend(self.certificate(now));
        symptoms
    }

    fn certificate(&self, now: Timestamp) -> Option<Symptom> {
        let Self::User(user) = self else { return None };
        let end = user.status.as_ref()?.certificate.as_ref()?.not_after.as_ref()?.0;
        certificate(&self.object(), end, &user.spec.authentication.x509.as_ref()?.lifetime, now)
    }
}

/// A certificate is renewed with a third of its lifetime left. With a sixth left, that is overdue.
pub(super) fn certificate(
    object: &str,
    end: Timestamp,
    lifetime: &str,
    now: Timestamp,
) -> Option<Symptom> {
    let advice = "check that the operator runs, and CertificatesValid of the cluster";
    let symptom = |message: String| Symptom::problem(Area::Certificate, object, message, advice);
    if end <= now {
        return Some(symptom(format!("its certificate expired at {end}")));
    }
    (end.duration_since(now).unsigned_abs() < measure::duration(lifetime)? / 6).then(|| {
        symptom(format!("its certificate was not renewed, and expires at {end}")).into_warning()
    })
}
