//! Reconciles a cluster's cert-manager `Certificate`s. IO; `operator_core::cert_manager` decides.
//!
//! They follow the latest spec, which takes effect only once their Secrets exist.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::runtime::reflector::ObjectRef;
use operator_api::MqttCluster;
use operator_core::cert_manager::cluster::{
    CERTIFICATE_ANNOTATION, Delay, ORDERED_BY_LABEL, Order, explain_pending, required_certificates,
};
use operator_core::cluster::{ClusterNames, Problem, ProblemReason};
use operator_core::condition::is_true;
use parking_lot::Mutex;
use serde_json::Value;

use super::super::apply::{Applied, apply, delete, ensure_controlled_by};
use super::super::cert_manager::{self, Certificate, CertificateSpec, format_error};
use super::super::error::{Error, api_error};
use super::super::scope::{ClusterKey, Scope};
use super::effective_spec::{self, EffectiveSpec};

/// The poll interval for pending Certificates.
const UNFILLED: Duration = Duration::from_secs(5);
/// The poll interval for issued ones, to detect failed renewals. Renewed Secrets are watched.
const FILLED: Duration = Duration::from_mins(5);

/// The last poll of each cluster's Certificates, which avoids a request on every reconcile.
#[derive(Default)]
pub(crate) struct CertificateTracker(Mutex<HashMap<ClusterKey, Look>>);

#[derive(Clone)]
struct Look {
    inputs: Inputs,
    at: Instant,
    delays: Vec<Delay>,
    /// Whether the cluster may own a `Certificate`.
    has_any: bool,
}

#[derive(Clone, PartialEq)]
struct Inputs {
    uid: Option<String>,
    generation: Option<i64>,
    is_ready: bool,
    /// The resource versions of the Certificates' Secrets.
    secrets: Vec<Option<String>>,
}

impl CertificateTracker {
    /// Why a `Certificate` is pending, unless the latest edit has been Ready.
    pub(super) fn pending_problem(&self, key: &ClusterKey) -> Option<Problem> {
        let looks = self.0.lock();
        Some(looks.get(key).filter(|look| !look.inputs.is_ready)?.delays.first()?.problem.clone())
    }

    /// Forgets a cluster that is gone.
    pub(crate) fn forget(&self, key: &ClusterKey) {
        self.0.lock().remove(key);
    }
}

/// Applies the latest spec's Certificates, and determines the effective spec. Also returns warnings
/// for external certificates that are in use but are not being renewed.
///
/// # Errors
/// As [`effective_spec::find`].
pub(super) async fn resolve_effective_spec(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &MqttCluster,
    cluster_id: String,
) -> Result<(EffectiveSpec, Vec<String>), Vec<Problem>> {
    let delays = apply_certificates(scope, key, cluster).await;
    let mut found = effective_spec::find(scope, key, cluster, cluster_id);
    let (Ok(EffectiveSpec { problems, .. }) | Err(problems)) = &mut found;
    let alarms = explain_pending(problems, delays).into_iter().map(|alarm| alarm.message);
    Ok((found?, alarms.collect()))
}

/// The requeue delay for problems that may resolve without a watch event.
pub(super) fn requeue_delay(problems: &[Problem]) -> Option<Duration> {
    use ProblemReason::{CertificateNotIssued, CertificatePending, CertificateUnusable};
    let may_end = |problem: &Problem| {
        matches!(problem.reason, CertificateNotIssued | CertificatePending | CertificateUnusable)
    };
    problems.iter().any(may_end).then_some(UNFILLED)
}

/// Applies a spec's Certificates, and returns why any are still pending.
async fn apply_certificates(scope: &Scope, key: &ClusterKey, cluster: &MqttCluster) -> Vec<Delay> {
    let (orders, generation) = (required_certificates(cluster), cluster.metadata.generation);
    let version = |order: &Order| {
        let at = ObjectRef::new(&order.name).within(&key.namespace);
        scope.caches.given_secrets.get(&at)?.resource_version()
    };
    let inputs = Inputs {
        uid: cluster.uid(),
        generation,
        is_ready: cluster
            .status
            .as_ref()
            .is_some_and(|s| is_true(&s.conditions, "Ready", generation)),
        secrets: orders.iter().map(version).collect(),
    };
    let before = scope.orders.0.lock().get(key).cloned();
    let has_any = match before {
        Some(look) if look.is_current(&inputs) => return look.delays,
        Some(look) => look.has_any,
        None => has_cert_manager_secret(scope, key),
    };
    let mut look = Look { inputs, at: Instant::now(), delays: Vec::new(), has_any };
    if has_any || !orders.is_empty() {
        look.sync_certificates(scope, key, &orders).await;
    }
    let delays = look.delays.clone();
    scope.orders.0.lock().insert(key.clone(), look);
    delays
}

