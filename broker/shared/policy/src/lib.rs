//! The access policy: authentication, authorisation, and policy revisions and changes.
//!
//! A policy is a set of dynamic-security [`Record`]s (clients, groups, roles, settings), stored in
//! a [`Catalogue`] with records of other kinds. The [`Revision`] is the digest of the operator's
//! records, and a [`PolicyChange`] moves from one revision to another. [`Policy`] is an immutable
//! snapshot that authenticates clients ([`Policy::authenticate`]) and authorises topic access
//! ([`Policy::authorizer`]).
//!
//! The operator compiles its resources into records and the brokers enforce them, so both depend on
//! this crate. It is pure: no sockets, no clock, no randomness.

pub mod authentication;
pub mod authorizer;
pub mod bad_placeholders;
mod catalogue_indexes;
pub mod client_selector;
pub mod digest;
pub mod dynsec_json;
pub mod external_user;
pub mod login_acl;
pub mod password;
mod permissions;
pub mod preview;
pub mod realm;
pub mod reauthorization;
pub mod record;
pub mod record_set;
pub mod scram;
pub mod service_account;
pub mod snapshot;
pub mod team;

#[cfg(test)]
mod authentication_test;
#[cfg(test)]
mod external_user_test;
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
pub use reauthorization::Reauthorization;
pub use record::{
    Acl, AclType, Client, ClientIdPattern, DefaultAccess, Group, GroupMembership, InvalidRecord,
    Quotas, Record, RecordKey, RecordKind, Role, RoleAssignment, Settings, Substitution,
};
pub use record_set::{Catalogue, ChangeError, Edit, EditError, PolicyChange, RecordSet};
pub use scram::{ScramCost, ScramCredential};
pub use snapshot::{Impact, Policy, PolicyCounts};
