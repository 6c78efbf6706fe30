//! Per-connection state, and the engine's connection table. Pure.

mod auth_exchange;
mod blocked_output;
mod external_acl_cache;
mod flow;
mod hook_state;
mod identity;
mod inbound_alias;
mod member_window;
mod origin;
mod outbound_alias;
mod output;
mod pause;
mod pending_ack;
mod rate_limit;

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

pub(crate) use auth_exchange::{AuthExchange, ExchangeStep};
pub(crate) use external_acl_cache::{Access, TopicAuthCache};
pub use external_acl_cache::{TopicAuthRequest, TopicDecision};
pub(crate) use flow::Flow;
pub(crate) use hook_state::{HeldDelivery, HookState};
pub(crate) use identity::Identity;
pub(crate) use inbound_alias::TopicAliases;
pub(crate) use member_window::{MemberWindow, WINDOW_MIN};
pub use origin::{AuthMethod, ConnectionOrigin};
pub(crate) use outbound_alias::OutboundAliases;
pub(crate) use output::{BufferPool, Output, packet_ends};
pub(crate) use pause::{PauseReason, Pauses};
pub(crate) use pending_ack::{AckKind, PendingAck, PendingAcks};
pub use rate_limit::RateLimit;
pub(crate) use rate_limit::min_quotas;

use crate::capture::Taps;
use crate::codec::ReasonCode;
use crate::paged_slab::{RollingSums, Slots};
use crate::router::Message;
use crate::session::{Session, SessionSlot, Sessions};
use crate::types::{ClientId, ConnectionId, Millis, ProtocolVersion};

/// Index of a connection in its engine.
pub(crate) type ConnectionSlot = u32;

/// The CONNECT parameters, stored until the session is established.
#[derive(Debug)]
pub(crate) struct PendingConnect {
    pub(crate) client_id: ClientId,
    pub(crate) is_client_id_assigned: bool,
    pub(crate) clean_start: bool,
    pub(crate) keep_alive_seconds: u16,
    /// Request Response Information.
    pub(crate) wants_response_information: bool,
    /// Whether a bridge asks for the cluster's random identity.
    pub(crate) wants_site: bool,
    /// The requested Session Expiry Interval.
    pub(crate) session_expiry_seconds: u32,
    pub(crate) will: Option<Box<Will>>,
    /// The policy that the client is checked against.
    pub(crate) policy: Arc<broker_policy::Policy>,
    /// The unverified User Name from CONNECT.
    pub(crate) given_username: Option<Arc<str>>,
    pub(crate) identity: Option<Identity>,
    pub(crate) session_present: bool,
    /// CONNACK waits until the replicated state has stored the will or dropped an earlier one.
    pub(crate) awaits_will: bool,
    /// CONNACK waits until the messages of the connect hooks are published.
    pub(crate) awaits_hooks: bool,
    /// Authentication Data for CONNACK, after an exchange.
    pub(crate) authentication_data: Option<Box<[u8]>>,
}

type Client<'a> = (&'a ClientId, Option<&'a Identity>);

/// A Will Message. Spec: MQTT 5.0 section 3.1.2.5.
#[derive(Debug)]
pub(crate) struct Will {
    pub(crate) message: Message,
    /// Message Expiry Interval, which starts when the will is published.
    pub(crate) message_expiry_seconds: Option<u32>,
    pub(crate) delay_seconds: u32,
    pub(crate) owner: WillOwner,
    /// Reserves disk space while only the engine has the will.
    pub(crate) space: Option<crate::state::WillSpace>,
}

/// The component that publishes an in-memory session's will.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WillOwner {
    /// The engine, which has the only copy.
    Engine,
    /// Undecided: the will is being replicated, and CONNACK waits.
    Proposed,
    /// The replicated state.
    State,
}

/// A connection's lifecycle stage.
#[derive(Debug)]
pub(crate) enum Stage {
    /// No complete CONNECT has arrived.
    AwaitConnect,
    /// The driver is authenticating the client.
    Authenticating(Box<PendingConnect>),
    /// The driver is claiming the client ID.
    Claiming(Box<PendingConnect>),
    /// The replicated state is attaching the session to this connection.
    Attaching(Box<PendingConnect>),
    /// The session is attached; peers do not yet know its filters.
    Settling(Box<PendingConnect>),
    /// CONNACK is sent.
    Open,
    /// The driver is closing the connection.
    Closing,
}

