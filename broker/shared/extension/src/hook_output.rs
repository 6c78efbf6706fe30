//! Hook results, and validation of all guest output before the broker uses it.

use broker_redact::Sensitive;
use mqtt_protocol::codec::packet::Publish;
use mqtt_protocol::codec::{PacketType, ReasonCode, decode};
use mqtt_protocol::topic::{TopicFilter, TopicName};
use mqtt_protocol::types::{PacketId, ProtocolVersion, QoS};

use crate::abi::{Field, Hook, Number, Verdict};
use crate::event::{Event, decode_items, utf8};
use crate::one_line;
use crate::setup::{Setup, any_matches};

/// Maximum length of a reason sent to a client.
const REASON_BYTES_MAX: usize = 256;
/// Maximum size of each login field, so that it fits a packet's Binary Data.
const LOGIN_BYTES_MAX: usize = 60_000;

/// The result of a successful hook call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HookOutput {
    /// Continue with the possibly modified event.
    Pass,
    /// Reject with this reason, and a code that is valid for the hook's packet.
    Refuse(ReasonCode, Sensitive),
    /// Drop the message without an error.
    Discard,
    /// Grant the login or permission.
    Allow,
    /// Continue the AUTH exchange.
    Challenge,
}

/// A side effect that the broker applies after a call has succeeded.
#[derive(Debug)]
pub enum SideEffect {
    /// Publish a message.
    Publish(Publication),
    /// Disconnect this client.
    Disconnect(String),
}

/// A validated message from an extension. Read it with [`Event::with_message`].
pub type Publication = Box<Event>;

/// Validates a hook's return code and the fields that it wrote.
pub(crate) fn validate_output(
    setup: &Setup,
    event: &mut Event,
    returned: i32,
) -> Result<HookOutput, Sensitive> {
    let hook = event.hook();
    let is_login = matches!(hook, Hook::Authenticate | Hook::Authorise);
    let answer = match Verdict::from_number(returned.into()) {
        Some(Verdict::Pass) if !event.is_written() => return Ok(HookOutput::Pass),
        // A module that abstains leaves the login unchanged for the next extension.
        Some(Verdict::Pass) if is_login => {
            event.rollback();
            return Ok(HookOutput::Pass);
        }
        Some(Verdict::Pass) => check_changes(setup, event).map(|()| HookOutput::Pass)?,
        Some(Verdict::Refuse) => refusal(event)?,
        Some(Verdict::Discard) if hook.has_message() => HookOutput::Discard,
        Some(Verdict::Allow) if is_login => check_login(event).map(|()| HookOutput::Allow)?,
        Some(Verdict::Challenge) if event.get(Field::Method).is_some() => {
            check_login(event).map(|()| HookOutput::Challenge)?
        }
        Some(Verdict::Fail) => {
            return Err(reason(event).unwrap_or_else(|| "the module gave no reason".into()));
        }
        Some(verdict) => {
            return Err(
                format!("the module returned {verdict}, which is not valid for this call").into()
            );
        }
        None => {
            return Err(
                format!("the module returned {returned}, which is not a known verdict").into()
            );
        }
    };
    Ok(answer)
}

/// The reason that the running call has written.
pub(crate) fn reason(event: &Event) -> Option<Sensitive> {
    let written =
        event.get(Field::Reason).filter(|it| Some(*it) != event.field_before_call(Field::Reason));
    Some(one_line(written?, REASON_BYTES_MAX))
        .filter(|reason| !reason.is_empty())
        .map(Sensitive::opaque)
}

