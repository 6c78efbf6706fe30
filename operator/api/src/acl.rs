//! The `MqttAcl` resource: topic permissions. Pure.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{AccessObject, ClusterRef};
use crate::{meta_schema, schema};

/// Topic permissions for users and groups.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mqtt.dunlin.io",
    version = "v1alpha1",
    kind = "MqttAcl",
    plural = "mqttacls",
    singular = "mqttacl",
    shortname = "mqa",
    category = "mqtt",
    category = "dunlin",
    namespaced,
    status = "MqttAclStatus",
    derive = "PartialEq",
    doc = "Topic permissions for users and groups.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(name = "Revision", type_ = "string", json_path = ".status.revision"),
    printcolumn(name = "Subjects", type_ = "integer", json_path = ".status.subjects"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        priority = 1,
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = (
        "self.metadata.name.size() <= 63",
        "metadata.name must have at most 63 characters: a role is named after it"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct MqttAclSpec {
    /// The cluster that enforces this ACL.
    pub cluster_ref: ClusterRef,
    /// The users and groups that the ACL applies to; any entry may match.
    #[schemars(length(min = 1, max = 64))]
    pub subjects: Vec<Subject>,
    /// Precedence among MqttAcls; the highest wins. Those in the cluster's namespace come before all
    /// others.
    #[serde(default)]
    #[schemars(range(min = -1000, max = 1000))]
    pub priority: i32,
    /// The access rules.
    #[schemars(length(min = 1, max = 64))]
    pub rules: Vec<AclRule>,
    /// Restricts the rules for Publish and Subscribe to some messages and subscriptions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<AclConditions>,
}

/// Conditions that a message or subscription must all meet for a rule to match it.
#[derive(
    JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.shareName) || !has(self.shared) || self.shared",
     "message": "shareName matches only shared subscriptions: remove it, or shared: false"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct AclConditions {
    /// The QoS of the message, or the requested QoS of the subscription, is one of these.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 3), inner(range(min = 0, max = 2)))]
    pub qos: Option<Vec<u8>>,
    /// The message has this RETAIN flag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retain: Option<bool>,
    /// The subscription is shared, or is not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared: Option<bool>,
    /// The subscription is shared, and has this share name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<256>")]
    pub share_name: Option<String>,
}

impl MqttAclSpec {
    /// A spec with these fields.
    #[must_use]
    pub fn new(
        cluster_ref: ClusterRef,
        subjects: Vec<Subject>,
        priority: i32,
        rules: Vec<AclRule>,
    ) -> Self {
        Self { cluster_ref, subjects, priority, rules, when: None }
    }
}

impl AccessObject for MqttAcl {
    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }
}

/// A subject of an MqttAcl. Set exactly one field, `serviceAccount` with `namespace`, or any of `clientID`,
/// `clientIDPattern` and `usernamePattern`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.users) ? 1 : 0) + (has(self.user) ? 1 : 0) + (has(self.group) ? 1 : 0) + \
         (has(self.serviceAccount) || has(self.__namespace__) ? 1 : 0) + (has(self.anonymous) ? 1 : 0) + \
         (has(self.clientID) || has(self.clientIDPattern) || has(self.usernamePattern) ? 1 : 0) == 1",
     "message": "a subject requires exactly one of users, user, group, serviceAccount and anonymous, a namespace with an optional serviceAccount, or any of clientID, clientIDPattern and usernamePattern: use a separate entry for each"},
    {"rule": "!has(self.anonymous) || self.anonymous",
     "message": "anonymous must be true: remove the entry to exclude anonymous clients"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct Subject {
    /// Selects MqttUsers by label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users: Option<UserSelector>,
    /// The name of an MqttUser object.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub user: Option<String>,
    /// A group name. Members can be MqttUsers, external users or dynamic security clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::outside_group")]
    pub group: Option<String>,
    /// The name of a ServiceAccount, whose pods may then log in with their token. The cluster must
    /// set `spec.serviceAccounts`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub service_account: Option<String>,
    /// Clients without credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub anonymous: Option<bool>,
    /// An admitted namespace: all its MqttUsers, and its ServiceAccounts that can log in. With
    /// `serviceAccount`, only that one. Only an MqttAcl in the cluster's namespace may name another.
    // Never with `users`, `user` or `group`: an older CRD would drop it, and change their meaning.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::namespace")]
    pub namespace: Option<String>,
    /// Clients with this client ID, or with this prefix if it ends with `*`, whoever their user is.
    /// Clients choose their own IDs.
    #[serde(rename = "clientID", skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<256>")]
    pub client_id: Option<String>,
    /// Clients whose client ID contains a match of this regular expression.
    #[serde(rename = "clientIDPattern", skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<256>")]
    pub client_id_pattern: Option<String>,
    /// MqttUsers and external users whose username contains a match of this regular expression, such
    /// as `^app-`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<256>")]
    pub username_pattern: Option<String>,
}

impl Subject {
    /// The MqttUsers that a selector matches.
    #[must_use]
    pub fn users(selector: UserSelector) -> Self {
        Self { users: Some(selector), ..Self::default() }
    }

    /// One MqttUser.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { user: Some(name.to_owned()), ..Self::default() }
    }

    /// The members of a group.
    #[must_use]
    pub fn group(name: &str) -> Self {
        Self { group: Some(name.to_owned()), ..Self::default() }
    }

    /// Whether it selects clients by client ID or username when they connect.
    #[must_use]
    pub const fn selects_clients(&self) -> bool {
        self.client_id.is_some()
            || self.client_id_pattern.is_some()
            || self.username_pattern.is_some()
    }

    /// Clients without credentials.
    #[must_use]
    pub fn anonymous() -> Self {
        Self { anonymous: Some(true), ..Self::default() }
    }
}

