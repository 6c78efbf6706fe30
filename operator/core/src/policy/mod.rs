//! Compiles a cluster's users and ACLs into the records that its brokers enforce. Pure.
//!
//! Each `MqttUser` becomes a client record, each `MqttAcl` a role `k8s:<namespace>:<name>`, each
//! referenced group a group record, and the cluster's settings a settings record.
//!
//! # Evaluation order
//! MqttAcls are ordered by descending `priority`, then by name. Dynamic security evaluates a
//! client's own roles before its groups' roles. To get a single order, a group's role is also
//! assigned directly to its members, with the MqttAcl's priority. Rules within an MqttAcl are
//! ordered by descending `priority`, then Deny before Allow; both are encoded in the priority of
//! the dynamic security ACL.
//!
//! # Invalid objects
//! The operator does not store an object's last valid spec. It fails closed instead, without
//! affecting other objects:
//! - an invalid MqttAcl grants nothing; its valid Deny rules apply to its valid subjects;
//! - an invalid MqttUser is suspended, which preserves its sessions; without a usable username it
//!   has no record;
//! - if several MqttUsers share a username, only the oldest has a record.
//!
//! An [unreadable](crate::lenient_decode) object is the exception: it keeps its last records,
//! unless it is in [another namespace](Teams) than the cluster.

mod acl_entries;
mod change_detection;
mod compile;
mod conditions;
mod credential;
mod dynsec_admin_role;
mod enforcement_progress;
#[cfg(test)]
mod enforcement_progress_test;
mod filter_index;
mod last_editor;
mod ownership;
mod problem;
mod provenance;
mod rule;
mod rule_lookup;
mod shadowed_rules;
mod subjects;
mod teams;
mod undecodable_objects;
mod users;
mod validate_names_topics;

#[cfg(test)]
mod compile_test;
#[cfg(test)]
mod conditions_test;
#[cfg(test)]
mod external_users_test;
#[cfg(test)]
mod property_test;
#[cfg(test)]
mod teams_test;
#[cfg(test)]
mod test_support;

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use broker_policy::record::PreviousPassword;
use broker_policy::{PasswordHash, RecordKey, RecordSet, Revision, ScramCredential};
use operator_api::cluster::PolicySettings;
use operator_api::{MqttAcl, MqttUser};

pub use change_detection::{InputFingerprints, SourceChange};
pub use compile::{Compiler, compile};
pub(crate) use conditions::has_conditions;
pub(crate) use credential::Cutoffs;
pub use credential::{PasswordOrigin, hash_password, provided_hash, salt_of_user};
pub use enforcement_progress::{EnforcedRecords, Enforcement, Pending, Progress};
pub use last_editor::{Editor, SOURCE_ANNOTATION};
pub use problem::{Problem, ProblemReason, Remedy};
pub(crate) use provenance::OwningCluster;
pub use provenance::Provenances;
pub use rule_lookup::{acl_of_role, rule_of_entry};
pub use shadowed_rules::{Conflict, RuleRef};
pub use teams::{Rejected, Teams};
pub use undecodable_objects::ACL_ACTIONS;
pub(crate) use users::age_sort_key;
pub(crate) use validate_names_topics::check_external_group;
pub use validate_names_topics::{
    check_client_id, check_group, check_pattern, check_topic, check_username,
};

/// The name prefix of operator-managed roles.
pub const ROLE_PREFIX: &str = "k8s:";
/// The group whose roles anonymous clients have; no user can be a member.
pub const ANONYMOUS_GROUP: &str = "k8s:anonymous";
/// The value of `spec.policy.anonymous` that refuses anonymous clients.
pub const ANONYMOUS_DENIED: &str = "Deny";

/// The role that an MqttAcl compiles to.
pub fn role_name(namespace: &str, acl: &str) -> String {
    format!("{ROLE_PREFIX}{namespace}:{acl}")
}

