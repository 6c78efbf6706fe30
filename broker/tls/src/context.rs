//! Broker-wide TLS context: clock, cluster secret, revocations and expiry monitoring.

use std::sync::{Arc, OnceLock};

use broker_core::cluster_state::{ClusterSecret, SharedSecret};

use super::clock::TlsClock;
use super::expiry::Expiry;
use super::revoked::Revoked;

/// State shared by all listeners of a broker.
#[derive(Debug, Clone)]
pub(super) struct TlsContext {
    /// The clock for all dates and delays.
    pub(super) clock: Arc<dyn TlsClock>,
    /// Whether the broker is stand-alone.
    pub(super) is_standalone: bool,
    /// Set once the replicated state is open, which is after the files are read.
    pub(super) secret: Arc<OnceLock<SharedSecret>>,
    /// The revoked client certificates.
    pub(super) revoked: Arc<Revoked>,
    /// The dates of the certificates in use.
    pub(super) expiry: Arc<Expiry>,
}

impl TlsContext {
    /// Unix seconds.
    pub(super) fn now(&self) -> i64 {
        self.clock.unix()
    }

    /// `None` until the cluster has agreed on one.
    pub(super) fn cluster_secret(&self) -> Option<&ClusterSecret> {
        self.secret.get()?.get()
    }
}
