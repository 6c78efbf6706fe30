//! The admin API client, through which the operator sends all requests to brokers. IO.
//!
//! The controllers and local mode use the [`BrokerAdmin`] trait. [`HttpsAdmin`] implements it for
//! real brokers, and tests use in-memory fakes.

mod backup_transfer;
mod client_certificate;
mod connection_pool;
mod dial;
mod error;
mod https;
#[cfg(test)]
mod https_test;
mod request;

use broker_admin_api::{
    AddLearnerRequest, BootstrapRequest, BrokerStatus, DemoteRequest, DiagnosisReport,
    DrainRequest, DrainStatus, MembershipChanged, MoveRequest, MoveStatus, PolicyChangeApplied,
    PromoteRequest, RemoveRequest, RightsName, RightsRecord, TransferAccepted, TransferRequest,
    path,
};
use broker_policy::records::Ownership;
use broker_policy::{BucketIndex, BucketKeys, PolicyChange, PolicyDigests, Record, RecordKey};
use broker_revocation::{ListChanges, ListQuery, RevokeRequest, Revoked};
use futures::future::BoxFuture;
use serde::de::IgnoredAny;

pub use backup_transfer::BackupStream;
pub(crate) use client_certificate::tls_config;
pub use client_certificate::{AdminIdentity, IdentityError};
pub use dial::{Dial, Endpoint as BrokerEndpoint, Tcp, Wire};
pub use error::AdminError;
pub use https::HttpsAdmin;

/// The future of an admin API response.
pub type AdminFuture<'a, T> = BoxFuture<'a, Result<T, AdminError>>;

/// Declares [`BrokerAdmin`] and implements it for [`HttpsAdmin`]. Each row is a `POST` to a path.
macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($request:ty) -> $answer:ty = $path:ident;)*) => {
        /// The admin API operations. Each call has its own timeout and may be cancelled at any
        /// time; a cancelled change may still take effect.
        pub trait BrokerAdmin: Send + Sync {
            /// Returns the broker's status.
            fn status<'a>(&'a self, broker: &'a BrokerEndpoint) -> AdminFuture<'a, BrokerStatus>;
            /// Returns the applied policy revision and the bucket digests.
            fn policy_digests<'a>(&'a self, broker: &'a BrokerEndpoint) -> AdminFuture<'a, PolicyDigests>;
            /// The keys of one bucket.
            fn policy_bucket<'a>(&'a self, broker: &'a BrokerEndpoint, bucket: BucketIndex)
                -> AdminFuture<'a, BucketKeys>;
            $($(#[$doc])*
            fn $name<'a>(&'a self, broker: &'a BrokerEndpoint, request: &'a $request)
                -> AdminFuture<'a, $answer>;)*
        }

        impl BrokerAdmin for HttpsAdmin {
            fn status<'a>(&'a self, broker: &'a BrokerEndpoint) -> AdminFuture<'a, BrokerStatus> {
                Box::pin(self.get(broker, path::STATUS))
            }

            fn policy_digests<'a>(&'a self, broker: &'a BrokerEndpoint) -> AdminFuture<'a, PolicyDigests> {
                Box::pin(self.get(broker, path::POLICY_DIGESTS))
            }

            fn policy_bucket<'a>(&'a self, broker: &'a BrokerEndpoint, bucket: BucketIndex)
                -> AdminFuture<'a, BucketKeys> {
                Box::pin(self.get(broker, format!("{}/{bucket}", path::POLICY_BUCKETS)))
            }

            $(fn $name<'a>(&'a self, broker: &'a BrokerEndpoint, request: &'a $request)
                -> AdminFuture<'a, $answer> {
                Box::pin(self.post(broker, path::$path, request))
            })*
        }
    };
}

calls! {
    /// Returns the keys that are owned by other writers.
    policy_owners([RecordKey]) -> Vec<Ownership> = POLICY_OWNERS;
    /// The sinks, rules and bridges among the keys.
    policy_records([RecordKey]) -> Vec<Record> = POLICY_RECORDS;
    /// A user without its credentials, a group or a role.
    access_record(RightsName) -> RightsRecord = RIGHTS_READ;
    /// Commits a change of the policy.
    change_policy(PolicyChange) -> PolicyChangeApplied = POLICY_CHANGES;
    /// Adds certificates to the revocation list.
    revoke(RevokeRequest) -> Revoked = REVOCATIONS;
    /// Returns the changed parts of the revocation list.
    revocations(ListQuery) -> ListChanges = REVOCATIONS_LIST;
    /// Bootstraps the cluster on this broker.
    bootstrap(BootstrapRequest) -> MembershipChanged = BOOTSTRAP;
    /// Adds a learner. Leader only.
    add_learner(AddLearnerRequest) -> MembershipChanged = LEARNERS;
    /// Promotes a learner to voter. Leader only.
    promote(PromoteRequest) -> MembershipChanged = VOTERS;
    /// Demotes a voter to learner. Leader only.
    demote(DemoteRequest) -> MembershipChanged = DEMOTE;
    /// Removes a member. Leader only.
    remove(RemoveRequest) -> MembershipChanged = REMOVE;
    /// Transfers leadership. Leader only.
    transfer(TransferRequest) -> TransferAccepted = TRANSFER;
    /// Starts or stops a drain.
    drain(DrainRequest) -> DrainStatus = DRAIN;
    /// Moves some clients off a broker without draining it.
    move_clients(MoveRequest) -> MoveStatus = CLIENTS_MOVE;
    /// Replaces the operator's diagnosis shown in the console.
    diagnosis(DiagnosisReport) -> IgnoredAny = DIAGNOSIS;
}
