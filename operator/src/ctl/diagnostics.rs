//! Collects diagnostic data about a cluster. Unreadable parts are noted instead of failing the
//! command, so users with limited permissions still get a result.

use std::collections::BTreeSet;

use anyhow::Result;
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use operator_api::MqttCluster;
use operator_core::cluster::names::ClusterNames;
use operator_core::diagnosis::{BrokerEvidence, Dependent, Evidence};

use super::broker_connections::{Brokers, broker_names};
use super::command_context::Session;
use super::object_source::Platform;
use crate::kubernetes::lease::{LEASE, LEASE_DURATION, is_held};
use crate::kubernetes::pod_failure;

/// The parts that could not be read, each with its reason.
#[derive(Debug, Default)]
pub(super) struct Gaps(pub(super) Vec<String>);

impl Gaps {
    pub(super) fn ok_or_record<T>(&mut self, part: &str, read: Result<T>) -> Option<T> {
        read.inspect_err(|error| self.0.push(format!("skipped {part}: {error:#}"))).ok()
    }

    fn items_or_record<T>(&mut self, part: &str, read: Result<Vec<T>>) -> std::vec::IntoIter<T> {
        self.ok_or_record(part, read).unwrap_or_default().into_iter()
    }

    pub(super) fn print(&self, session: &Session) {
        self.0.iter().for_each(|gap| session.progress.note(gap));
    }
}

/// The diagnostic data available from the object alone.
pub(super) fn evidence_from_object(session: &Session, cluster: MqttCluster) -> Evidence {
    let mut evidence = Evidence::new(cluster, session.command_prefix(), Timestamp::now());
    if let Platform::Local(dir) = &session.platform {
        (evidence.stopped_message, evidence.manifest_errors) =
            (dir.not_running_message(), dir.manifest_errors());
    }
    evidence
}

pub(super) async fn collect_evidence(session: &Session, cluster: MqttCluster) -> (Evidence, Gaps) {
    let (name, mut gaps) = (cluster.name_any(), Gaps::default());
    session.progress.set_message(&format!("querying the brokers of {name}"));
    let (kinds, here) = (Dependent::kinds(), Some(&*session.namespace));
    let lists = join_all(kinds.iter().map(|kind| session.platform.dependents(kind, here)));
    let (asked, lists) = tokio::join!(query_brokers(session, &cluster), lists);
    let mut evidence = evidence_from_object(session, cluster);
    evidence.brokers = gaps.ok_or_record("the live broker status", asked).unwrap_or_else(|| {
        let names = broker_names(&evidence.cluster).into_iter();
        names.map(|name| BrokerEvidence { name, ..Default::default() }).collect()
    });
    for (kind, list) in kinds.into_iter().zip(lists) {
        let part = if kind.name() == "MqttAcl" { "MqttAcls".into() } else { kind.word() + "s" };
        // An object with a mistyped cluster would otherwise be listed nowhere.
        let is_shown = |one: &Dependent| {
            one.refers_to(&evidence.cluster.metadata) || one.lacks_cluster() && one.backup.is_none()
        };
        evidence.dependents.extend(gaps.items_or_record(&part, list).filter(is_shown));
    }
    if matches!(session.platform, Platform::Kubernetes(_)) {
        add_pods(session, &mut evidence, &mut gaps).await;
    }
    check_operators(session, std::slice::from_mut(&mut evidence), &mut gaps).await;
    (evidence, gaps)
}

/// Notes which of these clusters have no operator. Each Lease is read once for all its clusters.
pub(super) async fn check_operators(session: &Session, all: &mut [Evidence], gaps: &mut Gaps) {
    let namespaces = all.iter().filter_map(|seen| Some(seen.operator_namespace()?.to_owned()));
    for namespace in namespaces.collect::<BTreeSet<_>>() {
        let runs = gaps
            .ok_or_record("the operator's Lease", is_operator_running(session, &namespace).await);
        for seen in all.iter_mut().filter(|seen| seen.operator_namespace() == Some(&namespace)) {
            seen.lacks_operator = runs == Some(false);
            seen.is_operator_unchecked = runs.is_none();
        }
    }
}

async fn is_operator_running(session: &Session, namespace: &str) -> Result<bool> {
    let read = || session.platform.get::<Lease>(namespace, LEASE);
    let Some(first) = read().await? else { return Ok(false) };
    if is_held(&first, Timestamp::now()) {
        return Ok(true);
    }
    // The local clock may be ahead, or a standby may be about to take over.
    session.progress.set_message("waiting for the operator to renew its Lease");
    tokio::time::sleep(LEASE_DURATION / 3).await;
    Ok(read().await?.is_some_and(|second| second.spec != first.spec))
}

async fn query_brokers(session: &Session, cluster: &MqttCluster) -> Result<Vec<BrokerEvidence>> {
    let brokers = Brokers::for_cluster(session, cluster).await?;
    let seen = brokers.statuses().await.into_iter().map(|(broker, answer)| BrokerEvidence {
        name: broker.name.clone(),
        response: Some(answer.map_err(|error| error.to_string())),
        pod: None,
    });
    Ok(seen.collect())
}

async fn add_pods(session: &Session, evidence: &mut Evidence, gaps: &mut Gaps) {
    let labels = ClusterNames::new(evidence.cluster.name_any()).selector();
    let Some(pods) = gaps.ok_or_record("pods", session.list::<Pod>(&labels).await) else { return };
    let (mut claims, mut events) = (Vec::<PersistentVolumeClaim>::new(), Vec::<Event>::new());
    if evidence.brokers.iter().any(|broker| broker.status().is_none()) {
        claims.extend(gaps.items_or_record("volumes", session.list(&labels).await));
        events.extend(gaps.items_or_record("Events", session.list("").await));
    }
    evidence.add_pods(&pods, claims, &events, pod_failure);
}
