//! The error response shared by all routes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::NodeId;

/// The body of every response with status 400 or higher.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// The machine-readable error code.
    pub reason: Reason,
    /// A human-readable description of the error and how to fix it.
    pub message: String,
    /// With `NotLeader`: the current leader, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<LeaderHint>,
    /// With `RevisionMismatch`: the current revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
}

/// The broker to send leader-only requests to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaderHint {
    /// The leader's node ID.
    pub node_id: NodeId,
    /// The leader's name.
    pub name: String,
}

/// Error codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Reason {
    /// 400: the body is not JSON, or the path's parameter is malformed.
    BadRequest,
    /// 401: no valid client certificate or token was presented.
    Unauthenticated,
    /// 403: the caller's role does not permit the request.
    Forbidden,
    /// 404: no such path.
    NotFound,
    /// 405: the path does not support the method.
    MethodNotAllowed,
    /// 409: the request must be sent to the leader; see `leader`.
    NotLeader,
    /// 409: the change is not based on the current revision; see `revision`.
    RevisionMismatch,
    /// 409: the broker already has Raft state.
    AlreadyInitialised,
    /// 409: the membership differs from the expected one.
    MembershipChanged,
    /// 409: another membership change is in progress.
    MembershipUnsettled,
    /// 409: the node is not a member, or has the wrong Raft role for the change.
    NotMember,
    /// 409: the learner has not caught up.
    NotCaughtUp,
    /// 409: the change would remove the last voter or lose quorum.
    WouldLoseQuorum,
    /// 409: the member is the leader; transfer leadership first.
    IsLeader,
    /// 409: the backup is from another cluster, and `allow_foreign` is not set.
    ForeignBackup,
    /// 409: the name is already in use.
    AlreadyExists,
    /// 409: a record has another owner; the message says where to change it.
    OwnedByAnother,
    /// 409: the request needs a feature level that the cluster has not reached.
    FeatureLevelTooLow,
    /// 413: the body exceeds the route's size limit.
    PayloadTooLarge,
    /// 422: a field has an invalid value; the message identifies it.
    InvalidField,
    /// 422: the body is not a backup, is corrupt, or is from a newer version.
    InvalidBackup,
    /// 429: too many requests are pending.
    Overloaded,
    /// 503: no leader or no quorum, or the broker is not initialised; try again.
    Unavailable,
    /// 504: the request timed out, but may still take effect.
    Timeout,
    /// 500: an internal broker error.
    Internal,
    /// An unrecognised reason from a newer broker.
    #[serde(other)]
    Unknown,
}

impl Reason {
    /// The HTTP status code for this reason.
    #[must_use]
    pub const fn http_status(self) -> u16 {
        match self {
            Self::BadRequest => 400,
            Self::Unauthenticated => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::NotLeader
            | Self::RevisionMismatch
            | Self::AlreadyInitialised
            | Self::MembershipChanged
            | Self::MembershipUnsettled
            | Self::NotMember
            | Self::NotCaughtUp
            | Self::WouldLoseQuorum
            | Self::IsLeader
            | Self::AlreadyExists
            | Self::OwnedByAnother
            | Self::FeatureLevelTooLow
            | Self::ForeignBackup => 409,
            Self::PayloadTooLarge => 413,
            Self::InvalidField | Self::InvalidBackup => 422,
            Self::Overloaded => 429,
            Self::Unavailable => 503,
            Self::Timeout => 504,
            Self::Internal | Self::Unknown => 500,
        }
    }
}

impl ErrorBody {
    /// An error with only a reason and a message.
    #[must_use]
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), leader: None, revision: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_error_fields_are_omitted_and_round_trip() {
        let body = ErrorBody::new(Reason::Unavailable, "the meta group has no leader; try again");
        let json = serde_json::to_string(&body).unwrap();
        assert_eq!(
            json,
            r#"{"reason":"Unavailable","message":"the meta group has no leader; try again"}"#
        );
        assert_eq!(serde_json::from_str::<ErrorBody>(&json).unwrap(), body);
    }

    #[test]
    fn reasons_of_a_newer_broker_are_read_as_unknown() {
        let body: ErrorBody =
            serde_json::from_str(r#"{"reason":"Moonlit","message":"x","more":1}"#).unwrap();
        assert_eq!(body.reason, Reason::Unknown);
    }
}
