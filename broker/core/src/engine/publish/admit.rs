//! PUBLISH step one: resolves the topic, and checks limits and permissions.
//!
//! Spec: MQTT 5.0 sections 3.3, 4.3 and 4.9.

use std::borrow::Cow;

use broker_config::Mqtt;
use broker_policy::record::flags;
use broker_policy::{Action, Authorizer};

use super::super::reason::{self, Fault};
use super::super::{Engine, Profile};
use super::CONTROL_PREFIX;
use crate::codec::ReasonCode;
use crate::codec::packet::{Publish, PublishProperties};
use crate::connection::{ConnectionSlot, PauseReason, TopicAliases};
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::{Deliveries, Outputs};
use crate::router::{Route, RouteChecks};
use crate::session::{SessionSlot, Sessions};
use crate::state::PRESENCE_PREFIX;
use crate::types::{Millis, PacketId, QoS};
use crate::validation::Decision;

/// The admission result for a PUBLISH.
#[derive(Debug)]
pub(in crate::engine) enum AdmitResult {
    /// Deliver along this route, then return the route to the cache.
    Accept(Box<Route>),
    /// Validation transformed or rejected the message, or produced additional ones.
    Decided(Box<Decision>),
    /// Store it as a delayed message.
    Delay,
    /// Acknowledge with this code without routing: the message is rejected, or is a command.
    Answer(ReasonCode),
    /// A QoS 2 duplicate, whose PUBREC may have been lost.
    Repeated(PacketId),
}

/// The topic and the Message Expiry Interval that replace a packet's own.
pub(super) struct Amendment<'a> {
    topic: &'a str,
    expiry_seconds: Option<u32>,
}

impl<'a> Amendment<'a> {
    pub(super) const fn applied_to(self, publish: &Publish<'a>) -> Publish<'a> {
        let mut publish = Publish { topic: self.topic, ..*publish };
        publish.properties.message_expiry_seconds = self.expiry_seconds;
        publish
    }
}

impl Engine {
    /// Decides whether to accept the message.
    #[inline(always)]
    pub(super) fn admit_publish(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        session: SessionSlot,
        publish: &Publish<'_>,
    ) -> Handled<AdmitResult> {
        self.counters.publishes_received[usize::from(publish.qos.as_u8())] += 1;
        self.counters.payload_bytes_received += publish.payload.len() as u64;
        if let Some(packet_id) = publish.packet_id {
            if publish.qos == QoS::ExactlyOnce && self.sessions.is_known_qos2(session, packet_id) {
                return Ok(AdmitResult::Repeated(packet_id));
            }
            if self.config.mqtt.receive_maximum < Mqtt::RECEIVE_MAXIMUM {
                self.deliveries().check_receive_maximum(slot, session)?;
            }
        }
        if self.listeners().is_payload_too_large(slot, publish) {
            // Mosquitto uses a code that the specification does not define for PUBACK.
            return Ok(AdmitResult::Answer(match self.config.mqtt.profile {
                Profile::Dunlin => ReasonCode::QuotaExceeded,
                Profile::Mosquitto => ReasonCode::PacketTooLarge,
            }));
        }
        if self.config.is_delayed(publish.topic) {
            return self.validation().admit_delayed(now, slot, session, publish);
        }
        let route = self.router.take_route(publish.topic, &self.sessions);
        let may = self.deliveries().may_publish_to_route(now, slot, session, &route, publish);
        if may == Some(true) {
            return match route.checks {
                RouteChecks::None => Ok(AdmitResult::Accept(route)),
                _ => self.validation().admit_with_validation(now, slot, session, publish, route),
            };
        }
        self.router.put_route(route);
        if may.is_none() {
            self.outputs().uncount_publish(slot, publish);
            return Err(Interrupt::Blocked(PauseReason::Authorisation));
        }
        if self.deliveries().dispatch_command(slot, session, publish) {
            return Ok(AdmitResult::Answer(ReasonCode::Success));
        }
        Ok(AdmitResult::Answer(ReasonCode::NotAuthorized))
    }
}

impl Outputs<'_> {
    /// Removes a blocked PUBLISH from the counters, because its retry counts it again.
    #[cold]
    pub(in crate::engine) fn uncount_publish(
        &mut self,
        slot: ConnectionSlot,
        publish: &Publish<'_>,
    ) {
        self.counters.publishes_received[usize::from(publish.qos.as_u8())] -= 1;
        self.counters.payload_bytes_received -= publish.payload.len() as u64;
        if let Some(connection) = self.connections.at_mut(slot) {
            connection.counts.received -= 1;
        }
    }
}