impl Stage {
    /// The CONNECT that awaits its CONNACK.
    pub(crate) fn pending(&self) -> Option<&PendingConnect> {
        match self {
            Self::Authenticating(pending)
            | Self::Claiming(pending)
            | Self::Attaching(pending)
            | Self::Settling(pending) => Some(pending),
            Self::AwaitConnect | Self::Open | Self::Closing => None,
        }
    }
}

/// A connection's PUBLISH counters. Packed to keep idle connections small.
#[derive(Debug, Clone, Copy, Default)]
#[repr(Rust, packed(4))]
pub(crate) struct MessageCounts {
    pub(crate) received: u64,
    pub(crate) sent: u64,
    /// Messages dropped for exceeding the client's Maximum Packet Size.
    pub(crate) too_large: u32,
    /// Messages from the client that a schema or an extension has rejected.
    pub(crate) rejected: u32,
}

/// A Network Connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) id: ConnectionId,
    pub(crate) version: ProtocolVersion,
    /// Whether the client is another broker's bridge.
    pub(crate) is_bridge: bool,
    pub(crate) stage: Stage,
    pub(crate) session: Option<SessionSlot>,
    pub(crate) output: Output,
    /// Whether it is in the list of touched connections.
    pub(crate) is_touched: bool,
    /// Adding a reason pauses the input before the next packet. `Engine::resume_input` removes one.
    pub(crate) pauses: Pauses,
    /// Whether a pause has taken effect: the driver has stopped reading, and expects `Effect::Resume`.
    pub(crate) is_paused: bool,

    /// A partial packet, or input received while paused.
    pub(crate) input: Vec<u8>,
    pub(crate) last_received: Millis,
    pub(crate) counts: MessageCounts,
    /// One and a half times the Keep Alive; 0 for none.
    pub(crate) keep_alive_millis: u32,
    /// The client's Maximum Packet Size.
    pub(crate) packet_bytes_max: u32,
    /// Request Problem Information.
    pub(crate) wants_problem_information: bool,
    /// The client's Receive Maximum, or ours if that is less. [`Flow::member`] may lower it.
    pub(crate) send_window: u16,
    /// Whether the client has sent a Receive Maximum.
    pub(crate) has_receive_maximum: bool,
    /// `None` until the client sets one.
    pub(crate) topic_aliases: Option<Box<TopicAliases>>,
    /// `None` if the client accepts no Topic Aliases.
    pub(crate) outbound_aliases: Option<Box<OutboundAliases>>,
    pub(crate) pending_acks: Option<Box<PendingAcks>>,
    pub(crate) flow: Option<Box<Flow>>,
    /// Stamps of routes that the client may publish to, latest first.
    pub(crate) publish_permissions: [u64; 2],
    pub(crate) rate_limit: Option<Box<RateLimit>>,
    /// When CONNACK was sent.
    pub(crate) connected_at: Millis,
    /// Bytes published under memory pressure in the current interval.
    pub(crate) pressure_bytes: u32,
    pub(crate) certificate_name: Option<Arc<str>>,
    /// Start of the certificate's validity, in Unix seconds.
    pub(crate) certificate_valid_from: u32,
    /// The listener's number.
    pub(crate) listener: u8,
    /// The reason code with which to reject CONNECT.
    pub(crate) refusal: Option<ReasonCode>,
    /// `None` for a client whose CONNECT named no Authentication Method.
    pub(crate) exchange: Option<Box<AuthExchange>>,
    /// `None` unless the client's identity provider authorises topics.
    pub(crate) topic_auth: Option<Box<TopicAuthCache>>,
    /// The bytes of messages that wait for a hook before they join `output`.
    pub(crate) held_bytes: u32,
    /// The deadline of its timer entry.
    pub(crate) timer_at: Millis,
}

impl Connection {
    /// The largest window that it can have.
    pub(crate) fn send_window_max(&self) -> u16 {
        self.flow.as_ref().and_then(|it| it.member.as_ref()).map_or(self.send_window, |it| it.max)
    }

