//! Effects that the engine requests from its IO driver, and their outcomes. Pure data.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use broker_policy::{Action, Policy};

use super::{CommitLevel, InterestChange};
use crate::codec::ReasonCode;
use crate::connection::AuthMethod;
use crate::interest::InterestSeq;
use crate::loss_reason::LossReason;
use crate::retained::RetainedChange;
use crate::session::{HandoverItem, SessionState};
use crate::state::OperationOutcome;
use crate::types::{Claim, ClientId, ConnectionId, ProposalId, ProtocolVersion};

/// Allocates an engine's proposal IDs.
#[derive(Debug, Default)]
pub(super) struct ProposalIds(u64);

impl ProposalIds {
    pub(super) const fn next(&mut self) -> ProposalId {
        self.0 += 1;
        ProposalId(self.0)
    }
}

/// An action for the driver to perform. Effects are returned in order, exactly once.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Flush [`output`](super::Engine::output), close the socket, then call
    /// [`on_connection_closed`](super::Engine::on_connection_closed). Until then the connection ID stays
    /// reserved, and further input is ignored.
    Close {
        /// The connection.
        connection: ConnectionId,
    },
    /// Authenticate the client, then call [`on_authenticated`](super::Engine::on_authenticated).
    Authenticate {
        /// The connection.
        connection: ConnectionId,
        /// The client's credentials.
        request: Box<AuthRequest>,
    },
    /// Query the client's identity provider, then call [`on_acl_response`](super::Engine::on_acl_response) or
    /// [`end_login`](super::Engine::end_login). A connection has at most two pending queries.
    AuthorizeTopics {
        /// The connection.
        connection: ConnectionId,
        /// The action to authorise.
        action: Action,
        /// One topic, or the filters of one SUBSCRIBE.
        topics: Vec<super::TopicAuthRequest>,
    },
    /// Start enhanced authentication, then call [`on_exchange`](super::Engine::on_exchange).
    BeginExchange {
        /// The connection.
        connection: ConnectionId,
        /// The client's authentication method and initial data.
        request: Box<ExchangeRequest>,
    },
    /// Continue enhanced authentication, then call `exchanged` again.
    ContinueExchange {
        /// The connection.
        connection: ConnectionId,
        /// Its Authentication Data.
        data: Box<[u8]>,
    },
    /// Claim the client ID from the arbiter, call [`hand_over_session`](super::Engine::hand_over_session) on the
    /// previous owner's engine, then call [`on_claim`](super::Engine::on_claim).
    Claim {
        /// The connection.
        connection: ConnectionId,
        /// The client ID to claim.
        client_id: ClientId,
        /// Whether an earlier session is to be discarded: pass it on to `hand_over`.
        clean_start: bool,
    },
    /// Cancel the pending claim of a closed connection. The claim must still be completed, with
    /// [`ClaimOutcome::Granted`] if it is too late to cancel.
    Withdraw {
        /// The connection that made the claim.
        connection: ConnectionId,
        /// The client ID.
        client_id: ClientId,
    },
    /// Log a connection that was rejected other than through [`Effect::Authenticate`].
    Refused {
        /// The rejected connection.
        connection: ConnectionId,
        /// The client ID, if already known.
        client_id: Option<ClientId>,
        /// The authenticated user, or else the username in CONNECT.
        username: Option<Arc<str>>,
        /// A human-readable reason.
        reason: Cow<'static, str>,
    },
    /// Log an authorisation failure.
    Denied {
        /// Its connection.
        connection: Option<ConnectionId>,
        /// The client ID.
        client_id: ClientId,
        /// The user whose ACLs apply.
        username: Option<Arc<str>>,
        /// The denied action.
        action: Action,
        /// The topic, or the topic filter.
        topic: Box<str>,
    },
    /// Run a client's commands, then call [`publish_command_response`](super::Engine::publish_command_response).
    Control(Box<ControlMessage>),
    /// Log that a slow consumer has started losing messages. Not repeated until its queue drains.
    Dropping {
        /// The session's client ID.
        client_id: ClientId,
    },
    /// Log any other drop, refusal or forced disconnect. A session repeats a reason once a minute.
    Loss {
        /// The client ID.
        client_id: ClientId,
        /// The reason.
        reason: LossReason,
        /// The topic, or the topic filter.
        topic: Option<Arc<str>>,
        /// The rule or limit that decided; may be empty.
        detail: Box<str>,
    },
    /// Log that a stream subscription was rejected, lost messages to retention, or was ended.
    ReaderTrouble {
        /// The reader's client ID.
        client_id: ClientId,
        /// Its whole Topic Filter.
        filter: Box<str>,
        /// A human-readable description.
        what: Box<str>,
    },
    /// Release the claim of a session that has left this engine, unless it was superseded.
    Release {
        /// The client ID.
        client_id: ClientId,
        /// The claim that was held.
        claim: Claim,
    },
    /// The filters of a session received through [`ClaimOutcome::Granted`] have propagated. Call
    /// [`request_remainder`](super::Engine::request_remainder) on its previous engine, then
    /// [`on_remainder`](super::Engine::on_remainder) here within three seconds.
    FetchRemainder {
        /// The claim under which the session was received.
        claim: Claim,
    },
    /// The result of [`request_remainder`](super::Engine::request_remainder).
    Remainder {
        /// The claim under which the session was handed over.
        claim: Claim,
        /// The messages received since the handover, in order.
        messages: Vec<HandoverItem>,
    },
    /// Advertise this engine's filter changes to the other workers and nodes. When all have
    /// acknowledged, call [`on_interest_confirmed`](super::Engine::on_interest_confirmed).
    Interest {
        /// The sequence number of this change.
        seq: InterestSeq,
        /// The changes, in order. An empty list is a barrier: peers acknowledge it after all
        /// messages that they have already forwarded here.
        changes: Vec<InterestChange>,
    },
    /// Propose the change to Raft, then call [`on_committed`](super::Engine::on_committed).
    Propose {
        /// Correlates the outcome with this proposal.
        proposal: ProposalId,
        /// The change.
        change: Box<RetainedChange>,
    },
    /// Propose operations on durable sessions, then call
    /// [`on_batch_committed`](super::Engine::on_batch_committed), in effect order.
    ProposeSessions {
        /// Correlates the outcome with this proposal.
        proposal: ProposalId,
        /// Concatenated encoded [`Operation`](crate::state::Operation)s.
        operations: Vec<u8>,
        /// The replication progress to wait for.
        reach: CommitLevel,
    },
    /// Send the forwarded messages, wait as the barrier requires, then call
    /// [`on_barrier_passed`](super::Engine::on_barrier_passed). Only an engine with a replicated state
    /// requests it.
    Barrier(super::Barrier),
    /// Resume reading from a connection that [`receive`](super::Engine::receive) paused.
    Resume {
        /// The connection.
        connection: ConnectionId,
    },
}

