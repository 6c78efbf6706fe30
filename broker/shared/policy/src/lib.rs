//! Who may connect, what they may do, and how that policy is named, compared and changed.
//!
//! A policy is a set of dynamic-security [`Record`]s (clients, groups, roles, settings). They lie in
//! a [`Catalogue`], beside records of other kinds. The digest over the operator's share is the
//! [`Revision`]. A [`PolicyChange`] leads from one revision to another. [`Policy`] is an immutable
//! snapshot that answers two questions: may this client connect ([`Policy::authenticate`]), and may
//! it do this with that topic ([`Policy::authorizer`]).
//!
//! The operator compiles its resources into records and the brokers enforce them, so this crate
//! stands below both. It is pure: no sockets, no clock, no randomness.

pub mod authentication;
pub mod authorizer;
mod catalogue;
pub mod digest;
pub mod document;
pub mod login_acl;
pub mod outside;
pub mod password;
pub mod placeholder;
pub mod realm;
pub mod record;
pub mod record_set;
pub mod renewal;
mod rights;
pub mod scram;
pub mod snapshot;

#[cfg(test)]
mod authentication_test;
#[cfg(test)]
mod outside_test;
#[cfg(test)]
mod realm_test;
#[cfg(test)]
mod record_set_test;
#[cfg(test)]
mod replay_test;

pub use authentication::{AuthDecision, Credential, RefusalReason};
pub use authorizer::{Action, Authorizer, Because, DecisionCache, Explanation, Grants};
pub use broker_records::{self as records, BucketKeys, DiffError, Digests as PolicyDigests};
pub use digest::{BUCKET_COUNT, BucketIndex, Digest, Revision, bucket_of};
pub use password::{PasswordError, PasswordHash, VerificationCost};
pub use record::{
    Acl, AclType, Client, ClientIdPattern, DefaultAccess, Group, GroupMembership, InvalidRecord,
    Quotas, Record, RecordKey, RecordKind, Role, RoleAssignment, Settings, Substitution,
};
pub use record_set::{Catalogue, ChangeError, Edit, EditError, PolicyChange, RecordSet};
pub use renewal::Renewal;
pub use scram::{ScramCost, ScramCredential};
pub use snapshot::{Impact, Policy, PolicyCounts};