impl Deliveries<'_> {
    /// Takes the connection's alias table if the packet has only a topic alias. The caller restores
    /// the table after handling the message.
    #[inline(always)]
    pub(super) fn resolve_alias(
        &mut self,
        slot: ConnectionSlot,
        publish: &Publish<'_>,
    ) -> Result<Option<Box<TopicAliases>>, Fault> {
        let Some(alias) = publish.properties.topic_alias else { return Ok(None) };
        let maximum = self.listeners().topic_alias_maximum(slot);
        let Some(connection) = self.connections.at_mut(slot) else { return Ok(None) };
        let mut aliases = connection.topic_aliases.take().unwrap_or_default();
        if publish.topic.is_empty() {
            return Ok(Some(aliases));
        }
        let result = aliases.set(alias, publish.topic, maximum);
        connection.topic_aliases = Some(aliases);
        result.map(|()| None).map_err(Fault::from)
    }

    /// Applies the topic alias, mount point, rewrites and expiry cap. `None` if nothing changes,
    /// which avoids copying the packet. `own` stores a newly built topic.
    #[inline(always)]
    pub(super) fn amend_publish<'a>(
        &mut self,
        slot: ConnectionSlot,
        publish: &Publish<'a>,
        aliases: Option<&'a TopicAliases>,
        own: &'a mut String,
    ) -> Result<Option<Amendment<'a>>, Fault> {
        let mut named = publish.topic;
        if let (Some(aliases), Some(alias)) = (aliases, publish.properties.topic_alias) {
            let topic = aliases.topic(alias, self.listeners().topic_alias_maximum(slot));
            named = topic.map_err(|reason_code| match reason_code {
                ReasonCode::ProtocolError => Fault::State(reason::ALIAS_UNSET),
                reason_code => reason_code.into(),
            })?;
        }
        let mut topic = Cow::Borrowed(named);
        if !self.config.listeners.is_empty() {
            topic = self.listeners().topic_on_listener(slot, publish, named)?;
        }
        if !self.config.rewrites.is_empty()
            && let Some(rewritten) = self.config.rewritten_topic(&topic)
        {
            topic = rewritten.into();
        }
        let (topic, mut is_amended) = match topic {
            Cow::Borrowed(topic) => (topic, aliases.is_some()),
            Cow::Owned(topic) => {
                *own = topic;
                (own.as_str(), true)
            }
        };
        let mut expiry_seconds = publish.properties.message_expiry_seconds;
        let max = self.config.mqtt.message_expiry_max_seconds;
        if max != 0 && expiry_seconds.unwrap_or(u32::MAX) > max {
            self.counters.limits.message_expiry += 1;
            (expiry_seconds, is_amended) = (Some(max), true);
        }
        Ok(is_amended.then_some(Amendment { topic, expiry_seconds }))
    }

    /// Enforces a lowered Receive Maximum for open QoS 2 exchanges, which backpressure cannot limit.
    /// The default is not enforced, because common libraries ignore it. Spec: MQTT 5.0 section 3.3.4 [MQTT-3.3.4-7].
    fn check_receive_maximum(
        &self,
        slot: ConnectionSlot,
        session: SessionSlot,
    ) -> Result<(), Fault> {
        let (Some(connection), Some(session)) =
            (self.connections.at(slot), self.sessions.get(session))
        else {
            return Ok(());
        };
        let unacknowledged = session.inbound_qos2.len_of_connection();
        if connection.version.is_v5()
            && unacknowledged >= usize::from(self.config.mqtt.receive_maximum)
        {
            return Err(ReasonCode::ReceiveMaximumExceeded.into());
        }
        Ok(())
    }

    /// Whether the client may publish to the route's topic. ACL results for the last two topics are
    /// cached while their routes live. `None`: an identity provider query is pending.
    #[inline(always)]
    fn may_publish_to_route(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        session: SessionSlot,
        route: &Route,
        publish: &Publish<'_>,
    ) -> Option<bool> {
        let (Some(connection), Some(session)) =
            (self.connections.at_mut(slot), self.sessions.get(session))
        else {
            return Some(false);
        };
        if connection.publish_permissions.contains(&route.stamp) {
            return Some(true);
        }
        let (client, topic) = (&session.authorizer, &*route.topic);
        // If the decision depends on the flags, the unused high bits of the stamp hold them.
        let mut stamp = route.stamp;
        if client.depends_on_flags() {
            stamp |= u64::from(flags(publish.qos, publish.retain)) << 56;
            if connection.publish_permissions.contains(&stamp) {
                return Some(true);
            }
        }
        if (client.depends_on_flags()
            && client.denies(Action::Publish, topic, publish.qos, publish.retain))
            || topic.starts_with(PRESENCE_PREFIX)
        {
            return Some(false);
        }
        let is_deferred =
            connection.topic_auth.is_some() && client.is_deferred(Action::Publish, topic);
        let is_allowed = match is_deferred {
            true => connection.provider_allows_publish(now, client, publish, self.effects)?,
            false => may_publish(client, topic),
        };
        if !is_allowed {
            return Some(false);
        }
        match self.sessions.watch.upgrade() {
            Some(watch) => session.show_publish(&watch, &Publish { topic, ..*publish }, None),
            None if is_deferred => {}
            None => connection.publish_permissions = [stamp, connection.publish_permissions[0]],
        }
        Some(true)
    }
}

impl Sessions {
    fn is_known_qos2(&self, session: SessionSlot, packet_id: PacketId) -> bool {
        self.get(session).is_some_and(|session| session.inbound_qos2.contains(packet_id))
    }
}

/// The expiry time of a message received now.
pub(in crate::engine) fn expiry(now: Millis, publish: &Publish<'_>) -> Millis {
    match publish.properties.message_expiry_seconds {
        Some(seconds) => now.plus_seconds(seconds),
        None => Millis::NEVER,
    }
}

pub(in crate::engine) fn may_publish(authorizer: &Authorizer, topic: &str) -> bool {
    !topic.starts_with(CONTROL_PREFIX)
        && !topic.starts_with(PRESENCE_PREFIX)
        && authorizer.allows(Action::Publish, topic)
}

/// A QoS 0 message of the broker's own, without properties.
pub(in crate::engine) fn broker_publish<'a>(topic: &'a str, payload: &'a [u8]) -> Publish<'a> {
    let (qos, properties) = (QoS::AtMostOnce, PublishProperties::default());
    Publish { dup: false, qos, retain: false, topic, packet_id: None, properties, payload }
}
