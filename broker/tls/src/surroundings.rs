//! What the TLS of a broker depends on beside its files.

use std::sync::{Arc, OnceLock};

use broker_core::cluster_state::{ClusterSecret, SharedSecret};

use super::clock::TlsClock;
use super::expiry::Expiry;
use super::revoked::Revoked;

/// The same for all listeners of a broker.
#[derive(Debug, Clone)]
pub(super) struct Surroundings {
    /// All dates and waits go by it.
    pub(super) clock: Arc<dyn TlsClock>,
    /// The broker is no member of a cluster.
    pub(super) is_alone: bool,
    /// Set once the replicated state is open, which is after the files are read.
    pub(super) secret: Arc<OnceLock<SharedSecret>>,
    /// The revoked client certificates.
    pub(super) revoked: Arc<Revoked>,
    /// The dates of the certificates in use.
    pub(super) expiry: Arc<Expiry>,
}

impl Surroundings {
    /// Unix seconds.
    pub(super) fn now(&self) -> i64 {
        self.clock.unix()
    }

    /// `None` until the cluster has agreed on one.
    pub(super) fn cluster_secret(&self) -> Option<&ClusterSecret> {
        self.secret.get()?.get()
    }
}