    fn new(id: ConnectionId, now: Millis, origin: ConnectionOrigin) -> Self {
        let ConnectionOrigin { certificate_name, certificate_valid_from, listener, refusal } =
            origin;
        Self {
            id,
            version: ProtocolVersion::V311,
            is_bridge: false,
            stage: Stage::AwaitConnect,
            session: None,
            output: Output::default(),
            is_touched: false,
            pauses: Pauses::default(),
            is_paused: false,

            input: Vec::new(),
            last_received: now,
            counts: MessageCounts::default(),
            keep_alive_millis: 0,
            packet_bytes_max: u32::MAX,
            wants_problem_information: true,
            send_window: u16::MAX,

            has_receive_maximum: false,
            topic_aliases: None,
            outbound_aliases: None,
            pending_acks: None,
            flow: None,
            publish_permissions: [0; 2],
            rate_limit: None,
            connected_at: now,
            pressure_bytes: 0,
            certificate_name,
            certificate_valid_from: u32::try_from(certificate_valid_from).unwrap_or(u32::MAX),
            listener,
            refusal,
            exchange: None,
            topic_auth: None,
            held_bytes: 0,
            timer_at: Millis::NEVER,
        }
    }

    /// Outgoing bytes not yet written to the client.
    #[inline]
    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.output.len() + self.held_bytes as usize
    }

    /// The client ID once CONNECT has arrived, and the identity once the client is authenticated.
    #[inline]
    pub(crate) fn client<'a>(&'a self, sessions: &'a Sessions) -> Option<Client<'a>> {
        // A durable session takes the identity out of the pending CONNECT before CONNACK is sent.
        match self.session.and_then(|slot| sessions.get(slot)) {
            Some(session) => Some((&session.client_id, Some(&session.identity))),
            None => self.stage.pending().map(|it| (&it.client_id, it.identity.as_ref())),
        }
    }

    pub(crate) const fn is_open(&self) -> bool {
        matches!(self.stage, Stage::Open)
    }

    pub(crate) const fn is_closing(&self) -> bool {
        matches!(self.stage, Stage::Closing)
    }
}

/// The context for writing a packet to a client.
#[derive(Debug)]
pub(crate) struct ClientOutput<'a> {
    pub(crate) version: ProtocolVersion,
    /// The listener's number.
    pub(crate) listener: u8,
    /// The client's Maximum Packet Size.
    pub(crate) packet_bytes_max: u32,
    /// Outbound Topic Aliases, if the client accepts any.
    pub(crate) aliases: Option<&'a mut OutboundAliases>,
    pub(crate) counts: &'a mut MessageCounts,
    /// The buffer to append to.
    pub(crate) out: &'a mut Vec<u8>,
}

/// A shared subscription's message that a member cannot receive.
#[derive(Debug)]
pub(crate) struct Declined {
    pub(crate) at: Millis,
    pub(crate) tag: Arc<str>,
    pub(crate) message: Arc<Message>,
}

/// The connections of an engine.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    slots: Slots<Connection>,
    /// The clients' addresses and ports, by slot.
    addresses: Vec<Option<(IpAddr, u16)>>,
    generation: u32,
    /// The slot at which [`Self::next_to_drain`] resumes.
    drained_to: usize,
    blocked: blocked_output::BlockedOutput,
    buffered: RollingSums<1>,
    waiting: RollingSums<2>,
    pub(crate) touched: Vec<ConnectionId>,
    pub(crate) pool: BufferPool,
    /// `None` without active taps. Stored here so that every engine stage can reach them.
    pub(crate) taps: Option<Box<Taps>>,
    /// `None` until the engine first has extensions. It is here for the same reason.
    pub(crate) hook_state: Option<Box<HookState>>,
    /// Messages that return to their groups at the end of the iteration.
    pub(crate) declined: VecDeque<Declined>,
}

/// The slot encoded in a connection ID.
pub(crate) const fn slot_of(id: ConnectionId) -> ConnectionSlot {
    id.0 as u32
}

impl Connections {
    pub(crate) fn open(&mut self, now: Millis, origin: ConnectionOrigin) -> ConnectionId {
        self.generation = self.generation.wrapping_add(1);
        let slot = self.slots.vacant();
        let id = ConnectionId(u64::from(self.generation) << 32 | slot as u64);
        match self.addresses.get_mut(slot) {
            Some(earlier) => *earlier = None,
            None => self.addresses.resize(slot + 1, None),
        }
        self.slots.insert(Connection::new(id, now, origin));
        id
    }

