//! Archive storage in an S3 bucket, with `object_store`. IO.
//!
//! Credentials come only from the referenced Secret or from a Job's [`Role`].

use std::error::Error;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{HttpClient, HttpConnector};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::multipart::MultipartStore as _;
use object_store::path::Path;
use object_store::{ClientOptions, MultipartId, ObjectStoreExt as _, RetryConfig};
use operator_api::backup::S3;
use operator_core::backup::{Failure, Reason};
use operator_core::user::SecretData;
use url::Url;

use super::ByteStream;
use super::iam_role::Role;
use super::s3_http_retry::RETRIES;
use super::s3_transport::{Transport, connection_failure, not_s3_failure};

/// Maximum pages per listing, each with up to 1,000 names.
const PAGES_MAX: usize = 1000;
/// Maximum parts per upload.
const PARTS_MAX: u16 = 10_000;

/// A key prefix in a bucket.
pub(crate) struct Bucket {
    spec: S3,
    store: AmazonS3,
}

#[derive(Debug)]
struct Connector(HttpClient);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

impl Bucket {
    pub(super) fn open(
        spec: &S3,
        secret: &SecretData,
        role: Option<Role>,
    ) -> Result<Self, Failure> {
        let endpoint =
            Url::parse(&spec.endpoint).map_err(|error| connection_failure(spec, error))?;
        let transport = Transport::new(spec, &endpoint, secret, role)?;
        let builder = AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_bucket_name(&spec.bucket)
            .with_http_connector(Connector(HttpClient::new(transport)))
            // The transport signs. The empty keys rule out the fallback to instance metadata.
            .with_skip_signature(true)
            .with_access_key_id("")
            .with_secret_access_key("")
            // Not every store implements DeleteObjects.
            .with_disable_bulk_delete(true)
            // The transport retries requests, so this only resumes interrupted downloads.
            .with_retry(RetryConfig { max_retries: RETRIES as usize, ..RetryConfig::default() });
        let store = builder.build().map_err(|error| connection_failure(spec, error))?;
        Ok(Self { spec: spec.clone(), store })
    }

    /// Lists `below`, which is empty or ends with a slash.
    pub(super) async fn list(&self, below: &str) -> Result<Vec<String>, Failure> {
        let (dir, mut names) = (self.spec.folder() + below, Vec::new());
        let prefix = Some(dir.as_str()).filter(|dir| !dir.is_empty());
        let mut options =
            PaginatedListOptions { delimiter: Some("/".into()), ..Default::default() };
        for _ in 0..PAGES_MAX {
            let page = self.store.list_paginated(prefix, options.clone()).await;
            let page = page.map_err(|error| self.failure(&error))?;
            let keys = page.result.objects.iter().map(|object| object.location.as_ref());
            names.extend(keys.filter_map(|key: &str| key.strip_prefix(&dir)).map(str::to_owned));
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if options.page_token.is_none() {
                return Ok(names);
            }
        }
        let message = format!("{} holds too many objects: choose another prefix", self.spec);
        Err(Reason::DestinationFailed.with_message(message))
    }

    pub(super) async fn read(&self, name: &str) -> Result<ByteStream, Failure> {
        let object =
            self.store.get(&self.key(name)?).await.map_err(|error| self.failure(&error))?;
        let spec = self.spec.clone();
        Ok(object.into_stream().map_err(move |error| failure(&spec, &error)).boxed())
    }

    pub(super) async fn write(&self, name: &str, pieces: ByteStream) -> Result<(), Failure> {
        let key = self.key(name)?;
        let id = self.store.create_multipart(&key).await.map_err(|error| self.failure(&error))?;
        let written = self.upload_parts(&key, &id, pieces).await;
        if written.is_err() {
            // The first failure is the one to report.
            let _ = self.store.abort_multipart(&key, &id).await;
        }
        written
    }

    /// Writes an object with a single request.
    pub(super) async fn put(&self, name: &str, content: Bytes) -> Result<(), Failure> {
        let written = self.store.put(&self.key(name)?, content.into()).await;
        written.map(drop).map_err(|error| self.failure(&error))
    }

    /// The library's `WriteMultipart` has only one part size.
    async fn upload_parts(
        &self,
        key: &Path,
        id: &MultipartId,
        pieces: ByteStream,
    ) -> Result<(), Failure> {
        let (mut pieces, mut pending, mut parts) = (pieces.fuse(), BytesMut::new(), Vec::new());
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
            let content = pending.split_to(pending.len().min(part_bytes(number))).freeze();
            let part = self.store.put_part(key, id, parts.len(), content.into()).await;
            parts.push(part.map_err(|error| self.failure(&error))?);
        }
        let completed = self.store.complete_multipart(key, id, parts).await;
        completed.map(drop).map_err(|error| self.failure(&error))
    }

    pub(super) async fn remove(&self, name: &str) -> Result<(), Failure> {
        self.store.delete(&self.key(name)?).await.map_err(|error| self.failure(&error))
    }

    /// `Path::from` would percent-encode some characters, and so name another object.
    fn key(&self, name: &str) -> Result<Path, Failure> {
        Path::parse(self.spec.folder() + name).map_err(|error| self.failure(&error.into()))
    }

    fn failure(&self, error: &object_store::Error) -> Failure {
        failure(&self.spec, error)
    }
}

/// Never shows the library's own message, which may quote a response.
fn failure(spec: &S3, error: &object_store::Error) -> Failure {
    if matches!(error, object_store::Error::InvalidPath { .. }) {
        return Reason::DestinationFailed.with_message(format!(
            "a key in {spec} has a control character, or an empty, . or .. segment: remove that \
             object, or choose another prefix"
        ));
    }
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    let own = causes.find_map(<dyn Error>::downcast_ref::<Failure>);
    own.cloned().unwrap_or_else(|| not_s3_failure(spec))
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
}
