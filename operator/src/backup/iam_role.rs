//! IAM role credentials for a pod, through IRSA or EKS Pod Identity. IO.
//!
//! Only the environment that the platform sets in a Job's pod determines where the token is sent,
//! and only system CAs are trusted. Custom resources cannot affect this, and the instance metadata
//! service is never used. The operator process itself never creates a [`Role`].

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use http::header;
use jiff::{SignedDuration, Timestamp};
use object_store::aws::AwsCredential;
use operator_core::backup::{Failure, Reason};
use parking_lot::Mutex;
use reqwest::{Client, RequestBuilder};
use serde_json::Value;
use url::{Host, Url, form_urlencoded};

use super::s3_http_retry;
use crate::http_client;

/// Credentials are renewed this long before expiry, which covers a request and its retries.
const RENEW_BEFORE: SignedDuration = SignedDuration::from_mins(10);
/// The addresses of the Pod Identity agent on a node.
const AGENT: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];

/// The service that exchanges the pod's token for credentials.
#[derive(Debug, PartialEq)]
pub(super) struct Issuer {
    pub(super) url: Url,
    token_file: String,
    /// The role to request from STS. Not needed for Pod Identity.
    arn: Option<String>,
}

impl Issuer {
    /// Reads and validates the environment variables set by the platform.
    pub(super) fn from_pod_env(variable: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let web = variable("AWS_ROLE_ARN").zip(variable("AWS_WEB_IDENTITY_TOKEN_FILE"));
        let agent = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")
            .zip(variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"));
        let (url, token_file, arn) = match (web, agent) {
            (Some((arn, token_file)), _) => (sts_endpoint(variable), token_file, Some(arn)),
            (None, Some((url, token_file))) => (url, token_file, None),
            (None, None) => {
                return Err(
                    "the pod has no IRSA or Pod Identity environment variables: annotate the \
                     account with eks.amazonaws.com/role-arn, or associate a role with it"
                        .into(),
                );
            }
        };
        let url = Url::parse(&url).ok().filter(is_secure_url).ok_or(
            "the platform's token endpoint is insecure: it must use https, the Pod Identity agent \
             or loopback",
        )?;
        Ok(Self { url, token_file, arn })
    }

    fn build_request(&self, client: &Client, token: &str) -> RequestBuilder {
        let Some(arn) = &self.arn else {
            return client.get(self.url.clone()).header(header::AUTHORIZATION, token);
        };
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("Action", "AssumeRoleWithWebIdentity")
            .append_pair("Version", "2011-06-15")
            .append_pair("RoleArn", arn)
            .append_pair("RoleSessionName", "dunlin-backup")
            .append_pair("WebIdentityToken", token)
            .finish();
        let request = client.post(self.url.clone());
        request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(form)
    }

    /// Parses credentials and their expiry from an STS (XML) or agent (JSON) response.
    fn parse_credentials(&self, answer: &str) -> Option<(Arc<AwsCredential>, Timestamp)> {
        let json: Value = serde_json::from_str(answer).unwrap_or_default();
        let field = |name| s3_http_retry::xml_element_text(answer, name).or(json[name].as_str());
        let token = field(if self.arn.is_some() { "SessionToken" } else { "Token" })?;
        let keys = AwsCredential {
            key_id: field("AccessKeyId")?.to_owned(),
            secret_key: field("SecretAccessKey")?.to_owned(),
            token: Some(token.to_owned()),
        };
        Some((keys.into(), field("Expiration")?.parse().ok()?))
    }
}

fn sts_endpoint(variable: impl Fn(&str) -> Option<String>) -> String {
    let is_global = variable("AWS_STS_REGIONAL_ENDPOINTS").is_some_and(|mode| mode == "legacy");
    let usual = match variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")) {
        Some(region) if region.starts_with("cn-") => {
            format!("https://sts.{region}.amazonaws.com.cn")
        }
        Some(region) if region.starts_with("eusc-") => format!("https://sts.{region}.amazonaws.eu"),
        Some(region) if !is_global || region.starts_with("us-gov-") => {
            format!("https://sts.{region}.amazonaws.com")
        }
        _ => "https://sts.amazonaws.com".to_owned(),
    };
    variable("AWS_ENDPOINT_URL_STS").or_else(|| variable("AWS_ENDPOINT_URL")).unwrap_or(usual)
}

