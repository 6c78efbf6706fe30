//! Signs personal certificate requests for the admin API. IO; `operator_core::admin_login` decides.

use std::sync::Arc;

use broker_admin_api::{AdminRole, cluster_organisation};
use futures::StreamExt as _;
use k8s_openapi::ByteString;
use k8s_openapi::api::certificates::v1::{
    CertificateSigningRequest, CertificateSigningRequestCondition,
};
use kube::api::PostParams;
use kube::{Api, ResourceExt as _};
use kube_runtime::WatchStreamExt as _;
use operator_core::admin_login::{Denial, NAMESPACE_LABEL, Requester, SIGNER};
use operator_pki::{Holder, sign_personal};

use super::cache::watch_config;
use super::error::{format_error, format_watch_error};
use super::scope::{ClusterKey, Scope};
use super::watch::watch;

/// The number of requests processed concurrently. The rest wait in the watch stream.
const ANSWERS_MAX: usize = 8;

type Requests = Api<CertificateSigningRequest>;

/// Runs until dropped. Failures are not retried: the next command sends a new request.
pub(super) async fn run(scope: Arc<Scope>, namespace: Option<String>) {
    if !scope.settings.signs_personal_certificates {
        return std::future::pending().await;
    }
    let mut config = watch_config().fields(&format!("spec.signerName={SIGNER}"));
    config.label_selector = namespace.map(|namespace| format!("{NAMESPACE_LABEL}={namespace}"));
    let (scope, api) = (&*scope, &Requests::all(scope.kube_client.clone()));
    let requests = watch::<CertificateSigningRequest>(&scope.kube_client, None, config)
        .applied_objects()
        .boxed();
    let answers = requests.for_each_concurrent(ANSWERS_MAX, |request| async move {
        let error = match request {
            Ok(request) => match handle_request(scope, api, request).await {
                Ok(()) => return,
                // The watch will deliver the newer version.
                Err(kube::Error::Api(status)) if status.code == 409 => return,
                Err(error) => format_error(&error),
            },
            Err(error) => format_watch_error(&error),
        };
        tracing::warn!(error, "cannot process personal certificate requests");
    });
    answers.await;
}

/// Approves or signs a request. RBAC is checked before each step, so a third party's approval
/// grants nothing.
async fn handle_request(
    scope: &Scope,
    api: &Requests,
    mut request: CertificateSigningRequest,
) -> kube::Result<()> {
    let Some(requester) = Requester::of(&request) else { return Ok(()) };
    let role = role_of(scope, requester).await?.ok_or(Denial::NoRole);
    let mut conditions =
        request.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let is_approved = conditions.any(|condition| condition.type_ == "Approved");
    let step = match (role, is_approved) {
        (Ok(role), false) => Step::Condition("Approved", format!("RBAC grants the role {role}")),
        (Err(denial), false) => Step::Condition("Denied", denial.to_string()),
        (role, true) => match sign(scope, requester, role, &request.spec.request.0).await {
            Ok(chain) => Step::Certificate(chain),
            Err(denial) => Step::Condition("Failed", denial.to_string()),
        },
    };
    let (name, user) = (request.name_any(), &request.spec.username);
    let cluster = key_of(requester);
    let status = request.status.get_or_insert_default();
    match step {
        Step::Certificate(chain) => status.certificate = Some(ByteString(chain.into())),
        Step::Condition(verdict, why) => {
            tracing::info!(user, %cluster, verdict, why, "processed a personal certificate request");
            status.conditions.get_or_insert_default().push(CertificateSigningRequestCondition {
                type_: verdict.to_owned(),
                status: "True".to_owned(),
                reason: Some("MqttOperator".to_owned()),
                message: Some(why),
                ..Default::default()
            });
        }
    }
    let part = if is_approved { "status" } else { "approval" };
    api.replace_subresource(part, &name, &PostParams::default(), &request).await.map(drop)
}

/// An addition to a request's status.
enum Step {
    /// Its type and message.
    Condition(&'static str, String),
    Certificate(String),
}

fn key_of(requester: Requester<'_>) -> ClusterKey {
    ClusterKey { namespace: requester.namespace.to_owned(), name: requester.cluster.to_owned() }
}

async fn role_of(scope: &Scope, requester: Requester<'_>) -> kube::Result<Option<AdminRole>> {
    let reviews = Api::all(scope.kube_client.clone());
    for (role, review) in requester.access_reviews() {
        let review = reviews.create(&PostParams::default(), &review).await?;
        if review.status.is_some_and(|status| status.allowed) {
            return Ok(Some(role));
        }
    }
    Ok(None)
}

async fn sign(
    scope: &Scope,
    requester: Requester<'_>,
    role: Result<AdminRole, Denial>,
    request: &[u8],
) -> Result<String, Denial> {
    let role = role?;
    let prepared = scope.brokers.get(&key_of(requester)).ok_or(Denial::NoAuthority)?;
    let cluster = &prepared.cluster;
    let holder = Holder {
        common_name: requester.common_name()?,
        unit: role.unit(),
        organisation: cluster_organisation(&cluster.cluster_id),
        lifetime: requester.lifetime(),
    };
    sign_personal(&prepared.authority, &String::from_utf8_lossy(request), &holder, scope.now())
        .map_err(|error| Denial::NotSigned(crate::error_chain::with_causes(&error)))
}