fn refusal(event: &Event) -> Result<HookOutput, Sensitive> {
    let (packet, usual) = match event.hook() {
        Hook::Authenticate => (PacketType::ConnAck, ReasonCode::BadUserNameOrPassword),
        Hook::Connect => (PacketType::ConnAck, ReasonCode::NotAuthorized),
        Hook::Subscribe => (PacketType::SubAck, ReasonCode::NotAuthorized),
        Hook::Unsubscribe => (PacketType::UnsubAck, ReasonCode::NotAuthorized),
        Hook::Publish | Hook::Deliver | Hook::Authorise => {
            (PacketType::PubAck, ReasonCode::NotAuthorized)
        }
        Hook::Start | Hook::Disconnect | Hook::Timer | Hook::Event => {
            return Err(reason(event).unwrap_or_else(|| {
                "the module returned refuse, which is not valid for this hook".into()
            }));
        }
    };
    let code = event.number(Number::Code).map_or(Ok(usual), |number| {
        let code = u8::try_from(number).ok().and_then(ReasonCode::from_u8);
        let code = code.filter(|code| code.is_error() && code.is_allowed_in(packet));
        code.ok_or_else(|| format!("reason code {number:#x} is not a valid {packet:?} error code"))
    })?;
    Ok(HookOutput::Refuse(code, reason(event).unwrap_or_else(|| "refused".into())))
}

fn check_changes(setup: &Setup, event: &mut Event) -> Result<(), Sensitive> {
    let topic = event.get(Field::Topic).unwrap_or_default();
    match event.hook() {
        Hook::Publish | Hook::Deliver => {
            check_message(setup, event)?;
            let (topic, allowed) = (utf8(topic, Field::Topic)?, &setup.spec.allow.publish);
            if !setup.hook_applies_to(event.hook(), topic) && !any_matches(allowed, topic) {
                let advice = "add the topic to allow.publish";
                return Err(sensitive_topic(topic).map(|to| {
                    format!("the extension may not move the message to {to}: {advice}")
                }));
            }
        }
        Hook::Subscribe | Hook::Unsubscribe => {
            let filter = utf8(topic, Field::Topic)?;
            TopicFilter::parse(filter, setup.limits.topic_levels_max).map_err(|why| {
                sensitive_topic(filter).map(|it| format!("the topic filter {it} is invalid: {why}"))
            })?;
            if event.hook() == Hook::Subscribe && event.qos().is_none() {
                return Err("the QoS must be 0, 1 or 2".into());
            }
        }
        _ => return Ok(()),
    }
    event.editor = Some(setup.spec.name.clone());
    Ok(())
}

/// A message must be one that a client could have sent.
pub(crate) fn check_message(setup: &Setup, event: &Event) -> Result<(), Sensitive> {
    event.with_message(|publish| {
        TopicName::parse(publish.topic, setup.limits.topic_levels_max).map_err(|why| {
            sensitive_topic(publish.topic).map(|it| format!("the topic {it} is invalid: {why}"))
        })?;
        let invalid =
            |why: &dyn std::fmt::Display| Sensitive::from(format!("the message is invalid: {why}"));
        let mut frame = Vec::with_capacity(publish.topic.len() + publish.payload.len() + 64);
        let packet_id = PacketId::new(1).filter(|_| publish.qos != QoS::AtMostOnce);
        let publish = Publish { packet_id, ..*publish };
        publish.encode(ProtocolVersion::V5, &mut frame).map_err(|why| invalid(&why))?;
        decode(&frame, Some(ProtocolVersion::V5), &setup.limits)
            .map(drop)
            .map_err(|why| invalid(&why))
    })?
}

fn check_login(event: &Event) -> Result<(), String> {
    for field in [Field::Reply, Field::State, Field::Groups] {
        if event.get(field).is_some_and(|bytes| bytes.len() > LOGIN_BYTES_MAX) {
            return Err(format!("the {field} must be at most {LOGIN_BYTES_MAX} bytes"));
        }
    }
    utf8(event.get(Field::Username).unwrap_or_default(), Field::Username)?;
    decode_items(event.get(Field::Groups).unwrap_or_default(), Field::Groups).map(drop)
}

/// Marks a topic as sensitive, because a guest may have derived it from a payload.
pub(crate) fn sensitive_topic(topic: &str) -> Sensitive {
    Sensitive::opaque(format!("{:?}", &topic[..topic.floor_char_boundary(200)]))
}
