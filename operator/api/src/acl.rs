//! Field types of an [`MqttAcl`](crate::latest::MqttAcl). Pure.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::released::{MqttAcl, MqttAclSpec};
use crate::schema;

/// A user or group in the cluster's namespace. Exactly one field must be set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.users) ? 1 : 0) + (has(self.user) ? 1 : 0) + (has(self.group) ? 1 : 0) + \
         (has(self.anonymous) ? 1 : 0) == 1",
     "message": "a subject requires exactly one of users, user, group and anonymous: use a separate entry for each"},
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
    /// Clients without credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub anonymous: Option<bool>,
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
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}
