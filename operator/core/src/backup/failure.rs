//! Failure reasons for backups and restores. Pure.

use operator_api::MqttBackup;
use serde::{Deserialize, Serialize};

use crate::condition::Finding;

/// The reason of a `Ready` condition that is False. `docs/reference/backups.md` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// A field of the MqttBackup can't be decoded.
    Unreadable,
    /// The schedule is malformed or never fires.
    InvalidSchedule,
    /// The cluster in `clusterRef` does not exist.
    UnknownCluster,
    /// The cluster cannot be backed up or restored now.
    ClusterNotReady,
    /// `foundedFrom` is malformed, or its MqttBackup does not exist.
    InvalidSource,
    /// The bucket's Secret is missing or incomplete, or the ServiceAccount has no role.
    CredentialsMissing,
    /// A public or private key is malformed.
    InvalidKey,
    /// No private key decrypts the archive.
    KeyMissing,
    /// The destination denies access.
    AccessDenied,
    /// The destination is full.
    DestinationFull,
    /// The destination is missing, unreachable or broken.
    DestinationFailed,
    /// No archive matches.
    ArchiveMissing,
    /// The archive is truncated, modified or in an unknown format.
    ArchiveDamaged,
    /// The archive belongs to another cluster.
    ForeignArchive,
    /// A broker failed to export or import the replicated state.
    BrokerFailed,
    /// The Job's pod does not start.
    JobPending,
    /// The Job could not be created, or finished without a result.
    JobFailed,
    /// A restore is in progress.
    Restoring,
}

/// Why a backup or a restore has not succeeded, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The kind of failure.
    pub reason: Reason,
    /// The cause and the remedy. Never contains a secret.
    pub message: String,
}

impl Reason {
    /// A failure of this kind.
    pub fn with_message(self, message: impl Into<String>) -> Failure {
        Failure { reason: self, message: message.into() }
    }
}

impl Failure {
    /// The failure of an MqttBackup whose spec is [unreadable](crate::lenient_decode).
    #[must_use]
    pub fn unreadable(backup: &MqttBackup) -> Option<Self> {
        Some(Reason::Unreadable.with_message(crate::lenient_decode::unreadable(&backup.metadata)?))
    }

    /// The `Ready` condition that reports it.
    #[must_use]
    pub fn ready_condition(&self) -> Finding {
        Finding::new("Ready", false, format!("{:?}", self.reason), &self.message)
    }

    /// The same failure, with `context` before its message.
    #[must_use]
    pub fn with_context(self, context: impl std::fmt::Display) -> Self {
        self.reason.with_message(format!("{context}: {self}"))
    }
}
