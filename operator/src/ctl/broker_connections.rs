//! Connections to a cluster's brokers: port-forwards on Kubernetes, loopback in local mode.

use std::cmp::Reverse;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use broker_admin_api::{BrokerState, BrokerStatus, RaftStatus, Reason};
use futures::future::{BoxFuture, join_all};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt as _};
use operator_api::MqttCluster;
use operator_core::cluster::names::{ADMIN_PORT, ClusterNames, REPLICAS_MAX};
use operator_pki::SecretData;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::admin_certificate;
use super::command_context::Session;
use super::object_source::{Platform, with_timeout};
use crate::broker_admin::{
    AdminError, AdminIdentity, BrokerAdmin as _, BrokerEndpoint, Dial, HttpsAdmin, Tcp, Wire,
};

/// A leader that has not heard from a quorum for this long is considered to have lost it.
const QUORUM_SILENT_MS_MAX: u64 = 3_000;

/// Errors that are the same on every broker, so messages omit the broker name.
const ALIKE_EVERYWHERE: [Reason; 4] =
    [Reason::InvalidField, Reason::Forbidden, Reason::AlreadyExists, Reason::FeatureLevelTooLow];

/// Connects to a broker's pod through the API server. It opens no local port.
#[derive(Debug)]
struct PortForward(Api<Pod>);

impl Dial for PortForward {
    fn dial<'a>(&'a self, broker: &'a BrokerEndpoint) -> BoxFuture<'a, io::Result<Box<dyn Wire>>> {
        Box::pin(async move {
            let forward = with_timeout(self.0.portforward(&broker.name, &[broker.port])).await;
            // The forward's task lives until the stream is dropped.
            let stream = forward.map_err(io::Error::other)?.take_stream(broker.port);
            Ok(Box::new(stream.ok_or(io::ErrorKind::NotConnected)?) as Box<dyn Wire>)
        })
    }

    fn detour(&self) -> Duration {
        Duration::from_secs(6)
    }
}

pub(super) fn build_dialer(session: &Session) -> Result<Arc<dyn Dial>> {
    match &session.platform {
        Platform::Kubernetes(client) => {
            Ok(Arc::new(PortForward(Api::namespaced(client.clone(), &session.namespace))))
        }
        // Another process may have reused a stopped cluster's ports.
        Platform::Local(dir) => match dir.not_running_message() {
            Some(stopped) => bail!(stopped),
            None => Ok(Arc::new(Tcp)),
        },
    }
}

/// A port of a broker. Every broker's certificate has the name `localhost`.
pub(super) fn endpoint(name: String, port: u16) -> BrokerEndpoint {
    BrokerEndpoint { name, host: "127.0.0.1".into(), port, server_name: "localhost".into() }
}

/// The desired brokers, plus any that are still running.
pub(super) fn broker_names(cluster: &MqttCluster) -> Vec<String> {
    let names = ClusterNames::new(cluster.name_any());
    let reported = || cluster.status.iter().flat_map(|status| &status.brokers);
    let exists = |ordinal: &u16| {
        i32::from(*ordinal) < cluster.spec.replicas
            || reported().any(|broker| broker.name == names.broker(*ordinal))
    };
    (0..REPLICAS_MAX).filter(exists).map(|ordinal| names.broker(ordinal)).collect()
}

/// Whether the broker is a leader with a quorum.
pub(super) fn is_quorate_leader(raft: &RaftStatus) -> bool {
    raft.quorum_acknowledged_ms_ago.is_some_and(|ago| ago <= QUORUM_SILENT_MS_MAX)
}

/// The admin APIs of one cluster.
pub(super) struct Brokers {
    pub(super) admin: HttpsAdmin,
    /// By ordinal.
    pub(super) all: Vec<BrokerEndpoint>,
}

impl Brokers {
    pub(super) async fn for_cluster(session: &Session, cluster: &MqttCluster) -> Result<Self> {
        Self::with_certificate(
            session,
            cluster,
            admin_certificate::preferred_certificate(session, &cluster.name_any()),
        )
        .await
    }

    pub(super) async fn with_certificate(
        session: &Session,
        cluster: &MqttCluster,
        certificate: impl Future<Output = Result<SecretData>>,
    ) -> Result<Self> {
        let (namespace, name) = (&session.namespace, cluster.name_any());
        let dial = build_dialer(session)?;
        let identity = AdminIdentity::from_secret_data(&certificate.await?)?;
        let admin = HttpsAdmin::with_dial(identity, dial);
        let all = broker_names(cluster).into_iter().filter_map(|broker| {
            let port = match &session.platform {
                Platform::Kubernetes(_) => ADMIN_PORT,
                Platform::Local(dir) => dir.admin_port(namespace, &name, &broker)?,
            };
            Some(endpoint(broker, port))
        });
        Ok(Self { admin, all: all.collect() })
    }

