//! Fatal start-up and runtime errors.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::{LoadError, PrivilegeError, StandaloneError};
use crate::listener::BindError;
use broker_cluster::node_identity::IdentityError;
use broker_cluster::raft::RaftStartError;
use broker_cluster::storage::DataDirectoryError;
use broker_services::login::LoginError;
use broker_tls::TlsError;

/// A start-up failure.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration can't be used.
    #[error("cannot load the configuration")]
    Config {
        /// The cause.
        source: LoadError,
    },
    /// An identity provider cannot be used.
    #[error(transparent)]
    Login(#[from] LoginError),
    /// A member of a cluster has no name.
    #[error("a cluster member needs a name: --name NAME, for example fleet-0")]
    NoName,
    /// Stand-alone start-up failed.
    #[error("cannot start in stand-alone mode")]
    Alone {
        /// The cause.
        source: StandaloneError,
    },
    /// The paths of the peer files need an ordinal.
    #[error(
        "the configuration's peer files are named by ordinal, but the broker's name {name:?} does \
         not end in \"-\" and a number: start it as {name}-0, or name the files without {{ordinal}}"
    )]
    NoOrdinal {
        /// The name.
        name: String,
    },
    /// The data directory can't be used.
    #[error("cannot open the data directory")]
    DataDirectory {
        /// The cause.
        source: DataDirectoryError,
    },
    /// The data directory does not belong to the configured user.
    #[error(
        "cannot open the data directory as the user {user}: change its owner with chown -R {user} {}",
        path.display()
    )]
    NotTheUsers {
        /// The user.
        user: String,
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: DataDirectoryError,
    },
    /// The data directory is not this broker's.
    #[error("cannot use the identity of the data directory")]
    Identity {
        /// The cause.
        source: IdentityError,
    },
    /// The TLS files can't be used.
    #[error("cannot load TLS files")]
    Tls {
        /// The cause.
        source: TlsError,
    },
    /// An enrolment file cannot be used.
    #[error("cannot load the files of [enrolment]")]
    Enrolment {
        /// The cause.
        source: broker_services::enrolment::EnrolmentFileError,
    },
    /// A listener's port cannot be bound.
    #[error("cannot open a listener")]
    Listener {
        /// The cause.
        source: BindError,
    },
    /// Another port cannot be bound.
    #[error("{what}: cannot bind {address}")]
    Bind {
        /// The key in the configuration.
        what: &'static str,
        /// The address.
        address: SocketAddr,
        /// The OS error.
        source: std::io::Error,
    },
    /// The Raft group cannot start.
    #[error("cannot start consensus in {}", path.display())]
    Meta {
        /// The data directory.
        path: PathBuf,
        /// The cause.
        source: RaftStartError,
    },
    /// A thread or its runtime cannot be created.
    #[error("cannot start the thread {name:?}")]
    Thread {
        /// The thread.
        name: &'static str,
        /// The OS error.
        source: std::io::Error,
    },
    /// A thread ended before it was ready.
    #[error("the thread {name:?} exited during start-up")]
    Ended {
        /// The thread.
        name: &'static str,
    },
    /// Root privileges cannot be dropped.
    #[error("cannot drop root privileges")]
    Privileges {
        /// The cause.
        #[from]
        source: PrivilegeError,
    },
    /// The daemon failed before it started listening.
    #[error("cannot start the daemon")]
    Daemon {
        /// The cause.
        source: std::io::Error,
    },
    /// Signal handlers cannot be installed.
    #[error("cannot install signal handlers")]
    Signals {
        /// The OS error.
        source: std::io::Error,
    },
}

/// The reason the broker exited, other than a signal.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// It did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Raft stopped because of a disk failure or a bug. Nothing more can be persisted.
    #[error("consensus has stopped: {reason}")]
    Consensus {
        /// The cause.
        reason: String,
    },
    /// A segment's fsync failed. A restart recovers its messages from the Raft log.
    #[error("{reason}. Restart this broker; if the error recurs, the disk is failing")]
    SegmentSync {
        /// The file and the error.
        reason: String,
    },
    /// Stored data is damaged in a way that start-up repairs.
    #[error("a repair requires a restart: {reason}")]
    Repair {
        /// The damage.
        reason: String,
    },
    /// A listener, the admin API or the TLS file watcher exited unexpectedly.
    #[error("a main thread task exited unexpectedly")]
    Task,
    /// A worker or another essential component exited unexpectedly.
    #[error("cannot continue serving clients: {reason}")]
    Worker {
        /// The cause.
        reason: String,
    },
}
