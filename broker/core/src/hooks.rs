//! The hooks at which extensions have a word. Pure.
//!
//! An engine knows only this trait. A hook answers at once, or later by its [`Ticket`]. Until then its
//! packet or message waits, with all of that connection behind it.

use std::fmt;
use std::net::SocketAddr;

use broker_redact::Sensitive;

use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::gate::{Memory, Remark};
use crate::router::Message;
use crate::types::{ConnectionId, Millis, ProtocolVersion, QoS};

/// The extensions of one worker.
pub trait Hooks: fmt::Debug + Send {
    /// What they want to be asked. It never changes.
    fn interest(&self) -> Interest;

    /// Whether they want the messages that are published to a topic.
    fn sees(&self, topic: &str) -> bool;

    /// Asks them, and gives the steps that it took here. Without a ruling, one must follow by
    /// [`Engine::ruled`](crate::engine::Engine::ruled), within a time limit.
    fn ask(
        &mut self,
        question: &Question<'_>,
        memory: Option<&mut Memory>,
    ) -> (Option<Ruling>, u64);
}

/// The hooks that any extension has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interest {
    /// Clients may name any Authentication Method.
    pub authenticate: bool,
    /// [`Subject::Connect`].
    pub connect: bool,
    /// [`Subject::Subscribe`].
    pub subscribe: bool,
    /// [`Subject::Unsubscribe`].
    pub unsubscribe: bool,
    /// [`Subject::Disconnect`].
    pub disconnect: bool,
    /// The filters of [`Subject::Deliver`].
    pub deliver: Vec<String>,
    /// Whether they remember something of each connection.
    pub memory: bool,
}

/// One call of the hooks.
#[derive(Debug, Clone, Copy)]
pub struct Question<'a> {
    /// What it is about.
    pub subject: Subject<'a>,
    /// The Client Identifier.
    pub client_id: &'a str,
    /// The user's name, without realm or source.
    pub username: Option<&'a str>,
    /// `None` for a will or a delayed message.
    pub connection: Option<Link<'a>>,
    /// Names it in a later answer.
    pub ticket: Ticket,
    /// The present time.
    pub now: Millis,
    /// Whether the worker has done its share of work, so that no code may run on it now.
    pub is_pressed: bool,
}

/// What hooks are told of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Link<'a> {
    /// The client's address.
    pub address: Option<SocketAddr>,
    /// The listener's number.
    pub listener: u8,
    /// The protocol.
    pub version: ProtocolVersion,
    /// The name in the client's verified certificate.
    pub certificate_name: Option<&'a str>,
}

/// What a question is about.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    /// A client has proved itself. It asks for this Clean Start and this Keep Alive.
    Connect(bool, u16),
    /// One filter of a SUBSCRIBE, as the client wrote it.
    Subscribe(&'a str, QoS),
    /// One filter of an UNSUBSCRIBE.
    Unsubscribe(&'a str),
    /// A message that has passed its right and its schemas.
    Publish(&'a Publish<'a>),
    /// A message for the client, with the QoS and RETAIN that it gets.
    Deliver(&'a Publish<'a>),
    /// The connection ends for this reason.
    Disconnect(&'a str),
}

/// What waits for a ruling.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ticket {
    /// A CONNECT.
    Connect(ConnectionId),
    /// The first packet of a connection's input.
    Packet(ConnectionId),
    /// The first message that is held for a connection.
    Delivery(ConnectionId),
    /// A will or a delayed message, by its number.
    Due(u64),
    /// Nothing. No ruling need follow.
    Nobody,
}

/// What the extensions have made of a subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ruling {
    /// It goes on as it is.
    Pass,
    /// This message takes its place. The text says who has changed it.
    Message(Box<(Message, String)>),
    /// This filter takes its place, with at most this QoS.
    Filter(Box<str>, QoS),
    /// It ends here.
    Refused(Box<Remark>),
}

impl Ruling {
    /// The code and the text of a refusal.
    #[must_use]
    pub fn refusal(&self) -> Option<(ReasonCode, &Sensitive)> {
        let Self::Refused(remark) = self else { return None };
        Some((remark.code, &remark.text))
    }
}
