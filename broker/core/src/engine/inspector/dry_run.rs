//! Dry runs of message admission and ACL checks, without a connection.

use broker_config::stream_address::{AddressError, Start, StreamAddress};
use broker_policy::realm::login_name;
use broker_policy::{Action, Authorizer, Because, Explanation};

use super::Inspector;
use crate::budget::Owner;
use crate::codec::packet::{Publish, PublishProperties};
use crate::codec::{EncodeError, PublishFrame, ReasonCode};
use crate::engine::delayed::may_delay;
use crate::engine::listener_restrictions::ListenerRules as _;
use crate::engine::publish::{CONTROL_PREFIX, may_publish};
use crate::engine::reason;
use crate::engine::streams::inner_filter;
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
        let date = self.0.durable.date(now);
        let ban = self.0.bans.active().find(
            now,
            date,
            author.client_id,
            login_name(author.username),
            None,
        );
        let ban = ban.map(|(kind, until)| AdmissionError::Banned(reason::ban_reason(kind, until)));
        let admitted = ban.map_or(Ok(()), Err).and_then(|()| {
            self.check_packet(publish, by_quota)?;
            delay_seconds = self.resolve_topic(listener, publish, &mut topic)?;
            if let Some(seconds) = delay_seconds {
                return self.simulate_delay(
                    (&client, Owner::of(author.client_id, author.username)),
                    seconds,
                    &Publish { topic: &topic, ..*publish },
                );
            }
            let may = may_publish(&client, &topic) || client.is_deferred(Action::Publish, &topic);
            match may && client.allows_flags(Action::Publish, &topic, publish.qos, publish.retain) {
                true => Ok(()),
                false => Err(denial_error(&client, &Publish { topic: &topic, ..*publish })),
            }
        });
        let is_disk_low = self.0.durable.session_store().is_some_and(|store| store.is_disk_low());
        Admission {
            acl_decision: match client.allows_flags(
                Action::Publish,
                &topic,
                publish.qos,
                publish.retain,
            ) {
                true => explain_publish(&client, &topic, delay_seconds),
                false => client.explain_flags(&topic, publish.qos, publish.retain),
            },
            topic,
            delay_seconds,
            error: admitted.err(),
            is_state_full: is_disk_low || !self.0.durable.has_capacity(&self.0.config, None),
        }
    }

    /// Resolves a client's topic or filter on this listener, and explains the ACL decision. For
    /// [`Action::Receive`] the topic is already resolved.
    ///
    /// # Errors
    /// A prefix is malformed, or the topic is invalid with the mount point prepended.
    pub fn explain_access(
        &self,
        client: &Authorizer,
        listener: u8,
        action: Action,
        text: &str,
    ) -> Result<(String, Explanation), AdmissionError> {
        match action {
            Action::Receive => Ok((text.to_owned(), client.explain(action, text))),
            Action::Publish => {
                let publish = Publish {
                    dup: false,
                    qos: QoS::AtMostOnce,
                    retain: false,
                    topic: text,
                    packet_id: None,
                    properties: PublishProperties::default(),
                    payload: &[],
                };
                let mut topic = String::new();
                let delay = self.resolve_topic(listener, &publish, &mut topic)?;
                let explanation = explain_publish(client, &topic, delay);
                Ok((topic, explanation))
            }
            _ => self.explain_filter(client, listener, action, text),
        }
    }

    /// Reading a stream's history or joining a consumer group also needs the Replay permission.
    fn explain_filter(
        &self,
        client: &Authorizer,
        listener: u8,
        action: Action,
        text: &str,
    ) -> Result<(String, Explanation), AdmissionError> {
        let address = inner_filter(text, self.0.durable.has_streams())
            .and(StreamAddress::parse(text))
            .transpose()?;
        let named = address.map_or(text, |address| address.filter);
        let filter =
            self.0.config.effective_filter(self.0.config.listener_options(listener), named);
        let filter = filter.unwrap_or_else(|| named.to_owned());
        let is_replay = address.is_some_and(|it| {
            it.group.is_some() || it.start.is_some_and(|start| start != Start::New)
        });
        if let Some(it) = address.filter(|_| action != Action::Unsubscribe)
            && let Some(denial) = client.stream_denial(it.stream, it.group, is_replay)
        {
            return Ok((filter, denial));
        }
        let lacks_replay = action == Action::Subscribe
            && is_replay
            && client.allows(action, &filter)
            && !client.allows(Action::Replay, &filter);
        let explanation =
            client.explain(if lacks_replay { Action::Replay } else { action }, &filter);
        Ok((filter, explanation))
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

    /// Applies the listener's rules, the rewrites and `$delayed`. Returns the delay in seconds.
    fn resolve_topic(
        &self,
        listener: u8,
        publish: &Publish<'_>,
        topic: &mut String,
    ) -> Result<Option<u32>, AdmissionError> {
        let options = self.0.config.listener_options(listener);
        let mounted = self.0.config.mounted_topic(options, publish, publish.topic);
        let mounted = mounted.map_err(|reason_code| match reason_code {
            ReasonCode::QoSNotSupported => AdmissionError::QoS,
            ReasonCode::RetainNotSupported => AdmissionError::Retain,
            _ => AdmissionError::MountPoint,
        })?;
        *topic = self.0.config.rewritten_topic(&mounted).unwrap_or_else(|| mounted.into_owned());
        options
            .takes_payload(publish.payload)
            .then_some(())
            .ok_or(AdmissionError::PayloadTooLarge)?;
        if !self.0.config.is_delayed(topic) {
            return Ok(None);
        }
        let seconds_max = self.0.config.delayed.seconds_max;
        let (seconds, real) =
            self.0.config.parse_delay(topic).ok_or(AdmissionError::Delay { seconds_max })?;
        *topic = real.into_owned();
        Ok(Some(seconds))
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

/// No command can be delayed, whatever the ACLs say.
fn explain_publish(client: &Authorizer, topic: &str, delay_seconds: Option<u32>) -> Explanation {
    match delay_seconds.is_some() && topic.starts_with(CONTROL_PREFIX) {
        true => Explanation { is_allowed: false, because: Because::ReservedTopic },
        false => delay_seconds
            .and_then(|seconds| client.delay_denial(seconds, topic))
            .unwrap_or_else(|| client.explain(Action::Publish, topic)),
    }
}

fn denial_error(client: &Authorizer, publish: &Publish<'_>) -> AdmissionError {
    let right = client.explain_flags(publish.topic, publish.qos, publish.retain);
    match right.is_allowed && publish.topic.starts_with(CONTROL_PREFIX) {
        true => AdmissionError::Command,
        false => AdmissionError::Denied(right),
    }
}
