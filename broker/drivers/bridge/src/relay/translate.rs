//! Converts messages between their local and remote forms.

use broker_config::BridgeProfile;
use broker_core::codec::UserProperties;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::feed::Queued;
use broker_core::router::Message;
use broker_core::topic::{LEVELS_MAX, TopicName};
use broker_core::types::{Millis, PacketId, QoS};

use super::loop_detection::{self, Crossing, hop_hash};
use super::outbox::Outgoing;
use super::{NotForwarded, Relay};
use crate::{DIRECT, remote_limits};

/// A message without properties.
pub(crate) fn plain_publish<'a>(
    topic: &'a str,
    payload: &'a [u8],
    qos: QoS,
    retain: bool,
) -> Publish<'a> {
    let (packet_id, properties) = (None, PublishProperties::default());
    Publish { dup: false, qos, retain, topic, packet_id, properties, payload }
}

fn decode_publish(now: Millis, message: &Message) -> Result<Publish<'_>, NotForwarded> {
    let mut publish =
        message.as_publish().ok_or_else(|| NotForwarded::refuse("the message is corrupt"))?;
    if message.expires_at() < now {
        return Err(NotForwarded::Skip);
    }
    if message.expires_at() != Millis::NEVER {
        let seconds = message.expires_at().since(now).div_ceil(1000).max(1);
        publish.properties.message_expiry_seconds = u32::try_from(seconds).ok();
    }
    Ok(publish)
}

fn check_topic(topic: &str) -> Result<(), NotForwarded> {
    let invalid = |error| NotForwarded::Refuse(format!("the mapped topic is invalid: {error}"));
    TopicName::parse(topic, LEVELS_MAX).map(drop).map_err(invalid)
}

impl Relay<'_> {
    /// The remote topic and the QoS of a message from the feed.
    pub(super) fn remote_topic_and_qos(
        &mut self,
        now: Millis,
        queued: &Queued,
    ) -> Result<(String, QoS), NotForwarded> {
        let (publish, stamp) = (decode_publish(now, &queued.message)?, &queued.stamp);
        if self.is_outdated(queued) {
            return Err(NotForwarded::Skip);
        }
        if stamp.note.as_deref() == Some(DIRECT) {
            return Ok((publish.topic.to_owned(), publish.qos));
        }
        let mapped = self.outgoing.map(publish.topic);
        let (topic, qos) =
            mapped.ok_or_else(|| NotForwarded::refuse("the bridge no longer maps this topic"))?;
        if !self.remote.limits.version.is_v5() && stamp.note.is_none() {
            let passage = if stamp.from_bridge { Crossing::Through } else { Crossing::Original };
            self.loop_detector.check_crossing(now, &publish, passage)?;
        }
        Ok((topic, self.remote.limits.cap_qos(qos).min(publish.qos)))
    }

    /// Appends the outbound PUBLISH. Appends nothing on error.
    pub(super) fn encode(
        &mut self,
        now: Millis,
        item: &Outgoing,
        packet_id: Option<PacketId>,
        out: &mut Vec<u8>,
    ) -> Result<(), NotForwarded> {
        let (limits, topic) = (self.remote.limits, item.topic.as_str());
        let original = decode_publish(now, &item.queued.message)?;
        let mut path = None;
        // A rule's output has no local topic to record in the path.
        let has_place = !item.is_notification && item.queued.stamp.note.as_deref() != Some(DIRECT);
        if has_place && (limits.version.is_v5() || !original.properties.user_properties.is_empty())
        {
            let here = hop_hash(self.bridge.site, original.topic);
            path = Some(loop_detection::extend_path(
                &original,
                here,
                hop_hash(self.remote.site, topic),
            )?);
        }
        let stamp = &item.queued.stamp;
        if stamp.hops > 0 && !stamp.from_bridge && !item.is_notification {
            path = Some(loop_detection::with_hops(original.payload, path, stamp.hops));
        }
        let pairs = loop_detection::with_path(
            &original,
            path.as_deref().filter(|_| limits.version.is_v5()),
        );
        let azure_topic;
        let mut publish = Publish { topic, packet_id, qos: item.qos, ..original };
        publish.dup = item.packet_id.is_some() && packet_id.is_some();
        publish.retain &= limits.allows_retain(topic);
        publish.properties.user_properties = UserProperties::from_pairs(&pairs);
        match self.bridge.spec.remote.profile {
            BridgeProfile::Generic => {}
            BridgeProfile::AwsIotCore => {
                remote_limits::check_for_aws(topic, publish.payload)
                    .map_err(NotForwarded::Refuse)?;
                if limits.version.is_v5() {
                    remote_limits::check_properties_for_aws(&publish.properties)
                        .map_err(NotForwarded::Refuse)?;
                }
            }
            BridgeProfile::AzureIotHub => {
                azure_topic = remote_limits::azure_topic(
                    &self.client_id,
                    &publish,
                    Some(item.queued.stamp.id),
                );
                publish.topic = &azure_topic;
            }
        }
        check_topic(publish.topic)?;
        let start = out.len();
        publish.encode(limits.version, out).map_err(NotForwarded::refuse)?;
        let (bytes, most) = (out.len() - start, limits.packet_bytes_max);
        if bytes > most {
            out.truncate(start);
            return Err(NotForwarded::Refuse(format!(
                "the packet is {bytes} bytes, but the remote broker's limit is {most}"
            )));
        }
        let comes_back = self.remote.echoes && self.subscriptions.are_granted();
        // An echo that maps to a different local topic is new to local subscribers.
        let is_copy = |(local, _): (_, _)| !has_place || local == original.topic;
        if comes_back && !publish.dup && self.incoming.map(publish.topic).is_some_and(is_copy) {
            self.echoes.expect_echo(now, publish.topic, publish.payload);
        }
        Ok(())
    }

    /// Converts a remote message to its local form.
    pub(super) fn localise(
        &mut self,
        now: Millis,
        message: &Message,
    ) -> Result<Message, NotForwarded> {
        let original = decode_publish(now, message)?;
        // RETAIN marks a stored message here, which is not an echo.
        if self.remote.echoes
            && !original.retain
            && self.echoes.take_echo(now, original.topic, original.payload)
        {
            return Err(NotForwarded::Skip);
        }
        let (topic, _) = self.incoming.map(original.topic).ok_or(NotForwarded::Skip)?;
        check_topic(&topic)?;
        let mut publish = Publish { topic: &topic, ..original };
        let mut path = None;
        if self.remote.limits.version.is_v5() {
            let there = hop_hash(self.remote.site, original.topic);
            path = Some(loop_detection::extend_path(
                &original,
                there,
                hop_hash(self.bridge.site, &topic),
            )?);
        } else {
            self.loop_detector.check_crossing(now, &publish, Crossing::In)?;
        }
        let pairs = loop_detection::with_path(&original, path.as_deref());
        publish.properties.user_properties = UserProperties::from_pairs(&pairs);
        Message::new(&publish, message.expires_at()).map_err(NotForwarded::refuse)
    }
}
