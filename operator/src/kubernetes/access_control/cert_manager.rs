//! Gets a user's certificate from cert-manager by a `CertificateRequest`. IO.
//!
//! A user has one request, named as its Secret. It stays until the next certificate is due.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::PostParams;
use kube::{Resource as _, ResourceExt as _};
use operator_api::{IssuerRef, MqttUser};
use operator_core::cert_manager::PATIENCE;
use operator_core::cert_manager::user::{
    RETRY_AFTER, failure, issued_chain, next_poll_time, provider_for_issuer, request_spec,
};
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::names::{INSTANCE_LABEL, MANAGED_BY_LABEL, MANAGER};
use operator_core::policy::{Problem, ProblemReason};
use serde_json::Value;

use super::super::apply::{delete, ensure_controlled_by};
use super::super::cert_manager::{CertificateRequest, CertificateRequestSpec, format_error};
use super::super::cluster::given_secret;
use super::super::error::{Error, api_error};
use super::super::scope::{ClusterKey, Scope};
use crate::cert_manager_user::{Order, RequiredAction, required_action};
use crate::reconcile::credentials::{IssueRequest, Issued, keep_credentials};

/// The annotation of a request with [`Order::request_id`].
const ORDER_ANNOTATION: &str = "mqtt.dunlin.io/order";

/// The issuer that a user references.
pub(super) fn issuer_of(user: &MqttUser) -> Option<&IssuerRef> {
    user.spec.authentication.x509.as_ref()?.issuer_ref.as_ref()
}

/// The certificate request flow for one user.
pub(super) struct Ordering<'a> {
    pub(super) scope: &'a Scope,
    pub(super) cluster: &'a ValidatedCluster,
    pub(super) issue_request: IssueRequest<'a>,
    pub(super) issuer: &'a IssuerRef,
    /// The uid of the user's Secret; empty if there is none.
    pub(super) secret_uid: &'a str,
    pub(super) now: Timestamp,
}

impl Ordering<'_> {
    /// Takes the next step, and never waits for cert-manager. `given` is the content of `csrSecretRef`.
    pub(super) async fn advance(&self, given: Option<&[u8]>) -> Result<Issued, Problem> {
        let (name, now) = (self.issue_request.user.secret_name(), self.now);
        let source = provider_for_issuer(self.cluster, self.issuer)?;
        let order = match required_action(&self.issue_request, self.issuer, given, now)? {
            RequiredAction::Nothing(issued) => return Ok(issued),
            RequiredAction::Storing(data) => {
                let pending = issued_chain(&name, self.issuer, &Value::Null).err();
                return Ok(keep_credentials(
                    &self.issue_request,
                    data,
                    pending,
                    next_poll_time(now, now),
                ));
            }
            RequiredAction::Certificate(order) => order,
        };
        let not_issued = |error: Error| Problem {
            reason: ProblemReason::CertificateNotIssued,
            message: format!("x509.issuerRef: {}", format_error(&error)),
        };
        let request = self.ensure_request(&order).await.map_err(not_issued)?;
        let chain =
            issued_chain(&name, self.issuer, request.status.as_ref().unwrap_or(&Value::Null));
        let filled = chain.and_then(|chain| {
            let at = &source.ca_secret_ref;
            let anchors = given_secret(self.scope, &key_of(self.cluster), &at.name)
                .and_then(|mut data| data.remove(at.key.as_deref().unwrap_or("ca.crt")));
            order
                .accept_chain(&chain, &anchors.unwrap_or_default(), now)
                .map_err(|why| failure(&name, &format!("its certificate can't be used, as {why}")))
        });
        let problem = match filled {
            Ok(issued) => return Ok(issued),
            Err(problem) => problem,
        };
        let made = request.creation_timestamp().map_or(now, |made| made.0);
        let (age, is_pending) =
            (now.duration_since(made), problem.reason == ProblemReason::CertificatePending);
        if !is_pending && age > RETRY_AFTER {
            delete(self.scope, &request).await.map_err(not_issued)?;
        }
        let is_routine = order.is_renewal && is_pending && age < PATIENCE;
        let data = self.issue_request.existing.cloned().unwrap_or_default();
        Ok(keep_credentials(
            &self.issue_request,
            data,
            (!is_routine).then_some(problem),
            next_poll_time(made, now),
        ))
    }

    /// The request for this order. One for an earlier order is replaced, as its spec can't change.
    async fn ensure_request(&self, order: &Order<'_>) -> Result<CertificateRequest, Error> {
        let (user, namespace) = (self.issue_request.user, &self.cluster.namespace);
        let (name, identity) = (user.secret_name(), order.request_id(self.secret_uid));
        let api = self.scope.api::<CertificateRequest>(namespace);
        let live = api.get_opt(&name).await;
        if let Some(live) =
            live.map_err(api_error::<CertificateRequest>("read", namespace, &name))?
        {
            ensure_controlled_by(&live, user.metadata.uid.as_deref().unwrap_or_default())?;
            if live.annotations().get(ORDER_ANNOTATION) == Some(&identity) {
                return Ok(live);
            }
            delete(self.scope, &live).await?;
        }
        let labels = [(INSTANCE_LABEL, &*self.cluster.name), (MANAGED_BY_LABEL, MANAGER)];
        let metadata = ObjectMeta {
            name: Some(name.clone()),
            namespace: Some(namespace.clone()),
            labels: Some(labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
            annotations: Some([(ORDER_ANNOTATION.to_owned(), identity)].into()),
            owner_references: user.controller_owner_ref(&()).map(|owner| vec![owner]),
            ..ObjectMeta::default()
        };
        let spec =
            CertificateRequestSpec(request_spec(self.issuer, order.request.der(), order.lifetime));
        let wanted = CertificateRequest { metadata, spec, status: None };
        let created = api.create(&PostParams::default(), &wanted).await;
        let created =
            created.map_err(api_error::<CertificateRequest>("create", namespace, &name))?;
        self.scope.metrics.writes.with_label_values(&["CertificateRequest"]).inc();
        Ok(created)
    }
}

fn key_of(cluster: &ValidatedCluster) -> ClusterKey {
    ClusterKey { namespace: cluster.namespace.clone(), name: cluster.name.clone() }
}

/// Wakes the cluster's worker at the earliest of these times, if before its next reconcile.
pub(super) fn wake_at(
    scope: &Scope,
    cluster: &ValidatedCluster,
    times: impl Iterator<Item = Timestamp>,
) {
    let pause = times.min().map(|at| at.duration_since(scope.now()));
    let pause = pause.map(|pause| pause.try_into().unwrap_or_default());
    let Some(pause) = pause.filter(|pause| *pause < super::worker::CHECK_EVERY) else { return };
    let (permissions, key) = (Arc::clone(&scope.access_control), key_of(cluster));
    tokio::spawn(async move {
        tokio::time::sleep(pause).await;
        permissions.wake(&key);
    });
}
