//! The question whether a user may do something with a topic.

use serde::{Deserialize, Serialize};

/// An action that rules allow or deny.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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
}

/// Asks the policy in force. It changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutsideIdentity {
    /// The source's name.
    pub source: String,
    /// The groups.
    #[serde(default)]
    pub groups: Vec<String>,
}

/// The answer to an [`AccessRequest`]. `E` is `broker_policy::Explanation`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
}
