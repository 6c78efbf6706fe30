//! Caches encoded PUBLISH frames, one per protocol version, QoS class and mount point. Each
//! receiver's copy gets its own first byte, packet ID, topic alias and subscription identifiers.

use super::EngineConfig;
use super::outgoing::seconds_left;
use crate::codec::packet::Publish;
use crate::codec::{PublishFrame, PublishHeader, ReceiverProperties};
use crate::connection::OutboundAliases;
use crate::types::{Millis, ProtocolVersion, QoS, SubscriptionId};

/// The encodings of the current message: one per version and QoS class, and a second set with the
/// mount point stripped from the topic.
#[derive(Debug, Default)]
pub(super) struct Frames {
    /// Identifies the current message.
    key: u64,
    frames: [PublishFrame; 8],
    is_ready: [bool; 8],
    has_receiver: bool,
    /// The mount point length that the second set was encoded for.
    mount_bytes: usize,
}

/// The parameters that select an encoding.
#[derive(Debug, Clone, Copy)]
pub(super) struct Encoding {
    pub(super) version: ProtocolVersion,
    /// Length of the mount point, which the receiver does not see.
    pub(super) mount_bytes: usize,
    pub(super) qos: QoS,
}

/// A topic as the receiver sees it, and the Topic Aliases of its connection.
pub(super) struct AliasedTopic<'a> {
    pub(super) topic: &'a str,
    pub(super) aliases: &'a mut OutboundAliases,
}

impl Frames {
    /// Resets the cache, unless it belongs to the message with this key.
    #[inline(always)]
    pub(super) const fn select(&mut self, key: &mut u64) {
        if *key == 0 || *key != self.key {
            self.key += 1;
            (*key, self.is_ready, self.has_receiver) = (self.key, [false; 8], false);
        }
    }

    /// Counts a receiver. The first is often the only one, so it bypasses the cache.
    pub(super) const fn is_first_receiver(&mut self) -> bool {
        !std::mem::replace(&mut self.has_receiver, true)
    }

    /// The frame for this encoding; `None` if encoding fails.
    #[inline(always)]
    pub(super) fn frame(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        expires_at: Millis,
        encoding: Encoding,
    ) -> Option<&PublishFrame> {
        let Encoding { version, mount_bytes, qos } = encoding;
        let mut index = usize::from(version.is_v5()) * 2 + usize::from(qos != QoS::AtMostOnce);
        if mount_bytes > 0 {
            if mount_bytes != self.mount_bytes {
                self.is_ready[4..].fill(false);
                self.mount_bytes = mount_bytes;
            }
            index += 4;
        }
        if !self.is_ready[index] {
            let expiry_seconds = seconds_left(now, expires_at);
            let is_as_published = qos == publish.qos
                && mount_bytes == 0
                && publish.properties.topic_alias.is_none()
                && publish.properties.message_expiry_seconds == expiry_seconds;
            if is_as_published {
                self.frames[index].encode(publish, version).ok()?;
            } else {
                let mut publish = Publish { qos, ..*publish };
                publish.topic = publish.topic.get(mount_bytes..)?;
                publish.properties.topic_alias = None;
                publish.properties.message_expiry_seconds = expiry_seconds;
                self.frames[index].encode(&publish, version).ok()?;
            }
            self.is_ready[index] = true;
        }
        Some(&self.frames[index])
    }
}

/// Appends a PUBLISH with receiver-specific properties, if it fits.
#[inline(never)]
pub(super) fn append_with_properties(
    frame: &PublishFrame,
    header: PublishHeader,
    own: &ReceiverProperties<'_>,
    bytes_max: usize,
    out: &mut Vec<u8>,
) -> bool {
    let start = out.len();
    if frame.append_with(header, own, out).is_err() {
        return false;
    }
    let fits = out.len() - start <= bytes_max;
    if !fits {
        out.truncate(start);
    }
    fits
}

/// As [`append_with_properties`] with a Topic Alias, if the topic has or gets one and that fits.
#[inline(never)]
pub(super) fn append_aliased(
    AliasedTopic { topic, aliases }: AliasedTopic<'_>,
    frame: &PublishFrame,
    header: PublishHeader,
    subscription_ids: &[SubscriptionId],
    bytes_max: usize,
    out: &mut Vec<u8>,
) {
    let topic_alias = aliases.choose(topic);
    let own = ReceiverProperties { topic_alias, subscription_ids };
    let is_sent = append_with_properties(frame, header, &own, bytes_max, out);
    match topic_alias {
        // The receiver learns the alias only if the packet is sent.
        Some(alias) if is_sent && !alias.is_known => aliases.set(alias.value, topic),
        Some(_) if !is_sent => {
            let own = ReceiverProperties { topic_alias: None, subscription_ids };
            append_with_properties(frame, header, &own, bytes_max, out);
        }
        _ => {}
    }
}

/// The length of the mount point to strip; `None` if the topic is outside it.
pub(super) fn mount_bytes(config: &EngineConfig, listener: u8, topic: &str) -> Option<usize> {
    if config.listeners.is_empty() {
        return Some(0);
    }
    let mount = config.listener_options(listener).mount_point.as_deref().unwrap_or_default();
    // The remaining topic must not be empty.
    (topic.starts_with(mount) && topic.len() > mount.len()).then_some(mount.len())
}
