//! Archive storage in an S3 bucket. IO.
//!
//! Credentials come from the referenced Secret or from a Job's [`Role`]. Signed URLs are
//! credentials, so they never appear in messages.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _};
use http::{Method, StatusCode, header};
use http_body_util::BodyExt as _;
use md5::{Digest as _, Md5};
use operator_api::backup::S3;
use operator_core::backup::{Failure, Reason};
use operator_core::user::SecretData;
use reqwest::{Body, Client, RequestBuilder, Response};
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use url::Url;

use super::ByteStream;
use super::iam_role::Role;
use super::s3_http_retry::{self, Attempt, RETRIES, with_retries};
use crate::http_client;

/// Maximum pages per listing, each with up to 1,000 names.
const PAGES_MAX: usize = 1000;
/// Maximum parts per upload.
const PARTS_MAX: u16 = 10_000;
const SIGNED_FOR: Duration = Duration::from_mins(15);
const CONTENT_MD5: &str = "content-md5";

/// A key prefix in a bucket.
pub(crate) struct Bucket {
    spec: S3,
    signer: rusty_s3::Bucket,
    access: Access,
    client: Client,
}

/// The source of a bucket's credentials.
enum Access {
    Keys(Credentials),
    Role(Box<Role>),
}

/// A signed request.
struct Call {
    /// The permission that it needs.
    permission: &'static str,
    method: Method,
    url: String,
    body: Bytes,
    /// A bucket with Object Lock requires a checksum on uploads.
    md5: Option<String>,
}

impl Call {
    /// Amazon rejects a request with a checksum header that the signature does not cover.
    fn sign<'a, A: S3Action<'a>>(permission: &'static str, mut action: A, body: Bytes) -> Self {
        let md5 = (!body.is_empty()).then(|| BASE64_STANDARD.encode(Md5::digest(&body)));
        if let Some(md5) = md5.clone() {
            action.headers_mut().insert(CONTENT_MD5, md5);
        }
        let url = action.sign(SIGNED_FOR).into();
        let method = A::METHOD.to_str().parse().unwrap_or_default();
        Self { permission, method, url, body, md5 }
    }

    fn request(&self, client: &Client) -> RequestBuilder {
        let mut request = client.request(self.method.clone(), &self.url);
        if let Some(md5) = &self.md5 {
            request = request.header(CONTENT_MD5, md5);
        }
        request.header(header::CONTENT_LENGTH, self.body.len()).body(self.body.clone())
    }
}

