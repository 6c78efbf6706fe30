//! The brokers' admin API as the operator uses it: the only place where the operator talks to brokers.
//!
//! [`BrokerAdmin`] is what the controllers and the local platform are written against; [`HttpsAdmin`] speaks to real brokers,
//! in tests, brokers in memory answer. IO; decides nothing.

mod client_certificate;
mod error;
mod https;
#[cfg(test)]
mod https_test;
mod question;
mod transfer;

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

pub use crate::http_client::dial::{Dial, Endpoint as BrokerEndpoint, Tcp, Wire};
pub(crate) use client_certificate::tls_config;
pub use client_certificate::{AdminIdentity, IdentityError};
pub use error::AdminError;
pub use https::HttpsAdmin;
pub use transfer::BackupStream;

/// An answer that arrives later.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, AdminError>>;

/// Declares [`BrokerAdmin`] and implements it for [`HttpsAdmin`]. Each row is a `POST` to a path.
macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($request:ty) -> $answer:ty = $path:ident;)*) => {
        /// What a broker can be asked. Each call has a time-out of its own and may be dropped at any
        /// time; a dropped change may still take effect.
        pub trait BrokerAdmin: Send + Sync {
            /// What the broker says of itself.
            fn status<'a>(&'a self, broker: &'a BrokerEndpoint) -> Answer<'a, BrokerStatus>;
            /// The policy revision that it has applied, and its buckets' digests.
            fn policy_digests<'a>(&'a self, broker: &'a BrokerEndpoint) -> Answer<'a, PolicyDigests>;
            /// The keys of one bucket.
            fn policy_bucket<'a>(&'a self, broker: &'a BrokerEndpoint, bucket: BucketIndex)
                -> Answer<'a, BucketKeys>;
            $($(#[$doc])*
            fn $name<'a>(&'a self, broker: &'a BrokerEndpoint, request: &'a $request)
                -> Answer<'a, $answer>;)*
        }

        impl BrokerAdmin for HttpsAdmin {
            fn status<'a>(&'a self, broker: &'a BrokerEndpoint) -> Answer<'a, BrokerStatus> {
                Box::pin(self.get(broker, path::STATUS))
            }

            fn policy_digests<'a>(&'a self, broker: &'a BrokerEndpoint) -> Answer<'a, PolicyDigests> {
                Box::pin(self.get(broker, path::POLICY_DIGESTS))
            }

            fn policy_bucket<'a>(&'a self, broker: &'a BrokerEndpoint, bucket: BucketIndex)
                -> Answer<'a, BucketKeys> {
                Box::pin(self.get(broker, format!("{}/{bucket}", path::POLICY_BUCKETS)))
            }

            $(fn $name<'a>(&'a self, broker: &'a BrokerEndpoint, request: &'a $request)
                -> Answer<'a, $answer> {
                Box::pin(self.post(broker, path::$path, request))
            })*
        }
    };
}

calls! {
    /// Those of the keys that other writers own.
    policy_owners([RecordKey]) -> Vec<Ownership> = POLICY_OWNERS;
    /// The sinks, rules and bridges among the keys.
    policy_records([RecordKey]) -> Vec<Record> = POLICY_RECORDS;
    /// A user without its credentials, a group or a role.
    access_record(RightsName) -> RightsRecord = RIGHTS_READ;
    /// Commits a change of the policy.
    change_policy(PolicyChange) -> PolicyChangeApplied = POLICY_CHANGES;
    /// Puts certificates on the list of revoked ones.
    revoke(RevokeRequest) -> Revoked = REVOCATIONS;
    /// The parts of that list that have changed.
    revocations(ListQuery) -> ListChanges = REVOCATIONS_LIST;
    /// Founds the cluster on this broker.
    bootstrap(BootstrapRequest) -> MembershipChanged = BOOTSTRAP;
    /// Adds a broker without a vote; the leader answers.
    add_learner(AddLearnerRequest) -> MembershipChanged = LEARNERS;
    /// Gives a learner its vote; the leader answers.
    promote(PromoteRequest) -> MembershipChanged = VOTERS;
    /// Takes a voter's vote; the leader answers.
    demote(DemoteRequest) -> MembershipChanged = DEMOTE;
    /// Takes a member out; the leader answers.
    remove(RemoveRequest) -> MembershipChanged = REMOVE;
    /// Hands leadership over; the leader answers.
    transfer(TransferRequest) -> TransferAccepted = TRANSFER;
    /// Starts or ends moving clients away.
    drain(DrainRequest) -> DrainStatus = DRAIN;
    /// Moves some clients away from a broker that goes on serving.
    move_clients(MoveRequest) -> MoveStatus = CLIENTS_MOVE;
    /// Replaces what the console shows of the operator's findings.
    diagnosis(DiagnosisReport) -> IgnoredAny = DIAGNOSIS;
}