/// A label selector for MqttUsers; an empty selector matches all.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct UserSelector {
    /// Labels that the user must have with these values.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::labels")]
    pub match_labels: BTreeMap<String, String>,
    /// Requirements that the user's labels must meet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub match_expressions: Vec<LabelRequirement>,
}

impl UserSelector {
    /// Whether it selects an MqttUser with these labels.
    #[must_use]
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self.match_expressions.iter().all(|requirement| requirement.is_met_by(labels))
    }
}

/// A requirement on one label.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(self.operator in ['In', 'NotIn']) == (has(self.values) && self.values.size() > 0)",
     "message": "operators In and NotIn need values; Exists and DoesNotExist take none"},
]))]
#[serde(rename_all = "camelCase")]
pub struct LabelRequirement {
    /// The label's key.
    #[schemars(schema_with = "schema::name")]
    pub key: String,
    /// The label's relationship to `values`.
    pub operator: LabelOperator,
    /// The values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::label_values")]
    pub values: Vec<String>,
}

impl LabelRequirement {
    fn is_met_by(&self, labels: &BTreeMap<String, String>) -> bool {
        let value = labels.get(&self.key);
        match self.operator {
            LabelOperator::In => value.is_some_and(|value| self.values.contains(value)),
            LabelOperator::NotIn => value.is_none_or(|value| !self.values.contains(value)),
            LabelOperator::Exists => value.is_some(),
            LabelOperator::DoesNotExist => value.is_none(),
        }
    }
}

/// A label selector operator.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabelOperator {
    /// The label has one of the values.
    In,
    /// The label is absent or has none of the values.
    NotIn,
    /// The label is present.
    Exists,
    /// The label is absent.
    DoesNotExist,
}

/// Whether a rule allows or denies.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Allows the actions.
    Allow,
    /// Denies the actions.
    Deny,
}

/// A client operation on a topic.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum RuleAction {
    /// Publishing a message.
    Publish,
    /// Receiving a message.
    Receive,
    /// Subscribing.
    Subscribe,
    /// Unsubscribing.
    Unsubscribe,
    /// Replaying messages from an MqttStream. Default access never allows this.
    Replay,
}

/// How a rule's topics are matched against a subscription's filter.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopicMatch {
    /// Wildcard matching.
    #[default]
    Pattern,
    /// Exact string comparison.
    Literal,
}

/// An access rule.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.match) || self.match == 'Pattern' || \
         self.actions.all(a, a == 'Subscribe' || a == 'Unsubscribe')",
     "message": "match Literal is for the actions Subscribe and Unsubscribe: put the others into another rule"},
]))]
#[serde(rename_all = "camelCase")]
pub struct AclRule {
    /// Whether the rule allows or denies.
    pub effect: Effect,
    /// The operations to allow or deny.
    #[schemars(length(min = 1, max = 5))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub actions: Vec<RuleAction>,
    /// Topic filters, with + and # wildcards. %u expands to the username, %c to the client ID.
    #[schemars(schema_with = "schema::topics")]
    pub topics: Vec<String>,
    /// How the topics are matched against a subscription's filter.
    #[serde(default, rename = "match")]
    pub match_: TopicMatch,
    /// Precedence within this MqttAcl; the highest wins, and Deny wins a tie.
    #[serde(default)]
    #[schemars(range(min = -1000, max = 1000))]
    pub priority: i32,
}

/// The observed state of an MqttAcl.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct MqttAclStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The number of users that the ACL applies to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subjects: Option<i64>,
    /// The abbreviated policy revision that first included this generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Ready, Compiled, Enforced and Conflicts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "meta_schema::conditions")]
    pub conditions: Vec<Condition>,
}