    pub(crate) fn set_address(&mut self, id: ConnectionId, address: Option<SocketAddr>) {
        if self.get(id).is_some() {
            self.addresses[slot_of(id) as usize] = address.map(|it| (it.ip(), it.port()));
        }
    }

    pub(crate) fn address(&self, id: ConnectionId) -> Option<SocketAddr> {
        self.get(id).and_then(|_| self.addresses[slot_of(id) as usize]).map(SocketAddr::from)
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Every slot in use is below this number.
    pub(crate) fn slot_count(&self) -> usize {
        self.slots.capacity()
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.slots.get(slot_of(id) as usize).filter(|connection| connection.id == id)
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.slots.get_mut(slot_of(id) as usize).filter(|connection| connection.id == id)
    }

    pub(crate) fn at(&self, slot: ConnectionSlot) -> Option<&Connection> {
        self.slots.get(slot as usize)
    }

    /// The session's connection, if its client is connected.
    #[inline]
    pub(crate) fn of_session(&self, session: &Session) -> Option<&Connection> {
        self.at(session.connection?)
    }

    pub(crate) fn at_mut(&mut self, slot: ConnectionSlot) -> Option<&mut Connection> {
        self.slots.get_mut(slot as usize)
    }

    pub(crate) fn flow(&mut self, id: ConnectionId) -> Option<&mut Flow> {
        Some(self.get_mut(id)?.flow.get_or_insert_default())
    }

    pub(crate) fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        self.get(id)?;
        let mut connection = self.slots.try_remove(slot_of(id) as usize)?;
        connection.output.release(&mut self.pool);
        self.blocked.set(id, 0);
        Some(connection)
    }

    /// Returns a client's output, and marks its connection as touched.
    #[inline]
    pub(crate) fn outlet(&mut self, slot: ConnectionSlot) -> Option<ClientOutput<'_>> {
        let connection = self.slots.get_mut(slot as usize)?;
        if !connection.is_touched {
            connection.is_touched = true;
            self.touched.push(connection.id);
        }
        Some(ClientOutput {
            version: connection.version,
            listener: connection.listener,
            packet_bytes_max: connection.packet_bytes_max,
            aliases: connection.outbound_aliases.as_deref_mut(),
            counts: &mut connection.counts,
            out: connection.output.tail(&mut self.pool),
        })
    }

    /// Marks output as written, and returns the remaining bytes.
    pub(crate) fn consume_output(&mut self, id: ConnectionId, bytes: usize) -> usize {
        let Some(connection) = self.slots.get_mut(slot_of(id) as usize) else { return 0 };
        if connection.id != id {
            return 0;
        }
        connection.output.consume(bytes, &mut self.pool);
        self.blocked.on_written(connection);
        connection.output.len()
    }

    /// Bytes in connection buffers. With very many connections, each call recounts only some.
    pub(crate) fn buffered_bytes(&mut self) -> u64 {
        let bytes =
            |state: &Connection| [(state.input.capacity() + state.unwritten_bytes()) as u64];
        self.buffered.refresh(&self.slots, bytes)[0]
    }

    /// Unwritten packets and their bytes, counted incrementally in the same way.
    pub(crate) fn unwritten_totals(&mut self) -> (u64, u64) {
        let waiting = |state: &Connection| match state.output.len() {
            0 => [0, 0],
            len => [state.output.packets(), len as u64],
        };
        self.waiting.refresh(&self.slots, waiting).into()
    }

    /// Up to `count_max` connections that are not closing. Resumes after the previous call, so a
    /// drain does not rescan emptied slots.
    pub(crate) fn next_to_drain(&mut self, count_max: usize) -> Vec<ConnectionId> {
        let slots = (self.drained_to..self.slot_count()).chain(0..self.drained_to);
        let all = slots.filter_map(|slot| self.slots.get(slot)).take(self.len());
        let open = all.filter(|connection| !connection.is_closing()).take(count_max);
        let ids: Vec<ConnectionId> = open.map(|connection| connection.id).collect();
        self.drained_to = ids.last().map_or(0, |id| slot_of(*id) as usize);
        ids
    }
}
