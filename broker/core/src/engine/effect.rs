//! What the engine and its driver tell each other beside bytes. Pure data.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use broker_policy::{Action, Policy};

use super::{InterestChange, Reach};
use crate::codec::ReasonCode;
use crate::connection::AuthProof;
use crate::interest::InterestSeq;
use crate::retained::RetainedChange;
use crate::session::{RestMessage, SessionState};
use crate::state::OperationOutcome;
use crate::types::{Claim, ClientId, ConnectionId, ProposalId, ProtocolVersion};

/// Numbers the proposals of one engine.
#[derive(Debug, Default)]
pub(super) struct ProposalIds(u64);

impl ProposalIds {
    pub(super) const fn next(&mut self) -> ProposalId {
        self.0 += 1;
        ProposalId(self.0)
    }
}

/// Something the driver must do. Effects are in order and each is handed out once.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Write out what [`output`](super::Engine::output) still holds, close the Network Connection,
    /// then call [`connection_closed`](super::Engine::connection_closed). Until that call the
    /// identifier stays taken; bytes that still arrive are ignored.
    Close {
        /// The connection.
        connection: ConnectionId,
    },
    /// Check who it is; answer with [`authenticated`](super::Engine::authenticated).
    Authenticate {
        /// The connection.
        connection: ConnectionId,
        /// What the client presents.
        request: Box<AuthRequest>,
    },
    /// Ask the client's source of identity; answer with [`answered`](super::Engine::answered), or
    /// [end the login](super::Engine::end_login). A connection has at most two open questions.
    Ask {
        /// The connection.
        connection: ConnectionId,
        /// What the client is to do.
        action: Action,
        /// One topic, or the filters of one SUBSCRIBE.
        topics: Vec<Box<str>>,
    },
    /// An exchange of AUTH packets begins: say what comes next by
    /// [`exchanged`](super::Engine::exchanged).
    BeginExchange {
        /// The connection.
        connection: ConnectionId,
        /// What the client presents.
        request: Box<ExchangeRequest>,
    },
    /// The client goes on: answer as before.
    ContinueExchange {
        /// The connection.
        connection: ConnectionId,
        /// Its Authentication Data.
        data: Box<[u8]>,
    },
    /// Ask the arbiter for the Client Identifier, have an earlier holder's engine
    /// [`hand_over`](super::Engine::hand_over), and answer with
    /// [`claimed`](super::Engine::claimed).
    Claim {
        /// The connection.
        connection: ConnectionId,
        /// What it claims.
        client_id: ClientId,
        /// Whether an earlier session is to be discarded: pass it on to `hand_over`.
        clean_start: bool,
    },
    /// The connection has gone before its claim was answered: nobody waits for the identifier any
    /// more. The claim is answered all the same, with [`ClaimOutcome::Granted`] where it was too
    /// late.
    Withdraw {
        /// Who claimed it.
        connection: ConnectionId,
        /// The identifier.
        client_id: ClientId,
    },
    /// A connection is not let in, for a reason other than an answer to [`Effect::Authenticate`]: say so.
    Refused {
        /// Which.
        connection: ConnectionId,
        /// Its Client Identifier, where it has got that far.
        client_id: Option<ClientId>,
        /// Its user; before authentication, the name that its CONNECT gives.
        username: Option<Arc<str>>,
        /// Why, in words.
        reason: Cow<'static, str>,
    },
    /// A client lacks the right to what it tries: say so.
    Denied {
        /// Its connection.
        connection: Option<ConnectionId>,
        /// Who.
        client_id: ClientId,
        /// Whose rights it has.
        username: Option<Arc<str>>,
        /// What it tries.
        action: Action,
        /// The topic, or the topic filter.
        topic: Box<str>,
    },
    /// Carry out a client's commands; answer with [`answer_command`](super::Engine::answer_command).
    Control(Box<ControlMessage>),
    /// A session begins to lose messages, as its client takes them more slowly than they come: say so.
    /// It is told again once its queue has been empty.
    Dropping {
        /// Whose session.
        client_id: ClientId,
    },
    /// A Subscription to a stream is refused, overtaken or ended: say so.
    ReaderTrouble {
        /// Whose.
        client_id: ClientId,
        /// Its whole Topic Filter.
        filter: Box<str>,
        /// What has happened, in words.
        what: Box<str>,
    },
    /// The session is gone from this engine; the claim may be forgotten if it is still the newest.
    Release {
        /// The identifier.
        client_id: ClientId,
        /// The claim that was held.
        claim: Claim,
    },
    /// A session that came here by [`ClaimOutcome::Granted`] is heard everywhere by now: have the engine
    /// that it was taken from [`give_rest`](super::Engine::give_rest), and answer with
    /// [`rest_fetched`](super::Engine::rest_fetched), at the latest after three seconds.
    FetchRest {
        /// The claim that the session came under.
        claim: Claim,
    },
    /// The answer to [`give_rest`](super::Engine::give_rest).
    Rest {
        /// The claim that the session was taken under.
        claim: Claim,
        /// What came here since, in order.
        messages: Vec<RestMessage>,
    },
    /// The set of filters that sessions of this engine hold has changed: tell the other workers
    /// and nodes; when all have it, answer with
    /// [`interest_confirmed`](super::Engine::interest_confirmed).
    Interest {
        /// The number of this change.
        seq: InterestSeq,
        /// What changed, in order. Nothing: all are to answer nevertheless, after what they have sent
        /// here until then.
        changes: Vec<InterestChange>,
    },
    /// Have the cluster commit the change; answer with [`committed`](super::Engine::committed).
    Propose {
        /// Names it in the answer.
        proposal: ProposalId,
        /// The change.
        change: Box<RetainedChange>,
    },
    /// Have the cluster carry out operations on durable sessions; answer with
    /// [`sessions_committed`](super::Engine::sessions_committed), in the order of the effects.
    ProposeSessions {
        /// Names them in the answer.
        proposal: ProposalId,
        /// [`Operation`](crate::state::Operation)s one behind the other.
        operations: Vec<u8>,
        /// How far they must have come before the answer.
        reach: Reach,
    },
    /// Reading from this connection, which [`receive`](super::Engine::receive) paused, may go on.
    Resume {
        /// The connection.
        connection: ConnectionId,
    },
}

