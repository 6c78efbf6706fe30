//! The registry of prepared clusters and their admin API clients. IO.

use std::collections::HashMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;
use kube::runtime::reflector::{ObjectRef, Store};
use operator_api::MqttCluster;
use operator_core::cluster::names::ADMIN_PORT;
use operator_core::cluster::{ValidatedCluster, for_access_control};
use operator_pki::{Authority, SecretData};
use parking_lot::Mutex;

use super::super::error::Error;
use super::super::scope::{AdminFactory, ClusterKey, Scope};
use super::{cluster_secret, data_of, lookup};
use crate::broker_admin::{AdminIdentity, BrokerAdmin, BrokerEndpoint};
use crate::reconcile::{Certificates, authority_secret};

/// A cluster with a valid spec and issued certificates.
#[derive(Clone)]
pub(crate) struct PreparedCluster {
    /// The cluster.
    pub cluster: Arc<ValidatedCluster>,
    /// Its CAs; without keys while those are unusable.
    pub authority: Arc<Authority>,
    /// The admin API client for its brokers.
    pub admin: Arc<dyn BrokerAdmin>,
    certificate: SecretData,
}

/// The clusters that are prepared.
pub(crate) struct Brokers {
    factory: AdminFactory,
    clusters: Store<MqttCluster>,
    prepared: Mutex<HashMap<ClusterKey, PreparedCluster>>,
}

impl Brokers {
    /// Creates an empty registry.
    #[must_use]
    pub(crate) fn new(factory: AdminFactory, clusters: Store<MqttCluster>) -> Self {
        Self { factory, clusters, prepared: Mutex::default() }
    }

    /// Returns the prepared cluster, ignoring any earlier cluster of the same name.
    #[must_use]
    pub(crate) fn get(&self, key: &ClusterKey) -> Option<PreparedCluster> {
        let cluster = self.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace))?;
        let prepared = self.prepared.lock().get(key).cloned()?;
        let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
        let is_same = cluster.metadata.uid.as_ref() == Some(&prepared.cluster.uid)
            && cluster_id == Some(&prepared.cluster.cluster_id);
        is_same.then_some(prepared)
    }

    /// Forgets a cluster that is deleted.
    pub(crate) fn forget(&self, key: &ClusterKey) {
        self.prepared.lock().remove(key);
    }

    /// Registers a cluster. Broker connections are reused unless the operator has a new, usable
    /// certificate.
    ///
    /// # Errors
    /// [`Error::NotPrepared`] or [`Error::AdminIdentity`].
    pub(super) fn prepare(
        &self,
        key: &ClusterKey,
        cluster: &Arc<ValidatedCluster>,
        certificates: &Certificates<Error>,
    ) -> Result<PreparedCluster, Error> {
        let missing = || Error::NotPrepared { cluster: cluster.name.clone() };
        let authority = certificates.authority.clone().ok_or_else(missing)?;
        let mut all = self.prepared.lock();
        let before = all.get(key).filter(|before| {
            (&before.cluster.uid, &before.cluster.cluster_id) == (&cluster.uid, &cluster.cluster_id)
        });
        let (admin, certificate) = match (&certificates.admin, before) {
            (Some(wanted), Some(before)) if before.certificate == *wanted => before.client(),
            (Some(wanted), before) => match (self.connect(cluster, wanted), before) {
                (Ok(admin), _) => (admin, wanted.clone()),
                (Err(_), Some(before)) => before.client(),
                (Err(problem), None) => return Err(problem),
            },
            (None, Some(before)) => before.client(),
            (None, None) => return Err(missing()),
        };
        let prepared =
            PreparedCluster { cluster: Arc::clone(cluster), authority, admin, certificate };
        all.insert(key.clone(), prepared.clone());
        Ok(prepared)
    }

    fn connect(
        &self,
        cluster: &ValidatedCluster,
        certificate: &SecretData,
    ) -> Result<Arc<dyn BrokerAdmin>, Error> {
        let identity = AdminIdentity::from_secret_data(certificate);
        let identity = identity.map_err(|error| Error::AdminIdentity {
            cluster: cluster.name.clone(),
            problem: error.to_string(),
        })?;
        Ok((self.factory)(identity))
    }
}

impl PreparedCluster {
    fn client(&self) -> (Arc<dyn BrokerAdmin>, SecretData) {
        (Arc::clone(&self.admin), self.certificate.clone())
    }
}

/// Lets users, ACLs and revocations reach running brokers when neither the cluster's spec nor its last
/// accepted spec is usable. It only reads the existing Secrets. `None` if it prepared nothing.
pub(super) fn prepare_access_control(
    scope: &Scope,
    key: &ClusterKey,
    object: &MqttCluster,
) -> Option<()> {
    let status =
        object.status.as_ref().filter(|it| it.founded && scope.brokers.get(key).is_none())?;
    let facts = lookup::facts(scope, object, status.cluster_id.clone()?);
    let cluster = Arc::new(for_access_control(object, &facts)?);
    let read = |name: String| cluster_secret(scope, &cluster, &name).as_deref().map(data_of);
    let authority = Authority::from_secret_data(&read(authority_secret(&cluster))?)?;
    // The rejected spec may select a CA that is not in use.
    let roots = read(cluster.names.ca_bundle_secret())?.remove("ca.crt")?;
    let certificates = Certificates {
        authority: (roots == authority.root_bundle_pem().as_bytes()).then(|| Arc::new(authority)),
        admin: read(cluster.names.admin_secret()),
        ..Certificates::default()
    };
    scope.brokers.prepare(key, &cluster, &certificates).ok()?;
    scope.access_control.wake_if_changed(key, &cluster);
    Some(())
}

