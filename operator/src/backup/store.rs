//! A common interface to directory and S3 archive storage. IO.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use operator_api::backup::Destination;
use operator_core::backup::Failure;
use operator_core::user::SecretData;

use super::iam_role::Role;
use super::packs::once;
use super::s3::Bucket;
use super::{ByteStream, directory};

/// A set of named archives, with a subdirectory for the packs of each series.
#[derive(Clone)]
pub(crate) enum ArchiveStore {
    Directory(PathBuf),
    Bucket(Arc<Bucket>),
    #[cfg(test)]
    Memory(Arc<super::memory_store::MemoryStore>),
}

impl ArchiveStore {
    /// Opens a destination. `dir` is the volume's mount path, and `secret` looks up a bucket's
    /// Secret. A `role` overrides that Secret's keys.
    pub(crate) fn open(
        destination: &Destination,
        dir: PathBuf,
        secret: impl FnOnce(&str) -> Option<SecretData>,
        role: Option<Role>,
    ) -> Result<Self, Failure> {
        let Some(s3) = &destination.s3 else { return Ok(Self::Directory(dir)) };
        let secret = s3.secret().and_then(secret).unwrap_or_default();
        Ok(Self::Bucket(Arc::new(Bucket::open(s3, &secret, role)?)))
    }

    pub(super) async fn list(&self) -> Result<Vec<String>, Failure> {
        match self {
            Self::Directory(path) => directory::list(path).await,
            Self::Bucket(bucket) => bucket.list("").await,
            #[cfg(test)]
            Self::Memory(memory) => memory.list("").await,
        }
    }

    /// Lists a subdirectory, which need not exist.
    pub(super) async fn list_in(&self, dir: &str) -> Result<Vec<String>, Failure> {
        match self {
            Self::Directory(path) => directory::list_if_exists(&path.join(dir)).await,
            Self::Bucket(bucket) => bucket.list(&format!("{dir}/")).await,
            #[cfg(test)]
            Self::Memory(memory) => memory.list(&format!("{dir}/")).await,
        }
    }

    /// Writes a file into a subdirectory atomically.
    pub(super) async fn put(&self, dir: &str, name: &str, content: Bytes) -> Result<(), Failure> {
        match self {
            Self::Directory(path) => {
                directory::create(&path.join(dir)).await?;
                directory::write(&path.join(dir).join(name), once(content)).await
            }
            Self::Bucket(bucket) => bucket.put(&format!("{dir}/{name}"), content).await,
            #[cfg(test)]
            Self::Memory(memory) => memory.write(&format!("{dir}/{name}"), once(content)).await,
        }
    }

    pub(super) async fn read(&self, name: &str) -> Result<ByteStream, Failure> {
        match self {
            Self::Directory(path) => directory::read(&path.join(name)).await,
            Self::Bucket(bucket) => bucket.read(name).await,
            #[cfg(test)]
            Self::Memory(memory) => memory.read(name).await,
        }
    }

    /// Writes an archive atomically.
    pub(super) async fn write(&self, name: &str, pieces: ByteStream) -> Result<(), Failure> {
        match self {
            Self::Directory(path) => directory::write(&path.join(name), pieces).await,
            Self::Bucket(bucket) => bucket.write(name, pieces).await,
            #[cfg(test)]
            Self::Memory(memory) => memory.write(name, pieces).await,
        }
    }

    pub(super) async fn remove(&self, name: &str) -> Result<(), Failure> {
        match self {
            Self::Directory(path) => directory::remove(&path.join(name)).await,
            Self::Bucket(bucket) => bucket.remove(name).await,
            #[cfg(test)]
            Self::Memory(memory) => memory.remove(name).await,
        }
    }
}