/// An authorised PUBLISH to a `$CONTROL` topic.
#[derive(Clone, PartialEq, Eq)]
pub struct ControlMessage {
    /// The sender's connection.
    pub connection: ConnectionId,
    /// Its Client Identifier.
    pub client_id: ClientId,
    /// The sender's stored username.
    pub username: Option<Arc<str>>,
    /// The endpoint.
    pub topic: Box<str>,
    /// The commands. Secret: they may hold passwords.
    pub payload: Box<[u8]>,
}

impl fmt::Debug for ControlMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlMessage")
            .field("client_id", &self.client_id)
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}

/// Whether the driver should keep reading from a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum ReadState {
    /// Keep reading.
    Open,
    /// Stop reading until [`Effect::Resume`] or [`Effect::Close`]. The input is buffered.
    Paused,
}

/// The credentials and parameters of a CONNECT.
#[derive(Clone)]
pub struct AuthRequest {
    /// The policy to check against. The engine rechecks the result if the policy changes.
    pub policy: Arc<Policy>,
    /// Client Identifier, assigned by the engine when the client sent none.
    pub client_id: ClientId,
    /// Protocol version.
    pub version: ProtocolVersion,
    /// User Name.
    pub username: Option<Arc<str>>,
    /// Password. Secret: the driver drops it as soon as it is checked.
    pub password: Option<Box<[u8]>>,
    /// Name found in a verified client certificate.
    pub certificate_name: Option<Arc<str>>,
    /// Clean Start, which is Clean Session before 5.0.
    pub clean_start: bool,
    /// The requested Keep Alive.
    pub keep_alive_seconds: u16,
    /// The start of the client certificate's validity, in Unix seconds.
    pub certificate_valid_from: u64,
}

