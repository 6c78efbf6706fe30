//! Signs and sends the requests that `object_store` builds. IO.
//!
//! The library's own transport cannot add the `Content-MD5` header, limit responses, or retry
//! throttling longer than other errors. Its messages also quote responses, which may echo a credential.

use std::fmt;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use http_body_util::BodyExt as _;
use md5::{Digest as _, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use operator_api::backup::S3;
use operator_core::backup::{Failure, Reason};
use operator_core::user::SecretData;
use reqwest::{Body, Client, Request};
use url::Url;

use super::iam_role::Role;
use super::s3_http_retry::{self, Attempt, RETRIES, with_retries};
use crate::http_client;

const LIST: &str = "s3:ListBucket";
const GET: &str = "s3:GetObject";

/// The HTTP client of one bucket. The source of each of its errors is a [`Failure`].
pub(super) struct Transport {
    spec: S3,
    access: Access,
    client: Client,
}

/// The source of a bucket's credentials.
enum Access {
    Keys(Arc<AwsCredential>),
    Role(Box<Role>),
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transport({})", self.spec)
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        // A bucket with Object Lock requires a checksum, and not every store knows the newer ones.
        if !body.is_empty()
            && let Ok(md5) = HeaderValue::try_from(BASE64_STANDARD.encode(Md5::digest(&body)))
        {
            head.headers.insert("content-md5", md5);
        }
        with_retries(|| self.attempt(&head, &body)).await.map_err(final_error)
    }
}

impl Transport {
    /// A `role` overrides the keys in `secret`.
    pub(super) fn new(
        spec: &S3,
        endpoint: &Url,
        secret: &SecretData,
        role: Option<Role>,
    ) -> Result<Self, Failure> {
        let access = match role {
            Some(role) => Access::Role(Box::new(role)),
            None => Access::Keys(credentials(spec, secret)?.into()),
        };
        let ca = secret.get("ca.crt").map(Vec::as_slice);
        let client = http_client::for_origin(endpoint, ca, |_| None);
        let client = client.map_err(|cause| connection_failure(spec, cause))?;
        Ok(Self { spec: spec.clone(), access, client })
    }

    async fn attempt(&self, head: &Parts, body: &Bytes) -> Attempt<HttpResponse> {
        let request = self.sign(head, body).await.map_err(|failure| (failure, 0))?;
        let broken = |cause: String| (connection_failure(&self.spec, cause), RETRIES);
        let response = self.client.execute(request).await.map_err(http_client::describe);
        let response = response.map_err(broken)?;
        let (status, permission) = (response.status(), permission(head));
        let headers = response.headers().clone();
        let body = if status.is_success() && permission == GET {
            let spec = self.spec.clone();
            HttpResponseBody::new(Body::from(response).map_err(move |error| {
                final_error(connection_failure(&spec, http_client::describe(error)))
            }))
        } else {
            let text = s3_http_retry::read_body(response).await.map_err(broken)?;
            // S3 can report a failure under status 200.
            if !status.is_success() || text.contains("<Error>") {
                return Err(self.status_error(permission, status, &text));
            }
            // The library takes any XML or HTML document for an empty listing.
            if permission == LIST && !text.contains("ListBucketResult") {
                return Err((not_s3_failure(&self.spec), 0));
            }
            with_unused_fields(&text).into()
        };
        let mut response = HttpResponse::new(body);
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }

    /// The signature covers the body through its checksum.
    async fn sign(&self, head: &Parts, body: &Bytes) -> Result<Request, Failure> {
        let credentials = match &self.access {
            Access::Keys(keys) => Arc::clone(keys),
            Access::Role(role) => role.credentials().await?,
        };
        let region = self.spec.region.as_deref().or(aws_region(&self.spec.endpoint));
        let mut request = HttpRequest::from_parts(head.clone(), HttpRequestBody::empty());
        let signer = AwsAuthorizer::new(&credentials, "s3", region.unwrap_or("us-east-1"));
        signer.with_sign_payload(false).try_authorize(&mut request, None).map_err(|_| {
            Reason::CredentialsMissing.with_message(format!(
                "cannot sign a request for {}: remove control characters from the keys and the region",
                self.spec
            ))
        })?;
        Request::try_from(request.map(|_| body.clone()))
            .map_err(|error| connection_failure(&self.spec, http_client::describe(error)))
    }

