//! The bridge state machine, which persists across connections. Pure: time is a parameter.

mod inbound;
pub(crate) mod loop_detection;
mod outbox;
mod resync;
mod subscriptions;
#[cfg(test)]
mod tests;
pub(crate) mod topics;
pub(crate) mod translate;

use broker_config::Notifications;
use broker_core::feed::Queued;
use broker_core::router::Message;
use broker_core::types::Millis;
use mqtt_client::{Ack, AckKind, Error, Frame, Inbox, Packet, PacketId, QoS, ReasonCode, request};

use self::inbound::{InboundQueue, Receipt};
use self::loop_detection::{Echoes, LoopDetector};
use self::outbox::{Outbox, Outgoing};
use self::resync::Resync;
use self::subscriptions::{Backlog, Subscriptions};
use self::topics::Mappings;
use self::translate::plain_publish;
use crate::remote_limits::{self, Limits};
use crate::{Bridge, Report};

/// Action names in dead letters, in addition to [`crate::DIRECT`].
const IN: &str = "in";
/// The action of a dead letter that the remote broker has rejected.
pub const OUT: &str = "out";
/// Maximum buffered bytes per direction. At this limit the bridge stops reading.
const HELD_BYTES_MAX: usize = 8 << 20;
/// Backoff after either broker temporarily rejects a message.
const RETRY_MILLISECONDS: u64 = 500;
/// Acknowledgement timeout for a remote broker that still responds to pings.
const ANSWER_MILLISECONDS_MAX: u64 = 120_000;
const PINGRESP: [u8; 2] = [0xD0, 0];

/// Why a message is not forwarded.
enum NotForwarded {
    /// The destination does not need it.
    Skip,
    /// It becomes a dead letter with this reason.
    Refuse(String),
}

impl NotForwarded {
    fn refuse(reason: impl ToString) -> Self {
        Self::Refuse(reason.to_string())
    }
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error(transparent)]
    Client(#[from] Error),
    #[error("the remote broker does not respond to pings")]
    Silent,
    #[error("the remote broker has stopped acknowledging")]
    Stuck,
    #[error("another client uses the bridge's client ID: configure a unique one")]
    TakenOver,
}

impl LinkError {
    fn may_be_caused_by_a_message(&self) -> bool {
        use ReasonCode as R;
        match self {
            Self::Silent | Self::TakenOver => false,
            Self::Client(Error::Disconnected(reason)) => !matches!(
                reason,
                R::ServerBusy
                    | R::ServerShuttingDown
                    | R::UseAnotherServer
                    | R::ServerMoved
                    | R::QuotaExceeded
                    | R::MessageRateTooHigh
            ),
            Self::Client(_) | Self::Stuck => true,
        }
    }
}

/// Properties of the remote broker.
#[derive(Clone, Copy)]
pub(crate) struct RemoteBroker {
    pub(crate) limits: Limits,
    /// Its announced site ID, or one derived from its address.
    pub(crate) site: u64,
    /// Whether it announced a site ID, which only Dunlin does.
    pub(crate) is_dunlin: bool,
    pub(crate) session_present: bool,
    /// Whether it sends the bridge's messages back without a path.
    pub(crate) echoes: bool,
}

/// Keep-alive state of the current connection.
struct Liveness {
    ping_at: Millis,
    has_received: bool,
    answered_at: Millis,
}

pub(crate) struct Relay<'a> {
    bridge: Bridge<'a>,
    client_id: String,
    remote_notification_topic: Option<String>,
    /// The remote topic and QoS, if an outbound mapping forwards the connection state.
    forwarded_state: Option<(String, u8)>,
    outgoing: Mappings<'a>,
    incoming: Mappings<'a>,
    /// The remote broker of the current or last connection.
    remote: RemoteBroker,
    liveness: Option<Liveness>,
    subscriptions: Subscriptions<'a>,
    outbox: Outbox,
    inbound: InboundQueue,
    inbox: Inbox,
    echoes: Echoes,
    loop_detector: LoopDetector,
    pub(crate) resync: Resync,
    /// Encoded acknowledgements for the remote broker.
    pending_acks: Vec<u8>,
    /// IDs of messages that can be removed from the feed.
    pub(crate) settled: Vec<u64>,
    /// Whether the connection is closing, so that no new exchange starts.
    pub(crate) is_draining: bool,
    counts: Report,
}

impl<'a> Relay<'a> {
    pub(crate) fn new(now: Millis, bridge: Bridge<'a>) -> Self {
        let limits = Limits::before_connack(&bridge.spec.remote);
        let outgoing = Mappings::outgoing(bridge.spec);
        let forwarded_state = outgoing.map(&bridge.notification_topic());
        let mut relay = Self {
            bridge,
            client_id: bridge.client_id(),
            remote_notification_topic: remote_limits::remote_notification_topic(&bridge),
            forwarded_state: forwarded_state.filter(|_| bridge.spec.forward_state),
            outgoing,
            incoming: Mappings::incoming(bridge.spec),
            remote: RemoteBroker {
                limits,
                site: 0,
                is_dunlin: false,
                session_present: false,
                echoes: false,
            },
            liveness: None,
            subscriptions: Subscriptions::default(),
            outbox: Outbox::default(),
            inbound: InboundQueue::default(),
            inbox: Inbox::default(),
            echoes: Echoes::default(),
            loop_detector: LoopDetector::default(),
            resync: Resync::default(),
            pending_acks: Vec::new(),
            settled: Vec::new(),
            is_draining: false,
            counts: Report::default(),
        };
        relay.set_connected(now, false);
        relay
    }