/// The inputs for compiling a cluster's policy.
#[derive(Debug, Clone)]
pub struct PolicyInput<'a> {
    /// The namespace of the cluster.
    pub namespace: &'a str,
    /// The cluster's name. Users and ACLs of other clusters are ignored.
    pub cluster: &'a str,
    /// `spec.policy` of the cluster.
    pub settings: &'a PolicySettings,
    /// The users. Those being deleted are ignored.
    pub users: Vec<UserInput<'a>>,
    /// The ACLs. Those being deleted are ignored.
    pub acls: Vec<&'a MqttAcl>,
}

/// A user and its credential.
#[derive(Debug, Clone)]
pub struct UserInput<'a> {
    /// The object.
    pub user: &'a MqttUser,
    /// Its credential.
    pub credential: UserCredential,
}

/// The part of a user's credential that brokers need for authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UserCredential {
    /// A password hash, with a SCRAM-SHA-256 credential if requested.
    Password(PasswordHash, Option<ScramCredential>),
    /// Like [`Self::Password`], during a rotation.
    Rotating(PasswordHash, Option<ScramCredential>, Box<PreviousPassword>),
    /// A client certificate whose common name is the username.
    Certificate,
    /// A client certificate whose validity starts no earlier than this Unix time. Older ones were
    /// issued to a previous user with the same name.
    CertificateSince(NonZeroU32),
    /// An external CA's certificate for the key with this digest. The second field specifies which
    /// certificates from the cluster's own CA remain accepted.
    Pinned(broker_policy::Digest, Box<Self>),
    /// Not issued yet, or not found: the user has a record, but can't connect.
    Missing,
}

/// A cluster's policy, with the compilation result for each source object.
#[derive(Debug, Clone)]
pub struct CompiledPolicy {
    /// The records. Compare them with the brokers' digests to see what to send.
    pub records: RecordSet,
    /// Errors in the cluster's own settings.
    pub problems: Vec<Problem>,
    /// The cluster's users, by [key](operator_api::AccessObject::key).
    pub users: BTreeMap<String, UserFacts>,
    /// The cluster's ACLs, by key.
    pub acls: BTreeMap<String, AclFacts>,
    /// By the record's key: the sinks, MqttRules and bridges of this cluster.
    pub integrations: BTreeMap<RecordKey, crate::kinds::Facts>,
}

impl CompiledPolicy {
    /// The revision that identifies the records' content.
    pub const fn revision(&self) -> Revision {
        self.records.revision()
    }
}

/// The compilation result for a user's status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserFacts {
    /// The MQTT username.
    pub username: String,
    /// The object's last editor.
    pub editor: Editor,
    /// Whether the policy has a record for it.
    pub has_record: bool,
    /// When its previous password ends, in Unix seconds, during a rotation.
    pub overlap_until: Option<u64>,
    /// Validation errors.
    pub problems: Vec<Problem>,
}

/// The compilation result for an MqttAcl's status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFacts {
    /// The role it compiles to.
    pub role: String,
    /// The object's last editor.
    pub editor: Editor,
    /// The number of users that it currently applies to.
    pub subjects: usize,
    /// Validation errors; empty if it compiled completely.
    pub problems: Vec<Problem>,
    /// Shadowed rules, at most [`CONFLICTS_MAX`].
    pub conflicts: Vec<Conflict>,
    /// Likely mistakes, such as subjects that match no user.
    pub warnings: Vec<String>,
    /// The warnings, and remarks that need no action.
    pub notes: Vec<String>,
}

impl AclFacts {
    /// The warnings, then the shadowed rules.
    pub fn all_warnings(&self) -> impl Iterator<Item = String> {
        self.warnings.iter().cloned().chain(self.conflicts.iter().map(ToString::to_string))
    }
}

/// The maximum number of conflicts reported per MqttAcl.
pub const CONFLICTS_MAX: usize = 16;