    /// The failure, and the retries that it allows.
    fn status_error(&self, right: &str, status: StatusCode, answer: &str) -> (Failure, u32) {
        let code = s3_http_retry::error_code(answer);
        let grant = match &self.access {
            Access::Keys(_) => {
                let secret = &self.spec.credentials_secret_ref.name;
                format!("check the keys in Secret {secret}, and grant them")
            }
            Access::Role(role) => format!("grant the role of ServiceAccount {}", role.account),
        };
        let (reason, advice) = match status.as_u16() {
            number if number == 507 || code.contains("Quota") => {
                (Reason::DestinationFull, "free up space in the bucket, or raise its quota".into())
            }
            _ if code == "RequestTimeTooSkewed" => (
                Reason::DestinationFailed,
                "synchronise the clocks of this machine and the object store".into(),
            ),
            200 | 408 | 429 | 500.. => {
                (Reason::DestinationFailed, "the object store is busy or failed: try again".into())
            }
            401 | 403 => (Reason::AccessDenied, format!("{grant} {right} on the bucket")),
            _ if code == "NoSuchBucket" => {
                (Reason::DestinationFailed, "create the bucket, or correct its name".into())
            }
            _ => (Reason::DestinationFailed, "check the endpoint and the region".into()),
        };
        let message = format!("{} refused {right} with {status} ({code}): {advice}", self.spec);
        (reason.with_message(message), s3_http_retry::retries_for(status, &code))
    }
}

/// Replaces the date of each listed object and the ETag of a completed upload. Backups use neither,
/// but the library rejects a response that omits one, or has a date in another format.
fn with_unused_fields(response: &str) -> String {
    if response.contains("<CompleteMultipartUploadResult") {
        return "<CompleteMultipartUploadResult><ETag/></CompleteMultipartUploadResult>".into();
    }
    response
        .replace("<LastModified", "<Unused")
        .replace("</LastModified", "</Unused")
        .replace("<Contents>", "<Contents><LastModified>1970-01-01T00:00:00Z</LastModified>")
}

/// The IAM permission that a request needs.
fn permission(request: &Parts) -> &'static str {
    match (&request.method, request.uri.query()) {
        (&Method::GET, Some(_)) => LIST,
        (&Method::GET, None) => GET,
        (&Method::DELETE, Some(_)) => "s3:AbortMultipartUpload",
        (&Method::DELETE, None) => "s3:DeleteObject",
        _ => "s3:PutObject",
    }
}

/// An error of a kind for which the library does not repeat the request.
fn final_error(failure: Failure) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, failure)
}

pub(super) fn not_s3_failure(spec: &S3) -> Failure {
    connection_failure(spec, "the response is not a valid S3 response")
}

pub(super) fn connection_failure(spec: &S3, cause: impl fmt::Display) -> Failure {
    Reason::DestinationFailed.with_message(format!(
        "cannot access {spec}: {cause}: check the endpoint; add a private CA to {} as ca.crt",
        spec.secret().map_or("a credentialsSecretRef".into(), |name| format!("Secret {name}"))
    ))
}

fn credentials(spec: &S3, secret: &SecretData) -> Result<AwsCredential, Failure> {
    let entry = |name: &str| std::str::from_utf8(secret.get(name)?).ok().map(str::trim);
    let pair = entry("AWS_ACCESS_KEY_ID").zip(entry("AWS_SECRET_ACCESS_KEY"));
    match pair.or(entry("username").zip(entry("password"))) {
        Some((id, key)) => Ok(AwsCredential {
            key_id: id.to_owned(),
            secret_key: key.to_owned(),
            token: entry("AWS_SESSION_TOKEN").map(str::to_owned),
        }),
        None if spec.secret().is_none() => Err(Reason::CredentialsMissing.with_message(
            "local mode has no ServiceAccounts: specify a Secret with keys in credentialsSecretRef",
        )),
        None => Err(Reason::CredentialsMissing.with_message(format!(
            "Secret {} is missing or incomplete: create it with AWS_ACCESS_KEY_ID and \
             AWS_SECRET_ACCESS_KEY",
            spec.credentials_secret_ref.name
        ))),
    }
}

/// The region in an endpoint such as `https://s3.eu-central-1.amazonaws.com`.
fn aws_region(endpoint: &str) -> Option<&str> {
    let (_, region) = endpoint.split_once(".amazonaws.com")?.0.rsplit_once('.')?;
    region.contains('-').then_some(region)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_region_is_read_from_an_aws_endpoint() {
        assert_eq!(super::aws_region("https://s3.eu-west-1.amazonaws.com"), Some("eu-west-1"));
        assert_eq!(super::aws_region("https://s3.amazonaws.com"), None);
    }
}
