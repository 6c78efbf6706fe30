//! Dry runs of message admission, without a connection.

use broker_admin_api::AccessRequest;
use broker_config::stream_address::AddressError;
use broker_policy::realm::login_name;
use broker_policy::record::flags;
use broker_policy::{Action, Authorizer, Explanation};

use super::Inspector;
use super::access_check::explain_publish;
use crate::budget::Owner;
use crate::codec::packet::Publish;
use crate::codec::{EncodeError, PublishFrame};
use crate::engine::delayed::may_delay;
use crate::engine::publish::{CONTROL_PREFIX, may_publish};
use crate::engine::reason;
use crate::router::{Author, Message};
use crate::topic::{TopicError, TopicName};
use crate::types::{Millis, ProtocolVersion, QoS};

/// Why a message goes to no subscriber.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdmissionError {
    /// The client is banned. The text gives the ban's subject and expiry.
    #[error("the client cannot connect: {0}")]
    Banned(String),
    /// The topic breaks a rule or a limit.
    #[error("the topic is invalid: {0}")]
    Topic(#[from] TopicError),
    /// The message cannot be encoded as a packet.
    #[error("the message is invalid: {0}")]
    Packet(#[from] EncodeError),
    /// The packet is too large.
    #[error("the packet has {bytes} bytes, but the limit is {max}: send a smaller message")]
    PacketTooLarge {
        /// Its size in MQTT 5.0.
        bytes: usize,
        /// The limit.
        max: u32,
    },
    /// The payload is too large.
    #[error("the payload is larger than the listener's payload_bytes_max: send a smaller one")]
    PayloadTooLarge,
    /// The QoS exceeds the listener's maximum.
    #[error("the QoS is above the listener's qos_max, so the connection would be closed")]
    QoS,
    /// The listener does not accept retained messages.
    #[error("the listener does not accept retained messages, so the connection would be closed")]
    Retain,
    /// The topic is invalid with the mount point prepended.
    #[error("the topic is too long or has too many levels with the listener's mount point")]
    MountPoint,
    /// The `$delayed` topic is malformed.
    #[error("use $delayed/SECONDS/TOPIC, with at most {seconds_max} seconds")]
    Delay {
        /// The longest delay.
        seconds_max: u32,
    },
    /// The `$stream` filter is malformed.
    #[error(transparent)]
    Stream(#[from] AddressError),
    /// No further message can be delayed.
    #[error("the delayed message limit is reached")]
    DelayedFull,
    /// The client is not authorised.
    #[error("publishing is {0}")]
    Denied(Explanation),
    /// The publish is authorised, but it is a `$CONTROL` command.
    #[error("$CONTROL topics carry broker commands, which are not delivered to subscribers")]
    Command,
    /// An administrator may not publish there.
    #[error("$CONTROL, $SYS, $events, $share and $delayed are reserved: choose another topic")]
    Reserved,
}

/// The result of an admission dry run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admission {
    /// The topic after the mount point, rewrites and `$delayed`, up to the step that failed.
    pub topic: String,
    /// The ACL decision for publishing to that topic.
    pub acl_decision: Explanation,
    /// The delay of a `$delayed` message.
    pub delay_seconds: Option<u32>,
    /// Why the message is rejected. A decision left to the identity provider counts as allowed.
    pub error: Option<AdmissionError>,
    /// Whether durable sessions would miss the message regardless of their own queue limits.
    pub is_state_full: bool,
}

impl Inspector<'_> {
    /// Simulates the admission of a client's PUBLISH on a listener, without side effects.
    pub fn simulate_admission(
        &self,
        now: Millis,
        author: Author<'_>,
        listener: u8,
        publish: &Publish<'_>,
    ) -> Admission {
        let client = self.0.policy.authorizer(author.username, author.client_id);
        let (mut topic, mut delay_seconds) = (publish.topic.to_owned(), None);
        let limit = self.0.config.rate_limit(&self.0.policy, author.username, listener);
        let by_quota = limit.map_or(u32::MAX, |limit| limit.packet_bytes_max());
        let ban = self.ban_of(now, author).map(AdmissionError::Banned);
        let admitted = ban.map_or(Ok(()), Err).and_then(|()| {
            self.check_packet(publish, by_quota)?;
            delay_seconds = self.0.config.resolve_topic(listener, publish, &mut topic)?;
            if let Some(seconds) = delay_seconds {
                return self.simulate_delay(
                    (&client, Owner::of(author.client_id, author.username)),
                    seconds,
                    &Publish { topic: &topic, ..*publish },
                );
            }
            let may = may_publish(&client, &topic) || client.is_deferred(Action::Publish, &topic);
            match may && !client.denies(Action::Publish, &topic, publish.qos, publish.retain) {
                true => Ok(()),
                false => Err(denial_error(&client, &Publish { topic: &topic, ..*publish })),
            }
        });
        let is_disk_low = self.0.durable.session_store().is_some_and(|store| store.is_disk_low());
        Admission {
            acl_decision: explain_publish(
                &client,
                &topic,
                flags(publish.qos, publish.retain),
                delay_seconds,
            ),
            topic,
            delay_seconds,
            error: admitted.err(),
            is_state_full: is_disk_low || !self.0.durable.has_capacity(&self.0.config, None),
        }
    }

    /// The subject and expiry of a ban on the client ID or username, if there is one.
    #[must_use]
    pub fn ban_of(&self, now: Millis, author: Author<'_>) -> Option<String> {
        let (date, username) = (self.0.durable.date(now), login_name(author.username));
        let (kind, until) =
            self.0.bans.active().find(now, date, author.client_id, username, None)?;
        Some(reason::ban_reason(kind, until))
    }

    /// [`EngineConfig::explain_access`](crate::engine::EngineConfig::explain_access) for this engine.
    ///
    /// # Errors
    /// The topic is invalid.
    pub fn explain_access(
        &self,
        client: &Authorizer,
        listener: u8,
        request: &AccessRequest,
    ) -> Result<(String, Explanation), AdmissionError> {
        self.0.config.explain_access(client, listener, self.0.durable.has_streams(), request)
    }

    /// The limits that the decoder applies.
    pub(in crate::engine) fn check_packet(
        &self,
        publish: &Publish<'_>,
        by_quota: u32,
    ) -> Result<(), AdmissionError> {
        TopicName::parse(publish.topic, self.0.config.mqtt.topic_levels_max as usize)?;
        let mut frame = PublishFrame::new();
        frame.encode(publish, ProtocolVersion::V5)?;
        let (bytes, max) =
            (frame.packet_bytes(), self.0.config.mqtt.packet_bytes_max.min(by_quota));
        if bytes > max as usize {
            Err(AdmissionError::PacketTooLarge { bytes, max })
        } else {
            Ok(())
        }
    }

    fn simulate_delay(
        &self,
        (client, owner): (&Authorizer, Owner),
        seconds: u32,
        publish: &Publish<'_>,
    ) -> Result<(), AdmissionError> {
        if !may_delay(client, seconds, publish) {
            let by_prefix = client.delay_denial(seconds, publish.topic);
            return Err(
                by_prefix.map_or_else(|| denial_error(client, publish), AdmissionError::Denied)
            );
        }
        let bytes = Message::new(publish, Millis::NEVER)?.bytes() as u64;
        let store = self.0.durable.session_store().filter(|_| publish.qos != QoS::AtMostOnce);
        let has_capacity = match store {
            Some(store) => {
                !store.is_disk_low()
                    && store.may_delay(
                        owner,
                        bytes,
                        self.0.config.delayed.replicated,
                        &self.0.policy,
                    )
            }
            None => self.0.config.has_delayed_capacity(owner, bytes, &self.0.policy),
        };
        has_capacity.then_some(()).ok_or(AdmissionError::DelayedFull)
    }
}

fn denial_error(client: &Authorizer, publish: &Publish<'_>) -> AdmissionError {
    let right = client.explain_flags(publish.topic, publish.qos, publish.retain);
    match right.is_allowed && publish.topic.starts_with(CONTROL_PREFIX) {
        true => AdmissionError::Command,
        false => AdmissionError::Denied(right),
    }
}