    pub(super) fn by_name(&self, name: &str) -> Result<&BrokerEndpoint> {
        let found = self.all.iter().find(|broker| broker.name == name);
        found.with_context(|| format!("{name} has not been started yet"))
    }

    pub(super) async fn statuses(&self) -> Vec<(&BrokerEndpoint, Result<BrokerStatus>)> {
        let answers = join_all(self.all.iter().map(|broker| self.admin.status(broker))).await;
        self.all
            .iter()
            .zip(answers.into_iter().map(|answer| answer.map_err(readable_error)))
            .collect()
    }

    /// The brokers that have the cluster's state, the newest copy first. There is at least one.
    /// Without a quorum none is current, so those that still enforce a policy count.
    pub(super) async fn with_cluster_state(&self) -> Result<Vec<(&BrokerEndpoint, RaftStatus)>> {
        // `caught_up` alone would not do: it is often false under load.
        let is_current = |it: &BrokerStatus| {
            it.raft.caught_up || matches!(it.state, BrokerState::Serving | BrokerState::Draining)
        };
        let statuses = self.statuses().await;
        let has_current = statuses.iter().any(|(_, it)| it.as_ref().is_ok_and(is_current));
        let answers = statuses.into_iter().map(|(broker, status)| {
            let status = status?;
            ensure!(
                is_current(&status) || !has_current && !status.policy.enforced_revision.is_empty(),
                "{} has not caught up: {}",
                broker.name,
                status.ready_message
            );
            Ok((broker, status.raft))
        });
        let mut current = Responses::from_results(answers)?.received;
        current
            .sort_by_key(|(_, raft)| Reverse((is_quorate_leader(raft), raft.last_applied_index)));
        Ok(current)
    }

    /// The broker with the newest copy of the cluster's state.
    pub(super) async fn most_up_to_date(&self) -> Result<&BrokerEndpoint> {
        Ok(self.with_cluster_state().await?[0].0)
    }

    pub(super) async fn get_json<T: DeserializeOwned>(
        &self,
        broker: &BrokerEndpoint,
        path: &str,
    ) -> Result<T> {
        self.admin.get(broker, path).await.map_err(readable_error)
    }

    pub(super) async fn post_json<T: DeserializeOwned>(
        &self,
        broker: &BrokerEndpoint,
        path: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<T> {
        self.admin.post(broker, path, body).await.map_err(readable_error)
    }

    /// Queries all brokers concurrently. Returns each response with its broker's name.
    pub(super) async fn post_to_all<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<Responses<(String, T)>> {
        let asked = self.all.iter().map(|broker| async move {
            Ok((broker.name.clone(), self.post_json(broker, path, body).await?))
        });
        Responses::from_results(join_all(asked).await)
    }
}

/// Responses from several brokers.
pub(super) struct Responses<T> {
    pub(super) received: Vec<T>,
    /// The errors of the brokers that did not respond.
    pub(super) errors: Vec<String>,
}

impl<T> Responses<T> {
    /// Fails if no broker answered.
    pub(super) fn from_results(all: impl IntoIterator<Item = Result<T>>) -> Result<Self> {
        let (mut received, mut errors) = (Vec::new(), Vec::new());
        for answer in all {
            match answer {
                Ok(answer) => received.push(answer),
                Err(error) => errors.push(format!("{error:#}")),
            }
        }
        errors.dedup();
        match (&*received, &*errors) {
            ([], []) => bail!("no broker has been started yet"),
            ([], _) => bail!(errors.join("\n")),
            _ => Ok(Self { received, errors }),
        }
    }
}

pub(super) fn readable_error(error: AdminError) -> anyhow::Error {
    match error {
        AdminError::Refused { broker, body, .. } if body.reason == Reason::NotFound => anyhow!(
            "broker {broker} is too old for this command: upgrade the cluster (spec.version)"
        ),
        AdminError::Refused { body, .. } if ALIKE_EVERYWHERE.contains(&body.reason) => {
            anyhow!(body.message)
        }
        error => anyhow!(error.with_causes()),
    }
}

#[cfg(test)]
mod tests {
    use broker_admin_api::ErrorBody;

    use super::*;

    #[test]
    fn a_broker_that_lacks_a_route_is_called_too_old() {
        let (message, path) = ("no such route".to_owned(), "/v1/clients".to_owned());
        let body = ErrorBody { reason: Reason::NotFound, message, leader: None, revision: None };
        let error = AdminError::Refused { broker: "fleet-0".into(), path, body: Box::new(body) };
        let said = readable_error(error).to_string();
        assert!(said.contains("fleet-0 is too old for this command: upgrade"), "{said}");
    }
}