    pub(crate) fn report(&self) -> Report {
        let mut report = self.counts.clone();
        let refusal = |reason| format!("the remote broker is not accepting messages: {reason:?}");
        report.error = (report.error)
            .or_else(|| self.inbound.failure.map(|failure| failure.to_string()))
            .or_else(|| self.outbox.refusal.map(refusal))
            .or_else(|| self.subscriptions.problem());
        report
    }

    /// Records a connection error. Returns whether it differs from the previous one.
    pub(crate) fn record_error(&mut self, problem: &str) -> bool {
        self.counts.retries += 1;
        self.counts.error.replace(problem.to_owned()).as_deref() != Some(problem)
    }

    pub(crate) fn on_connected(&mut self, now: Millis, far: RemoteBroker) {
        let before = std::mem::replace(&mut self.remote, far);
        if !far.session_present || (before.site, before.echoes) != (far.site, far.echoes) {
            self.inbox.clear();
            self.echoes = Echoes::default();
            // An MQTT 3.1 CONNACK has no Session Present flag.
            self.outbox.on_session_lost(far.session_present || far.limits.version.is_v31());
            self.plan_subscriptions(now);
        }
        let ping_at = now.plus_seconds(far.limits.keep_alive_seconds.into());
        self.liveness = Some(Liveness { ping_at, has_received: true, answered_at: now });
        self.counts.connections += 1;
        self.schedule_resync(now);
    }

    pub(crate) fn on_disconnected(&mut self, now: Millis, cause: Option<&LinkError>) {
        let blame =
            cause.filter(|cause| cause.may_be_caused_by_a_message()).map(LinkError::to_string);
        self.requeue_in_flight(blame.as_deref());
        self.requeue_subscriptions();
        self.inbound.on_disconnected();
        self.pending_acks.clear();
        (self.liveness, self.is_draining) = (None, false);
        if self.is_dropping() {
            self.drop_outdated();
        }
        if self.counts.connected {
            self.set_connected(now, false);
        }
    }

    fn set_connected(&mut self, now: Millis, is_connected: bool) {
        self.counts.connected = is_connected;
        let (topic, qos) = (self.bridge.notification_topic(), QoS::AtLeastOnce);
        let state = plain_publish(&topic, if is_connected { b"1" } else { b"0" }, qos, true);
        if self.bridge.spec.notifications != Notifications::Off
            && let Ok(message) = Message::new(&state, Millis::NEVER)
        {
            let queued = self.stamp_message(now, message);
            if is_connected && self.remote_notification_topic.is_some() {
                self.outbox.push_notification(Outgoing::new(queued.clone(), topic, qos));
            }
            if is_connected && let Some((topic, qos)) = self.forwarded_state.clone() {
                let qos = self.remote.limits.cap_qos(qos.min(1));
                self.outbox.push_notification(Outgoing::new(queued.clone(), topic, qos));
            }
            self.inbound.push_notification(queued);
        }
    }

    /// How many messages and bytes to read from the feed now.
    pub(crate) fn read_capacity(&self) -> Option<(usize, usize)> {
        let is_wanted = match self.subscriptions.backlog {
            Some(backlog) => backlog != Backlog::Read && self.liveness.is_some(),
            None => self.counts.connected,
        };
        let is_wanted = is_wanted || self.is_dropping();
        self.outbox.read_capacity().filter(|_| is_wanted && !self.is_draining && self.can_receive())
    }

    /// Whether there is capacity for more packets from the remote broker.
    pub(crate) fn can_receive(&self) -> bool {
        self.inbound.has_capacity()
    }

    /// Whether neither side waits for an acknowledgement.
    pub(crate) fn is_drained(&self) -> bool {
        !self.outbox.awaits_ack() && self.inbound.is_empty()
    }

    /// Whether to reconnect, so that messages deferred by a full disk are redelivered.
    pub(crate) fn needs_redelivery(&self) -> bool {
        self.inbound.is_deferring && self.inbound.failure.is_none()
    }

    /// Accepts messages read from the feed. They may have overtaken one that is `held_since` earlier.
    pub(crate) fn enqueue(
        &mut self,
        now: Millis,
        messages: Vec<Queued>,
        held_since: Option<Millis>,
    ) {
        for queued in messages {
            self.mark_read_until(queued.stamp.received_at.min(held_since.unwrap_or(Millis::NEVER)));
            if queued.stamp.note.as_deref() == Some(IN) {
                self.enqueue_inbound(
                    now,
                    Receipt::Feed(queued.number),
                    self.stamp_message(now, queued.message),
                );
                continue;
            }
            match self.remote_topic_and_qos(now, &queued) {
                Ok((topic, qos)) => self.outbox.push(Outgoing::new(queued, topic, qos)),
                Err(halt) => self.release_from_feed(queued, Err(halt)),
            }
        }
    }