/// A broker's admin API endpoint; `None` while its pod has no address.
pub(crate) fn endpoint(
    scope: &Scope,
    cluster: &ValidatedCluster,
    ordinal: u16,
) -> Option<BrokerEndpoint> {
    let name = cluster.names.broker(ordinal);
    let pod = scope.caches.pods.get(&ObjectRef::<Pod>::new(&name).within(&cluster.namespace))?;
    let host = pod.status.as_ref()?.pod_ip.clone().filter(|address| !address.is_empty())?;
    Some(BrokerEndpoint { name, host, port: ADMIN_PORT, server_name: cluster.broker_host(ordinal) })
}

#[cfg(test)]
mod tests {
    use kube::runtime::reflector::store;
    use kube::runtime::watcher::Event;
    use operator_core::cluster::{ClusterFacts, validate};
    use operator_pki::{AuthorityRequest, LeafRequest, ensure_authority, ensure_leaf};

    use super::*;
    use crate::test_support::FakeBrokers;

    fn cluster(uid: &str) -> MqttCluster {
        let spec = serde_json::from_value(serde_json::json!({"version": "0.1.0"})).unwrap();
        let mut cluster = MqttCluster::new("fleet", spec);
        cluster.metadata.namespace = Some("iot".into());
        cluster.metadata.uid = Some(uid.into());
        let status = serde_json::json!({"clusterID": format!("01{uid}")});
        cluster.status = Some(serde_json::from_value(status).unwrap());
        cluster
    }

    fn validated(uid: &str) -> Arc<ValidatedCluster> {
        let cluster_id = format!("01{uid}");
        let facts = ClusterFacts { cluster_id, ..ClusterFacts::default() };
        Arc::new(validate(&cluster(uid), &facts).unwrap())
    }

    fn certificates() -> Certificates<Error> {
        let now = jiff::Timestamp::now();
        let wanted = AuthorityRequest { cluster_name: "fleet".into() };
        let authority = ensure_authority(None, &wanted, now).unwrap().into_value();
        let wanted = LeafRequest::admin("mqtt-operator", std::time::Duration::from_hours(24));
        let leaf = ensure_leaf(None, &authority, &wanted, now).unwrap();
        let admin = Some(leaf.value().secret_data());
        Certificates { authority: Some(Arc::new(authority)), admin, ..Certificates::default() }
    }

    #[test]
    fn a_recreated_cluster_inherits_nothing_from_its_predecessor() {
        let (reader, mut writer) = store();
        writer.apply_watcher_event(&Event::Apply(cluster("a")));
        let fake: Arc<FakeBrokers> = Arc::new(FakeBrokers::new("", &[]));
        let held = Arc::clone(&fake);
        let brokers = Brokers::new(Arc::new(move |_| Arc::clone(&held) as _), reader);
        let key = ClusterKey { namespace: "iot".into(), name: "fleet".into() };
        brokers.prepare(&key, &validated("a"), &certificates()).unwrap();
        assert!(brokers.get(&key).is_some());

        writer.apply_watcher_event(&Event::Apply(cluster("b")));
        assert!(brokers.get(&key).is_none());
        let none = Certificates { admin: None, ..certificates() };
        let refused = brokers.prepare(&key, &validated("b"), &none).map(drop);
        assert!(matches!(refused, Err(Error::NotPrepared { .. })), "{refused:?}");
    }

    #[test]
    fn a_client_stays_while_no_other_certificate_can_be_used() {
        let (reader, mut writer) = store();
        writer.apply_watcher_event(&Event::Apply(cluster("a")));
        let made = Arc::new(Mutex::new(0));
        let count = Arc::clone(&made);
        let factory: AdminFactory = Arc::new(move |_| {
            *count.lock() += 1;
            Arc::new(FakeBrokers::new("", &[]))
        });
        let brokers = Brokers::new(factory, reader);
        let key = ClusterKey { namespace: "iot".into(), name: "fleet".into() };
        let good = certificates();
        brokers.prepare(&key, &validated("a"), &good).unwrap();
        brokers.prepare(&key, &validated("a"), &good).unwrap();
        let damaged = Certificates { admin: Some(SecretData::new()), ..certificates() };
        brokers.prepare(&key, &validated("a"), &damaged).unwrap();
        let gone = Certificates { admin: None, ..certificates() };
        brokers.prepare(&key, &validated("a"), &gone).unwrap();
        assert_eq!(*made.lock(), 1);
        brokers.prepare(&key, &validated("a"), &certificates()).unwrap();
        assert_eq!(*made.lock(), 2, "a new one is taken");
    }
}
