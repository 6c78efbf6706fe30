//! Builds the console's diagnosis from the caches, and reports orphans. IO.

use operator_api::{AccessObject as _, MqttCluster, MqttClusterStatus};
use operator_core::diagnosis::{Evidence, Findings};
use operator_core::rollout::Observed;

use super::super::access_control;
use super::super::scope::{ClusterKey, Scope};
use super::admin_client_registry::{PreparedCluster, endpoint};

/// Sends the brokers the diagnosis of the cluster's `status` and of its objects.
pub(super) async fn push_diagnosis(
    scope: &Scope,
    key: &ClusterKey,
    (object, status): (&MqttCluster, &MqttClusterStatus),
    prepared: &PreparedCluster,
    brokers: &[Observed],
) {
    let (cluster, now) = (&prepared.cluster, scope.now());
    let mut diagnosed = scope.diagnosed.lock().remove(key).unwrap_or_default();
    for note in diagnosed.orphans.update(brokers) {
        super::super::events::data_orphaned(scope, cluster, &note).await;
    }
    if let Some(note) = diagnosed.dormant.update(brokers) {
        super::super::events::cluster_warning(scope, object, "SubscriptionsDormant", &note).await;
    }
    if diagnosed.is_due(status, now) {
        let answering = brokers.iter().filter(|broker| broker.status.is_ok());
        let answering: Vec<_> = answering
            .filter_map(|broker| endpoint(scope, cluster, cluster.names.ordinal(&broker.name)?))
            .collect();
        let object = MqttCluster { status: Some(status.clone()), ..object.clone() };
        let evidence = Evidence::new(object, format!("kubectl mqtt -n {}", key.namespace), now);
        diagnosed
            .push_findings(&*prepared.admin, &answering, findings(scope, key, &evidence), now)
            .await;
    }
    scope.diagnosed.lock().insert(key.clone(), diagnosed);
}

fn findings(scope: &Scope, key: &ClusterKey, evidence: &Evidence) -> Findings {
    let (mut findings, objects) = (Findings::of(evidence), access_control::objects(scope, key));
    // A team's mistakes are not the cluster's.
    for user in objects.users.iter().filter(|user| user.team().is_none()) {
        findings.add_user(user, user.status.as_ref());
    }
    for acl in objects.acls.iter().filter(|acl| acl.team().is_none()) {
        findings.add("MqttAcl", &acl.metadata, acl.status.as_ref().map(|it| &*it.conditions));
    }
    for object in objects.integrations.iter().flatten() {
        let status = object.status();
        findings.add(object.kind(), object.metadata(), status.as_ref().map(|it| &*it.conditions));
    }
    for backup in scope.caches.backups.of(key) {
        let conditions = backup.status.as_ref().map(|it| &*it.conditions);
        findings.add("MqttBackup", &backup.metadata, conditions);
    }
    findings
}