    /// Handles a packet from the remote broker.
    pub(crate) fn handle_packet(
        &mut self,
        now: Millis,
        frame: Frame<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), LinkError> {
        if let Some(pulse) = &mut self.liveness {
            pulse.has_received = true;
        }
        // Mosquitto's bridges respond to PINGREQ, although only clients may send it.
        if frame.bytes() == request::PINGREQ {
            out.extend_from_slice(&PINGRESP);
            return Ok(());
        }
        let ack = match frame.packet() {
            Ok(Packet::Publish(publish)) => return Ok(self.handle_publish(now, &publish)?),
            Ok(Packet::PingResp) => return Ok(()),
            Ok(Packet::PubRel(release)) => {
                self.inbox.release(release.packet_id).encode(out);
                return Ok(());
            }
            Ok(Packet::SubAck(ack)) => {
                self.handle_suback(
                    ack.packet_id,
                    ack.reason_codes.iter().find(|code| code.is_error()),
                );
                return Ok(());
            }
            Ok(Packet::UnsubAck(ack)) => {
                self.handle_suback(ack.packet_id, None);
                return Ok(());
            }
            Ok(Packet::Disconnect(end)) if end.reason_code == ReasonCode::SessionTakenOver => {
                return Err(LinkError::TakenOver);
            }
            Ok(packet) => Ack::from_packet(&packet).ok_or_else(|| Error::unexpected(&packet))?,
            Err(error) => parse_too_large_ack(frame).ok_or(error)?,
        };
        if let Some(pulse) = &mut self.liveness {
            pulse.answered_at = now;
        }
        self.handle_ack(now, ack, out);
        Ok(())
    }

    /// Appends all packets that are ready for the remote broker.
    pub(crate) fn write_packets(
        &mut self,
        now: Millis,
        out: &mut Vec<u8>,
    ) -> Result<(), LinkError> {
        self.acknowledge_finished();
        out.append(&mut self.pending_acks);
        self.keep_alive(now, out)?;
        self.subscribe(out)?;
        // Subscribe before publishing, so that no response is missed.
        let sends_backlog = self.subscriptions.backlog.is_some() && !self.outbox.is_empty();
        if (sends_backlog || self.subscriptions.are_acknowledged()) && !self.is_draining {
            if !self.counts.connected {
                self.counts.error = None;
                self.set_connected(now, true);
            }
            self.send_outbound(now, out);
            // A QoS 0 backlog drains without any acknowledgement.
            self.subscribe(out)?;
        }
        Ok(())
    }

    fn keep_alive(&mut self, now: Millis, out: &mut Vec<u8>) -> Result<(), LinkError> {
        let is_deaf = !self.can_receive();
        let Some(pulse) = &mut self.liveness else { return Ok(()) };
        if is_deaf || (!self.outbox.awaits_ack() && self.subscriptions.are_acknowledged()) {
            pulse.answered_at = now;
        }
        if now < pulse.ping_at {
            return Ok(());
        }
        if !std::mem::replace(&mut pulse.has_received, is_deaf) && !is_deaf {
            return Err(LinkError::Silent);
        }
        if now.since(pulse.answered_at) > ANSWER_MILLISECONDS_MAX {
            return Err(LinkError::Stuck);
        }
        pulse.ping_at = now.plus_seconds(self.remote.limits.keep_alive_seconds.into());
        out.extend_from_slice(&request::PINGREQ);
        self.subscriptions.retry_refused();
        Ok(())
    }

    /// Appends the closing packets. DISCONNECT cancels the will, so state `0` is published first.
    pub(crate) fn write_disconnect(&self, out: &mut Vec<u8>) -> Result<(), Error> {
        if let Some(topic) = &self.remote_notification_topic {
            let limits = self.remote.limits;
            plain_publish(topic, b"0", QoS::AtMostOnce, limits.allows_retain(topic))
                .encode(limits.version, out)?;
        }
        out.extend_from_slice(&request::DISCONNECT);
        Ok(())
    }

    /// The next deadline after `now`.
    pub(crate) fn next_deadline(&self, now: Millis) -> Option<Millis> {
        let ping_at = self.liveness.as_ref().map(|pulse| pulse.ping_at);
        let pauses = [self.outbox.paused_until, self.inbound.paused_until];
        pauses.into_iter().chain(ping_at).filter(|&at| at > now).min()
    }
}

/// Mosquitto refuses a message beyond its `message_size_limit` with a Reason Code that the standard
/// does not allow in an acknowledgement.
fn parse_too_large_ack(frame: Frame<'_>) -> Option<Ack> {
    let &[first, 3 | 4, high, low, code, ..] = frame.bytes() else { return None };
    let kind = [AckKind::PubAck, AckKind::PubRec].into_iter().find(|kind| *kind as u8 == first)?;
    let (packet_id, reason) =
        (PacketId::new(u16::from_be_bytes([high, low]))?, ReasonCode::PacketTooLarge);
    (code == reason.as_u8()).then_some(Ack { kind, packet_id, reason })
}
