//! Admin API error responses, each with a machine-readable reason and a message.

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::{IntoResponse, Response};
use broker_admin_api::{ErrorBody, LeaderHint, NodeId, Reason};

use broker_cluster::raft::{MembershipError, ProposeError, RaftMember};
use broker_cluster::records::RecordsError;

/// A response with status 400 or above.
#[derive(Debug)]
pub struct ApiError(ErrorBody);

impl ApiError {
    /// Creates an error response.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self(ErrorBody::new(reason, message))
    }

    pub(super) fn not_leader(message: String, leader: Option<&RaftMember>) -> Self {
        let mut body = ErrorBody::new(Reason::NotLeader, message);
        body.leader = leader
            .map(|leader| LeaderHint { node_id: NodeId(leader.node.0), name: leader.name.clone() });
        Self(body)
    }

    pub(super) fn revision_mismatch(message: String, revision: String) -> Self {
        let mut body = ErrorBody::new(Reason::RevisionMismatch, message);
        body.revision = Some(revision);
        Self(body)
    }

    /// Whether every broker would refuse the same request.
    pub(super) fn is_client_error(&self) -> bool {
        self.0.reason.http_status() < 500 && self.0.reason != Reason::Overloaded
    }

    pub(super) fn into_message(self) -> String {
        self.0.message
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.reason.http_status())
            .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, "Bearer")]);
        (status, challenge, Json(self.0)).into_response()
    }
}

impl From<JsonRejection> for ApiError {
    fn from(rejection: JsonRejection) -> Self {
        let reason = match &rejection {
            JsonRejection::JsonDataError(_) => Reason::InvalidField,
            _ if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE => Reason::PayloadTooLarge,
            _ => Reason::BadRequest,
        };
        Self::new(reason, rejection.body_text())
    }
}

impl From<tokio::task::JoinError> for ApiError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::new(Reason::Internal, error.to_string())
    }
}

impl From<MembershipError> for ApiError {
    fn from(error: MembershipError) -> Self {
        let message = error.to_string();
        let reason = match &error {
            MembershipError::NotLeader { leader } => {
                return Self::not_leader(message, leader.as_ref());
            }
            MembershipError::AlreadyInitialised => Reason::AlreadyInitialised,
            MembershipError::Changed { .. } => Reason::MembershipChanged,
            MembershipError::Unsettled => Reason::MembershipUnsettled,
            MembershipError::NotMember { .. } => Reason::NotMember,
            MembershipError::NotLinked { .. }
            | MembershipError::TooOld { .. }
            | MembershipError::NoQuorum => Reason::Unavailable,
            MembershipError::NotCaughtUp { .. } | MembershipError::CannotLead { .. } => {
                Reason::NotCaughtUp
            }
            MembershipError::WouldLoseQuorum { .. } => Reason::WouldLoseQuorum,
            MembershipError::IsLeader { .. } => Reason::IsLeader,
            MembershipError::TimedOut => Reason::Timeout,
            MembershipError::Stopped { .. } => Reason::Internal,
        };
        Self::new(reason, message)
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        let reason = match &error {
            ProposeError::Unavailable => Reason::Unavailable,
            ProposeError::TimedOut => Reason::Timeout,
            ProposeError::Overloaded => Reason::Overloaded,
            ProposeError::TooLong { .. } => Reason::PayloadTooLarge,
            ProposeError::Invalid { .. } => Reason::Internal,
        };
        Self::new(reason, error.to_string())
    }
}

impl From<RecordsError> for ApiError {
    fn from(error: RecordsError) -> Self {
        let reason = match error {
            RecordsError::Propose(error) => return error.into(),
            RecordsError::Owned(_) => Reason::OwnedByAnother,
            RecordsError::Invalid { .. } => Reason::InvalidField,
            RecordsError::Contended | RecordsError::DiskFull => Reason::Overloaded,
        };
        Self::new(reason, error.to_string())
    }
}
