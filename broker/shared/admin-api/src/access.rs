//! The question whether a user may do something with a topic.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An action that rules allow or deny.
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
    /// Reading the past of a stream, with a Topic Filter or a Topic Name.
    Replay,
}

/// Asks the policy in force. It changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessRequest {
    /// The user; `None` for an anonymous client.
    pub username: Option<String>,
    /// The Client Identifier, which `%c` stands for.
    pub client_id: String,
    /// The action.
    pub action: AccessAction,
    /// The Topic Name or Topic Filter.
    pub topic: String,
    /// Assumes that this source accepts the user with these groups. Without it the broker looks the
    /// user up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assume: Option<OutsideIdentity>,
}

/// A user's source of identity and groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutsideIdentity {
    /// The source's name.
    pub source: String,
    /// The groups.
    #[serde(default)]
    pub groups: Vec<String>,
}

/// The answer to an [`AccessRequest`]. `E` is `broker_policy::Explanation`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AccessDecision")]
pub struct AccessDecision<E> {
    /// The policy revision that was asked.
    pub revision: String,
    /// The reason why the client can't connect at all, in words.
    pub refusal: Option<String>,
    /// The decision of the rules.
    pub explanation: E,
    /// The source that knows or refuses the user; `None` for own and unknown users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<OutsideIdentity>,
    /// The decision of the rules in words; empty from an older broker.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sentence: String,
    /// Where the deciding role comes from; `None` if no stored role decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<crate::RecordSource>,
}

impl AccessRequest {
    /// Asks who a user is and whether it can log in. Any action does for that.
    #[must_use]
    pub fn login_of(name: &str) -> Self {
        let (username, client_id) = (Some(name.to_owned()), name.to_owned());
        Self {
            username,
            client_id,
            action: AccessAction::Subscribe,
            topic: "#".into(),
            assume: None,
        }
    }
}

impl<E> AccessDecision<E> {
    /// Puts the decision that counts first. Only the broker that has seen a token knows its user.
    pub fn rank(of_brokers: &mut [Self]) {
        of_brokers.sort_by_key(|one| (one.identity.is_none(), one.refusal.is_some()));
    }

    /// The login of the outside user `name`; `None` if no source knows it.
    pub fn login(self, name: &str) -> Option<LoginDiagnosis> {
        let (object, waits) = (format!("user/{name}"), self.refusal.is_some());
        Some(LoginDiagnosis { object, waits, identity: self.identity?, refusal: self.refusal })
    }
}

/// Whether an outside user can log in, and why not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LoginDiagnosis {
    /// The user, as `user/anna`.
    pub object: String,
    /// Whether it is refused.
    pub waits: bool,
    /// Its source and groups.
    pub identity: OutsideIdentity,
    /// The reason why it is refused, in words.
    pub refusal: Option<String>,
}