/// Whether requests to `url` are safe from eavesdropping.
fn is_secure_url(url: &Url) -> bool {
    let is_on_node = |address: IpAddr| address.is_loopback() || AGENT.contains(&address);
    match (url.scheme(), url.host()) {
        ("https", _) | ("http", Some(Host::Domain("localhost"))) => true,
        ("http", Some(Host::Ipv4(address))) => is_on_node(address.into()),
        ("http", Some(Host::Ipv6(address))) => is_on_node(address.into()),
        _ => false,
    }
}

/// The role of a Job's ServiceAccount.
pub(crate) struct Role {
    pub(super) account: String,
    issuer: Issuer,
    client: Client,
    lease: Mutex<Option<(Arc<AwsCredential>, Timestamp)>>,
}

impl Role {
    /// The role of a pod that runs as `account` and has these variables.
    pub(super) fn from_pod_env(
        account: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, Failure> {
        let missing = |cause| role_failure(Reason::CredentialsMissing, account, cause);
        let issuer = Issuer::from_pod_env(variable).map_err(missing)?;
        let client = http_client::for_origin(&issuer.url, None, |_| None).map_err(missing)?;
        Ok(Self { account: account.to_owned(), issuer, client, lease: Mutex::default() })
    }

    /// Returns current credentials. If renewal fails, the old ones are used until they expire.
    pub(super) async fn credentials(&self) -> Result<Arc<AwsCredential>, Failure> {
        let lasting = |margin| {
            let lease = self.lease.lock().clone();
            lease.filter(|(_, end)| end.duration_since(Timestamp::now()) > margin).map(|l| l.0)
        };
        if let Some(credentials) = lasting(RENEW_BEFORE) {
            return Ok(credentials);
        }
        let attempt = || async {
            match self.fetch_credentials().await {
                Ok(lease) => Ok(self.lease.lock().insert(lease).0.clone()),
                // Even a denial may be due to throttling.
                Err(failure) => {
                    lasting(SignedDuration::ZERO).ok_or((failure, s3_http_retry::RETRIES))
                }
            }
        };
        s3_http_retry::with_retries(attempt).await
    }

    async fn fetch_credentials(&self) -> Result<(Arc<AwsCredential>, Timestamp), Failure> {
        let Issuer { url, token_file, .. } = &self.issuer;
        let service = url.origin().ascii_serialization();
        let missing = |cause| role_failure(Reason::CredentialsMissing, &self.account, cause);
        let broken =
            |cause| missing(format!("{service}: {cause}: allow the Job's pod to reach it"));
        // The kubelet replaces the token before it expires.
        let token = tokio::fs::read_to_string(token_file).await;
        let token = token.map_err(|error| missing(format!("cannot read {token_file}: {error}")))?;
        let response = self.issuer.build_request(&self.client, token.trim()).send().await;
        let response = response.map_err(http_client::describe).map_err(broken)?;
        let (status, answer) =
            (response.status(), s3_http_retry::read_body(response).await.map_err(broken)?);
        if status.is_client_error() {
            let cause = format!(
                "{service} keeps returning {status} ({}). If this is a permission error, allow the \
                 account in the role's trust policy",
                redacted_message(&answer, token.trim())
            );
            return Err(role_failure(Reason::AccessDenied, &self.account, cause));
        }
        let lease = self.issuer.parse_credentials(&answer).filter(|_| status.is_success());
        lease.ok_or_else(|| {
            missing(format!("the response from {service} ({status}) contains no credentials"))
        })
    }
}

/// Returns the start of a service's error message as one line, with the token redacted.
fn redacted_message(answer: &str, token: &str) -> String {
    let parts: Vec<_> = ["Code", "Message"]
        .iter()
        .filter_map(|name| s3_http_retry::xml_element_text(answer, name))
        .collect();
    let text = if parts.is_empty() { answer.to_owned() } else { parts.join(": ") };
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|w| !w.is_empty());
    // A very long word may be a part of the token.
    let is_secret = |word: &str| word.len() > 160 || !token.is_empty() && word.contains(token);
    let words: Vec<_> = words.map(|word| if is_secret(word) { "…" } else { word }).collect();
    match words.is_empty() {
        true => "no reason given".to_owned(),
        false => words.join(" ").chars().take(300).collect(),
    }
}

fn role_failure(reason: Reason, account: &str, cause: String) -> Failure {
    reason.with_message(format!(
        "ServiceAccount {account} cannot get credentials for the bucket: {cause}"
    ))
}