/// Rewrites a response to the AWS XML namespace, which the parser requires. Google's differs.
fn with_aws_namespace(xml: &str) -> String {
    let Some((before, rest)) = xml.split_once(" xmlns=") else { return xml.to_owned() };
    let after = rest.splitn(3, ['"', '\'']).nth(2).unwrap_or_default();
    format!(r#"{before} xmlns="http://s3.amazonaws.com/doc/2006-03-01/"{after}"#)
}

impl Bucket {
    pub(super) fn open(
        spec: &S3,
        secret: &SecretData,
        role: Option<Role>,
    ) -> Result<Self, Failure> {
        let access = match role {
            Some(role) => Access::Role(Box::new(role)),
            None => Access::Keys(credentials(spec, secret)?),
        };
        let endpoint: Url =
            spec.endpoint.parse().map_err(|error| connection_failure(spec, error))?;
        let region = spec.region.as_deref().or(aws_region(&spec.endpoint)).unwrap_or("us-east-1");
        let (name, region) = (spec.bucket.clone(), region.to_owned());
        let signer = rusty_s3::Bucket::new(endpoint.clone(), UrlStyle::Path, name, region)
            .map_err(|error| connection_failure(spec, error))?;
        let client =
            http_client::for_origin(&endpoint, secret.get("ca.crt").map(Vec::as_slice), |_| None);
        let client = client.map_err(|cause| connection_failure(spec, cause))?;
        Ok(Self { spec: spec.clone(), signer, access, client })
    }

    /// Called for each request, because role credentials expire.
    async fn credentials(&self) -> Result<Credentials, Failure> {
        match &self.access {
            Access::Keys(keys) => Ok(keys.clone()),
            Access::Role(role) => role.credentials().await,
        }
    }

    /// Lists `below`, which is empty or ends with a slash.
    pub(super) async fn list(&self, below: &str) -> Result<Vec<String>, Failure> {
        let (dir, mut names, mut next) = (self.spec.folder() + below, Vec::new(), None::<String>);
        for _ in 0..PAGES_MAX {
            let credentials = self.credentials().await?;
            let mut action = self.signer.list_objects_v2(Some(&credentials));
            action.with_delimiter("/");
            if !dir.is_empty() {
                action.with_prefix(dir.clone());
            }
            if let Some(token) = next {
                action.with_continuation_token(token);
            }
            let text =
                self.send_for_text(Call::sign("s3:ListBucket", action, Bytes::new())).await?;
            let page = ListObjectsV2::parse_response(&with_aws_namespace(&text))
                .map_err(|_| self.not_s3_error())?;
            let keys = page.contents.iter().filter_map(|object| object.key.strip_prefix(&dir));
            names.extend(keys.map(str::to_owned));
            next = page.next_continuation_token;
            if next.is_none() {
                return Ok(names);
            }
        }
        let message = format!("{} holds too many objects: choose another prefix", self.spec);
        Err(Reason::DestinationFailed.with_message(message))
    }

    pub(super) async fn read(&self, name: &str) -> Result<ByteStream, Failure> {
        let (key, credentials) = (self.spec.folder() + name, self.credentials().await?);
        let action = self.signer.get_object(Some(&credentials), &key);
        let response = self.send(Call::sign("s3:GetObject", action, Bytes::new())).await?;
        let pieces = Body::from(response).into_data_stream().map_err(http_client::describe);
        let spec = self.spec.clone();
        Ok(pieces.map_err(move |cause: String| connection_failure(&spec, cause)).boxed())
    }

    pub(super) async fn write(&self, name: &str, pieces: ByteStream) -> Result<(), Failure> {
        let (key, credentials) = (self.spec.folder() + name, self.credentials().await?);
        let action = self.signer.create_multipart_upload(Some(&credentials), &key);
        let text = self.send_for_text(Call::sign("s3:PutObject", action, Bytes::new())).await?;
        let upload = CreateMultipartUpload::parse_response(&with_aws_namespace(&text))
            .map_err(|_| self.not_s3_error())?;
        let written = self.upload_parts(&key, upload.upload_id(), pieces).await;
        if written.is_err()
            && let Ok(credentials) = self.credentials().await
        {
            let action =
                self.signer.abort_multipart_upload(Some(&credentials), &key, upload.upload_id());
            // The first failure is the one to report.
            let _ = self.send(Call::sign("s3:AbortMultipartUpload", action, Bytes::new())).await;
        }
        written
    }

    /// Writes an object with a single request.
    pub(super) async fn put(&self, name: &str, content: Bytes) -> Result<(), Failure> {
        let (key, credentials) = (self.spec.folder() + name, self.credentials().await?);
        let action = self.signer.put_object(Some(&credentials), &key);
        self.send(Call::sign("s3:PutObject", action, content)).await.map(drop)
    }

    async fn upload_parts(&self, key: &str, id: &str, pieces: ByteStream) -> Result<(), Failure> {
        let (mut pieces, mut pending, mut etags) = (pieces.fuse(), BytesMut::new(), Vec::new());
        for number in 1..u16::MAX {
            while pending.len() < part_bytes(number)
                && let Some(piece) = pieces.try_next().await?
            {
                pending.extend_from_slice(&piece);
            }
            if pending.is_empty() {
                break;
            }
            if number > PARTS_MAX {
                let message =
                    "the archive is too large for S3: shorten the queues, or use a volume";
                return Err(Reason::DestinationFailed.with_message(message));
            }
            let part = pending.split_to(pending.len().min(part_bytes(number))).freeze();
            let credentials = self.credentials().await?;
            let action = self.signer.upload_part(Some(&credentials), key, number, id);
            let response = self.send(Call::sign("s3:PutObject", action, part)).await?;
            let etag = response.headers().get(header::ETAG).and_then(|etag| etag.to_str().ok());
            etags.push(etag.ok_or_else(|| self.not_s3_error())?.to_owned());
        }
        let credentials = self.credentials().await?;
        let complete = {
            let etags = etags.iter().map(String::as_str);
            let action = self.signer.complete_multipart_upload(Some(&credentials), key, id, etags);
            let body = action.clone().body().map_err(|_| self.not_s3_error())?;
            Call::sign("s3:PutObject", action, body.into())
        };
        self.send_for_text(complete).await.map(drop)
    }

    pub(super) async fn remove(&self, name: &str) -> Result<(), Failure> {
        let (key, credentials) = (self.spec.folder() + name, self.credentials().await?);
        let action = self.signer.delete_object(Some(&credentials), &key);
        self.send(Call::sign("s3:DeleteObject", action, Bytes::new())).await.map(drop)
    }

    async fn send_for_text(&self, call: Call) -> Result<String, Failure> {
        let attempt = || async {
            let text = self.read_body(self.attempt(&call).await?).await?;
            // S3 can report a failure under status 200.
            match text.contains("<Error>") {
                true => Err(self.status_error(call.permission, StatusCode::OK, &text)),
                false => Ok(text),
            }
        };
        with_retries(attempt).await
    }

    async fn send(&self, call: Call) -> Result<Response, Failure> {
        with_retries(|| self.attempt(&call)).await
    }

    async fn attempt(&self, call: &Call) -> Attempt<Response> {
        let answer = call.request(&self.client).send().await.map_err(http_client::describe);
        let response = answer.map_err(|cause| (connection_failure(&self.spec, cause), RETRIES))?;
        match response.status() {
            status if status.is_success() => Ok(response),
            status => {
                Err(self.status_error(call.permission, status, &self.read_body(response).await?))
            }
        }
    }

    async fn read_body(&self, response: Response) -> Attempt<String> {
        let body = s3_http_retry::read_body(response).await;
        body.map_err(|cause| (connection_failure(&self.spec, cause), RETRIES))
    }

    fn not_s3_error(&self) -> Failure {
        connection_failure(&self.spec, "the response is not a valid S3 response")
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

fn connection_failure(spec: &S3, cause: impl std::fmt::Display) -> Failure {
    Reason::DestinationFailed.with_message(format!(
        "cannot access {spec}: {cause}: check the endpoint; add a private CA to {} as ca.crt",
        spec.secret().map_or("a credentialsSecretRef".into(), |name| format!("Secret {name}"))
    ))
}

fn credentials(spec: &S3, secret: &SecretData) -> Result<Credentials, Failure> {
    let entry = |name: &str| std::str::from_utf8(secret.get(name)?).ok().map(str::trim);
    let pair = entry("AWS_ACCESS_KEY_ID").zip(entry("AWS_SECRET_ACCESS_KEY"));
    match (pair.or(entry("username").zip(entry("password"))), entry("AWS_SESSION_TOKEN")) {
        (Some((id, key)), Some(token)) => Ok(Credentials::new_with_token(id, key, token)),
        (Some((id, key)), None) => Ok(Credentials::new(id, key)),
        (None, _) if spec.secret().is_none() => Err(Reason::CredentialsMissing.with_message(
            "local mode has no ServiceAccounts: specify a Secret with keys in credentialsSecretRef",
        )),
        (None, _) => Err(Reason::CredentialsMissing.with_message(format!(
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

/// The size of a multipart upload's part. S3 requires at least 5 MiB and allows 10,000 parts. Some
/// stores require equal sizes, so parts grow only after 20 GiB.
const fn part_bytes(number: u16) -> usize {
    if number <= 4_096 { 5 << 20 } else { 42 << 20 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_backup_fits_the_parts_of_one_upload() {
        let bytes: u64 = (1..=PARTS_MAX).map(|number| part_bytes(number) as u64).sum();
        assert!(bytes > operator_core::backup::pack_retention::ARCHIVE_BYTES_MAX + (1 << 30));
    }

    #[test]
    fn a_listing_in_googles_xml_namespace_is_parsed() {
        let listing = "<?xml version='1.0'?><ListBucketResult \
            xmlns='http://doc.s3.amazonaws.com/2006-03-01'><Contents><Key>a</Key><ETag>e</ETag>\
            <LastModified>2026-01-01T00:00:00Z</LastModified><Size>1</Size></Contents></ListBucketResult>";
        assert_eq!(
            ListObjectsV2::parse_response(&with_aws_namespace(listing)).unwrap().contents[0].key,
            "a"
        );
    }

    #[test]
    fn the_region_is_read_from_an_aws_endpoint() {
        assert_eq!(super::aws_region("https://s3.eu-west-1.amazonaws.com"), Some("eu-west-1"));
        assert_eq!(super::aws_region("https://s3.amazonaws.com"), None);
    }
}