impl PartialEq for AuthRequest {
    /// Compares the client-supplied fields.
    fn eq(&self, other: &Self) -> bool {
        let key = |r: &Self| {
            (r.client_id.clone(), r.version, r.username.clone(), r.certificate_name.clone())
        };
        key(self) == key(other) && self.password == other.password
    }
}

impl fmt::Debug for AuthRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthRequest")
            .field("client_id", &self.client_id)
            .field("version", &self.version)
            .field("username", &self.username)
            .field("password", &self.password.as_ref().map(|_| "redacted"))
            .field("certificate_name", &self.certificate_name)
            .finish()
    }
}

/// The first step of an enhanced authentication exchange.
#[derive(Clone)]
pub struct ExchangeRequest {
    /// The policy for the whole exchange. The engine rechecks the result if the policy changes.
    pub policy: Arc<Policy>,
    /// Authentication Method: SCRAM-SHA-256, or one that an extension may implement.
    pub method: Arc<str>,
    /// Client Identifier.
    pub client_id: ClientId,
    /// The user that must be authenticated: the one in CONNECT, or the one already logged in.
    pub username: Option<Arc<str>>,
    /// Authentication Data; empty where the client sent none.
    pub data: Box<[u8]>,
}

impl PartialEq for ExchangeRequest {
    /// Compares the client-supplied fields.
    fn eq(&self, other: &Self) -> bool {
        let key = |r: &Self| (r.client_id.clone(), r.username.clone());
        key(self) == key(other) && self.data == other.data
    }
}

impl fmt::Debug for ExchangeRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExchangeRequest")
            .field("client_id", &self.client_id)
            .field("username", &self.username)
            .finish_non_exhaustive()
    }
}

/// The result of [`Effect::BeginExchange`] and [`Effect::ContinueExchange`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExchangeOutcome {
    /// Send the client another challenge.
    Continue {
        /// Authentication Data for the client.
        data: Box<[u8]>,
    },
    /// Authentication succeeded.
    Proved {
        /// Whether it knows the password that a rotation replaces.
        is_previous: bool,
        /// The authenticated user.
        username: Arc<str>,
        /// Authentication Data for the client.
        data: Box<[u8]>,
    },
    /// Authentication failed.
    Refused {
        /// A code that is valid in both CONNACK and DISCONNECT.
        reason_code: ReasonCode,
    },
}

/// The result of [`Effect::Authenticate`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthOutcome {
    /// Authentication succeeded.
    Accepted {
        /// The authenticated user; `None` if anonymous.
        username: Option<Arc<str>>,
        /// The authentication method used.
        proof: AuthMethod,
    },
    /// Authentication failed with this Connect Reason Code.
    Refused {
        /// 0x80 or above.
        reason_code: ReasonCode,
    },
}

/// The result of [`Effect::Claim`].
#[derive(Debug, Clone, PartialEq)]
pub enum ClaimOutcome {
    /// This connection now owns the client ID.
    Granted {
        /// The claim.
        claim: Claim,
        /// The earlier session, when there was one and the client did not ask for a clean start.
        session: Option<Box<SessionState>>,
    },
    /// A newer connection took the identifier meanwhile: CONNACK 0x89.
    Superseded,
    /// The broker has reached `limits.clients_max`: CONNACK 0x97.
    LimitReached,
    /// There is no arbiter: CONNACK 0x88.
    Unavailable,
}

/// The result of [`Effect::Propose`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitOutcome {
    /// The change is committed.
    Committed,
    /// The change will never be committed. The publisher is notified.
    Failed,
    /// The retained message limit is reached. The publisher is notified.
    Refused,
}

/// The result of [`Effect::ProposeSessions`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionsOutcome {
    /// The operations are committed, and replicated as far as requested.
    Applied(Vec<OperationOutcome>),
    /// Not proposed: the proposal queue is full.
    Refused,
    /// Not proposed: no leader is reachable.
    Unavailable,
    /// Timed out. The operations may still be applied.
    Unknown,
}
