//! The secret shared by all nodes of a cluster. Pure: the caller generates it.

use std::fmt;
use std::sync::{Arc, OnceLock};

/// Length of the secret, in bytes.
pub const CLUSTER_SECRET_BYTES: usize = 32;

/// An unpredictable key, identical on all nodes for the cluster's lifetime. `Debug` hides it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ClusterSecret(pub [u8; CLUSTER_SECRET_BYTES]);

impl ClusterSecret {
    /// The bytes, as a key.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret(redacted)")
    }
}

/// The secret as seen by other threads. Set once, when the first secret is committed.
pub type SharedSecret = Arc<OnceLock<ClusterSecret>>;
