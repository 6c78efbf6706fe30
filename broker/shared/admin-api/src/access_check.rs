//! Authorisation checks: whether a user may perform an action on a topic.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An action that ACLs allow or deny.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum AccessAction {
    /// Publishing to a Topic Name.
    Publish,
    /// Receiving a message with a Topic Name.
    Receive,
    /// Subscribing to a Topic Filter.
    Subscribe,
    /// Unsubscribing from a Topic Filter.
    Unsubscribe,
    /// Replaying a stream, by Topic Filter or Topic Name.
    Replay,
}

/// A read-only authorisation check against the active policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessRequest {
    /// The user; `null` for an anonymous client.
    pub username: Option<String>,
    /// The client ID, substituted for `%c`.
    pub client_id: String,
    /// The action.
    pub action: AccessAction,
    /// The Topic Name or Topic Filter.
    pub topic: String,
    /// Assumes that this identity provider accepts the user with these groups. If omitted, the
    /// broker looks the user up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assume: Option<OutsideIdentity>,
    /// The QoS of the message or subscription. If omitted, any QoS that is allowed counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qos: Option<u8>,
    /// The RETAIN flag of the message. If omitted, either value counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retain: Option<bool>,
}

/// An external user's identity provider and groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutsideIdentity {
    /// The identity provider's name.
    pub source: String,
    /// The groups.
    #[serde(default)]
    pub groups: Vec<String>,
}

/// The result of an authorisation check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AccessDecision")]
pub struct AccessDecision<E> {
    /// The policy revision that was evaluated.
    pub revision: String,
    /// Why the client cannot connect, if it cannot.
    pub refusal: Option<String>,
    /// The ACL decision and its reason.
    pub explanation: E,
    /// The provider that accepts or rejects the user; unset for built-in and unknown users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<OutsideIdentity>,
    /// The decision as human-readable text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sentence: String,
    /// The source of the deciding role; unset if no stored role decided.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<crate::RecordSource>,
}

impl AccessRequest {
    /// A request that checks a user's identity and login. Its action is arbitrary.
    #[must_use]
    pub fn login_of(name: &str) -> Self {
        let (username, client_id) = (Some(name.to_owned()), name.to_owned());
        Self {
            username,
            client_id,
            action: AccessAction::Subscribe,
            topic: "#".into(),
            assume: None,
            qos: None,
            retain: None,
        }
    }
}

impl<E> AccessDecision<E> {
    /// Sorts the authoritative decision first. Only a broker that has seen a token can resolve its
    /// user.
    pub fn rank(of_brokers: &mut [Self]) {
        of_brokers.sort_by_key(|one| (one.identity.is_none(), one.refusal.is_some()));
    }

    /// Diagnoses the login of the external user `name`; `None` if no provider has that user.
    pub fn login(self, name: &str) -> Option<LoginDiagnosis> {
        let (object, waits) = (format!("user/{name}"), self.refusal.is_some());
        Some(LoginDiagnosis { object, waits, identity: self.identity?, refusal: self.refusal })
    }
}

/// Whether an external user can log in and, if not, why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LoginDiagnosis {
    /// The user, as `user/anna`.
    pub object: String,
    /// Whether the login is rejected.
    pub waits: bool,
    /// The user's identity provider and groups.
    pub identity: OutsideIdentity,
    /// Why the login is rejected.
    pub refusal: Option<String>,
}
