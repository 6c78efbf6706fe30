//! Obtains an admin API certificate: a personal one, or the shared one in the admin Secret.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use k8s_openapi::api::rbac::v1::ClusterRole;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt as _};
use operator_core::admin_login::{self, LOGIN_ROLE_SELECTOR};
use operator_core::cluster::names::ClusterNames;
use operator_pki::{SecretData, SigningRequest};
use tokio::time::{Instant, sleep};

use super::command_context::Session;
use super::object_source::{Platform, with_timeout};

/// Timeout for the operator's response. Long enough for a leader change.
const WAIT: Duration = Duration::from_secs(25);
/// The timeout for users who can fall back to the admin Secret.
const WAIT_WITH_SECRET: Duration = Duration::from_secs(3);
/// Minimum polling interval for the signing request.
const LOOK: Duration = Duration::from_millis(25);

/// The hint for users who are not permitted to request a certificate.
const LOGIN_ADVICE: &str = "ask for a ClusterRoleBinding to the chart's ClusterRole \
    mqtt-operator-api-login (docs/reference/admin-api.md)";

/// The operator's own certificate.
pub(super) async fn operator_certificate(session: &Session, cluster: &str) -> Result<SecretData> {
    session.platform.secret(&session.namespace, &ClusterNames::new(cluster).admin_secret()).await
}

/// Prefers a personal certificate, which puts the user's name into the audit trail.
pub(super) async fn preferred_certificate(session: &Session, cluster: &str) -> Result<SecretData> {
    let Platform::Kubernetes(client) = &session.platform else {
        return operator_certificate(session, cluster).await;
    };
    let kind = super::object_source::api_resource::<ClusterRole>();
    let login_roles = session.platform.list_raw(&kind, None, LOGIN_ROLE_SELECTOR);
    let (secret, login_roles) = tokio::join!(operator_certificate(session, cluster), login_roles);
    // Cluster administrators can always create a request, so skip it if there is no signer.
    if login_roles.is_ok_and(|roles| roles.is_empty()) {
        return secret;
    }
    let wait = if secret.is_ok() { WAIT_WITH_SECRET } else { WAIT };
    match (request_personal(client, &session.namespace, cluster, wait).await, secret) {
        (Ok(data), _) | (Err(_), Ok(data)) => Ok(data),
        (Err(personal), Err(secret)) => {
            bail!(
                "cannot get a personal certificate: {personal:#}. Cannot read the shared one: {secret:#}"
            )
        }
    }
}

/// The key never leaves this process.
async fn request_personal(
    client: &Client,
    namespace: &str,
    cluster: &str,
    wait: Duration,
) -> Result<SecretData> {
    let (api, key) = (Api::all(client.clone()), SigningRequest::new()?);
    let request = admin_login::build_csr(namespace, cluster, &key.pem);
    let params = PostParams::default();
    let create = async {
        match api.create(&params, &request).await {
            Err(kube::Error::Api(status)) if status.code == 403 => Ok(Err(status.message)),
            other => other.map(Ok),
        }
    };
    let name = with_timeout(create)
        .await?
        .map_err(|refusal| anyhow!("{refusal}: {LOGIN_ADVICE}"))?
        .name_any();
    let started = Instant::now();
    while started.elapsed() < wait {
        sleep(LOOK.max(started.elapsed() / 8)).await;
        if let Some(outcome) = admin_login::csr_outcome(&with_timeout(api.get(&name)).await?) {
            let chain = String::from_utf8_lossy(outcome.map_err(|why| anyhow!("{why}"))?);
            return key.secret_data(&chain).context("the operator's response contains no CA");
        }
    }
    bail!(
        "the operator did not sign the CertificateSigningRequest {name} within {} s: check that it \
         is running, and check the chart value personalCertificates",
        wait.as_secs()
    )
}
