//! The interface between the engine and extension hooks. Pure.
//!
//! A hook returns its result immediately, or later with a [`Ticket`]. Until then, the packet or
//! message blocks all later ones on its connection.

use std::fmt;
use std::net::SocketAddr;

use broker_redact::Sensitive;

use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::router::Message;
use crate::types::{ConnectionId, Millis, ProtocolVersion, QoS};
use crate::validation::{HookReason, Memory};

/// The extensions of one worker.
pub trait Hooks: fmt::Debug + Send {
    /// The hooks that the extensions implement. Never changes.
    fn interest(&self) -> EnabledHooks;

    /// Whether a publish hook applies to the topic.
    fn sees(&self, topic: &str) -> bool;

    /// Publishes the messages of a connection's connect hooks, which wait for the end of the client's
    /// previous connection, or discards them. True if a result for [`Ticket::Announce`] follows.
    fn announce(&mut self, _connection: ConnectionId, _is_accepted: bool) -> bool {
        false
    }

    /// Calls the hooks, and returns the steps spent on this thread. A deferred result must follow
    /// through [`Engine::on_hook_result`](crate::engine::Engine::on_hook_result) within a time limit.
    fn ask(
        &mut self,
        question: &HookCall<'_>,
        memory: Option<&mut Memory>,
    ) -> (Option<HookResult>, u64);
}

/// The hooks that at least one extension implements.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EnabledHooks {
    /// Clients may name any Authentication Method.
    pub authenticate: bool,
    /// [`HookEvent::Connect`].
    pub connect: bool,
    /// [`HookEvent::Subscribe`].
    pub subscribe: bool,
    /// [`HookEvent::Unsubscribe`].
    pub unsubscribe: bool,
    /// [`HookEvent::Disconnect`].
    pub disconnect: bool,
    /// The filters of [`HookEvent::Deliver`].
    pub deliver: Vec<String>,
    /// Whether any extension stores per-connection state.
    pub memory: bool,
}

/// One call of the hooks.
#[derive(Debug, Clone, Copy)]
pub struct HookCall<'a> {
    /// The triggering event.
    pub subject: HookEvent<'a>,
    /// The Client Identifier.
    pub client_id: &'a str,
    /// The username, without realm or provider.
    pub username: Option<&'a str>,
    /// `None` for a will or a delayed message.
    pub connection: Option<ConnectionInfo<'a>>,
    /// Correlates a deferred result.
    pub ticket: Ticket,
    /// The current time.
    pub now: Millis,
    /// Whether the validation budget is spent, so that no extension may run on the worker now.
    pub is_over_budget: bool,
    /// Whether a delivery is for a group, whose other members do not get the message.
    pub is_shared: bool,
}

/// The connection details passed to hooks.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionInfo<'a> {
    /// The client's address.
    pub address: Option<SocketAddr>,
    /// The listener's number.
    pub listener: u8,
    /// The protocol.
    pub version: ProtocolVersion,
    /// The name in the client's verified certificate.
    pub certificate_name: Option<&'a str>,
}

/// The event that triggers a hook call.
#[derive(Debug, Clone, Copy)]
pub enum HookEvent<'a> {
    /// A client has authenticated. Contains the requested Clean Start and Keep Alive.
    Connect(bool, u16),
    /// One filter of a SUBSCRIBE, as the client wrote it.
    Subscribe(&'a str, QoS),
    /// One filter of an UNSUBSCRIBE.
    Unsubscribe(&'a str),
    /// A message that has passed the ACL check and schema validation.
    Publish(&'a Publish<'a>),
    /// A message for the client, with the QoS and RETAIN that it gets.
    Deliver(&'a Publish<'a>),
    /// The connection ends for this reason.
    Disconnect(&'a str),
}

/// Identifies the operation that awaits a hook result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ticket {
    /// A CONNECT.
    Connect(ConnectionId),
    /// The first packet of a connection's input.
    Packet(ConnectionId),
    /// A message that is held for a connection.
    Delivery(ConnectionId),
    /// A will or a delayed message, by its number.
    Due(u64),
    /// The messages of the connect hooks: see [`Hooks::announce`].
    Announce(ConnectionId),
    /// A closed connection.
    Disconnect(ConnectionId),
}

/// The result of a hook call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HookResult {
    /// Continue unchanged.
    Pass,
    /// Replace the message. The text identifies the extension that changed it.
    Message(Box<(Message, String)>),
    /// Replace the filter, with this maximum QoS.
    Filter(Box<str>, QoS),
    /// Reject the operation.
    Refused(Box<HookReason>),
    /// There is no verdict, because a hook has failed or could not run. A retry may succeed.
    Failed(Box<HookReason>),
}

impl HookResult {
    /// The code and the text for a client whose request was rejected or has failed.
    #[must_use]
    pub fn refusal(&self) -> Option<(ReasonCode, &Sensitive)> {
        let (Self::Refused(remark) | Self::Failed(remark)) = self else { return None };
        Some((remark.code, &remark.text))
    }
}