/// Whether the cluster requested a Certificate before this process started.
fn has_cert_manager_secret(scope: &Scope, key: &ClusterKey) -> bool {
    let is_ordered = |secret: &Secret| {
        secret.metadata.namespace.as_ref() == Some(&key.namespace)
            && secret.labels().get(ORDERED_BY_LABEL) == Some(&key.name)
    };
    !scope.caches.given_secrets.state_filter(is_ordered).is_empty()
}

impl Look {
    fn is_current(&self, inputs: &Inputs) -> bool {
        self.inputs == *inputs
            && self.at.elapsed() < if self.delays.is_empty() { FILLED } else { UNFILLED }
    }

    async fn sync_certificates(&mut self, scope: &Scope, key: &ClusterKey, orders: &[Order]) {
        let params = ListParams::default().labels(&ClusterNames::new(&*key.name).selector());
        let live = match scope.api::<Certificate>(&key.namespace).list(&params).await {
            Ok(list) => list.items,
            Err(error) => {
                self.has_any &= !matches!(&error, kube::Error::Api(status) if status.code == 404);
                let why =
                    format_error(&api_error::<Certificate>("list", &key.namespace, "*")(error));
                self.delays = orders.iter().map(|order| order.failure(&why)).collect();
                return;
            }
        };
        for order in orders {
            let live = live.iter().find(|live| live.name_any() == order.name);
            let delay = apply_certificate(scope, key, order, live).await;
            self.delays
                .extend(delay.unwrap_or_else(|error| Some(order.failure(&format_error(&error)))));
        }
        self.has_any = !orders.is_empty();
        let uid = self.inputs.uid.clone().unwrap_or_default();
        for live in &live {
            let is_wanted = orders.iter().any(|order| order.name == live.name_any());
            if !is_wanted && ensure_controlled_by(live, &uid).is_ok() {
                // Until the cluster is Ready, brokers may still use it.
                let is_gone = self.inputs.is_ready && delete(scope, live).await.is_ok();
                self.has_any |= !is_gone;
            }
        }
    }
}

async fn apply_certificate(
    scope: &Scope,
    key: &ClusterKey,
    order: &Order,
    live: Option<&Certificate>,
) -> Result<Option<Delay>, Error> {
    let issuer = cert_manager::fetch_issuer(scope, &key.namespace, &order.issuer).await;
    if let Some(refusal) = issuer.as_ref().and_then(|issuer| order.issuer_rejection(issuer)) {
        return Ok(Some(refusal));
    }
    if live.is_none() {
        ensure_secret_is_free(scope, key, &order.name).await?;
    }
    let spec = CertificateSpec(order.spec.clone());
    let wanted = Certificate { metadata: order.metadata.clone(), spec, status: None };
    let is_unchanged = apply(scope, &wanted, live).await? == Applied::Unchanged;
    let live = live.filter(|_| is_unchanged);
    let status = live.and_then(|live| live.status.as_ref()).unwrap_or(&Value::Null);
    let delay =
        order.pending_reason(live.and_then(|live| live.metadata.generation), status, scope.now());
    Ok(delay.map(|delay| issuer.and_then(|issuer| order.issuer_blocker(&issuer)).unwrap_or(delay)))
}

/// cert-manager would overwrite a Secret that was made for something else.
async fn ensure_secret_is_free(scope: &Scope, key: &ClusterKey, name: &str) -> Result<(), Error> {
    let found = scope.api::<Secret>(&key.namespace).get_metadata_opt(name).await;
    let found = found.map_err(api_error::<Secret>("read", &key.namespace, name))?;
    let is_free = found.is_none_or(|secret| {
        secret.annotations().get(CERTIFICATE_ANNOTATION).is_some_and(|of| of == name)
    });
    if is_free {
        return Ok(());
    }
    Err(Error::NameTaken {
        kind: "Secret".into(),
        namespace: key.namespace.clone(),
        name: name.into(),
    })
}