/// A PUBLISH below `$CONTROL`, from a client that has the right to it.
#[derive(Clone, PartialEq, Eq)]
pub struct ControlMessage {
    /// The sender's connection.
    pub connection: ConnectionId,
    /// Its Client Identifier.
    pub client_id: ClientId,
    /// Its user, as the session stores the name.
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

/// Whether the driver should go on reading from a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Intake {
    /// Read on.
    Open,
    /// Stop reading until [`Effect::Resume`] or [`Effect::Close`]; the bytes handed in are kept.
    Paused,
}

/// What a client presents in CONNECT.
#[derive(Clone)]
pub struct AuthRequest {
    /// The policy to check against. If another one holds when the answer comes, the engine looks
    /// whether the answer still does.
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
    /// Keep Alive as the client asks for it.
    pub keep_alive_seconds: u16,
    /// From when on that certificate is valid, in Unix seconds.
    pub certificate_valid_from: u64,
}

impl PartialEq for AuthRequest {
    /// Compares what the client presents.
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

/// What a client presents at the beginning of an exchange.
#[derive(Clone)]
pub struct ExchangeRequest {
    /// The policy to check against, to the exchange's end. If another one holds by then, the engine
    /// looks whether the answer still does.
    pub policy: Arc<Policy>,
    /// Authentication Method: SCRAM-SHA-256, or one that extensions may know.
    pub method: Arc<str>,
    /// Client Identifier.
    pub client_id: ClientId,
    /// User Name of CONNECT, or of the user that is in already: the exchange must prove that one.
    pub username: Option<Arc<str>>,
    /// Authentication Data; empty where the client sent none.
    pub data: Box<[u8]>,
}

impl PartialEq for ExchangeRequest {
    /// Compares what the client presents.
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

/// The answer to [`Effect::BeginExchange`] and [`Effect::ContinueExchange`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExchangeOutcome {
    /// The client is to go on.
    Continue {
        /// Authentication Data for it.
        data: Box<[u8]>,
    },
    /// The client is who it says.
    Proved {
        /// The policy's client it acts as.
        username: Arc<str>,
        /// Authentication Data for it.
        data: Box<[u8]>,
    },
    /// It is refused.
    Refused {
        /// One that CONNACK and DISCONNECT have.
        reason_code: ReasonCode,
    },
}

/// The answer to [`Effect::Authenticate`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthOutcome {
    /// The client is who it says.
    Accepted {
        /// The policy's client it acts as; `None` for an anonymous one.
        username: Option<Arc<str>>,
        /// What proved it.
        proof: AuthProof,
    },
    /// It is refused with this Connect Reason Code.
    Refused {
        /// 0x80 or above.
        reason_code: ReasonCode,
    },
}

/// The answer to [`Effect::Claim`].
#[derive(Debug, Clone, PartialEq)]
pub enum ClaimOutcome {
    /// The identifier is this connection's.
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

/// The answer to [`Effect::Propose`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitOutcome {
    /// It is committed.
    Committed,
    /// It was not, and will not be: the publisher is told so.
    Failed,
    /// As many messages are retained as there may be: the publisher is told so.
    Refused,
}

/// The answer to [`Effect::ProposeSessions`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionsOutcome {
    /// They are committed, and have come as far as was asked.
    Applied(Vec<OperationOutcome>),
    /// They were not proposed: too much waits.
    Refused,
    /// They were not proposed: no leader can be reached.
    Unavailable,
    /// They were not confirmed in time, and may be carried out still.
    Unknown,
}
