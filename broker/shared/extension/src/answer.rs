//! What a call has come to. Nothing that a guest wrote goes on unchecked.

use broker_redact::Sensitive;
use mqtt_protocol::codec::packet::Publish;
use mqtt_protocol::codec::{PacketType, ReasonCode, decode};
use mqtt_protocol::topic::{TopicFilter, TopicName};
use mqtt_protocol::types::{PacketId, ProtocolVersion, QoS};

use crate::abi::{Field, Hook, Number, Verdict};
use crate::event::{Event, items, utf8};
use crate::one_line;
use crate::setup::{Setup, any_matches};

/// The longest reason that a client is told.
const REASON_BYTES_MAX: usize = 256;
/// The most bytes of each part of a login. A packet's binary data has no more.
const LOGIN_BYTES_MAX: usize = 60_000;

/// The answer of a hook that has not failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// It goes on, as the event now says.
    Pass,
    /// It is refused with this code, which suits the hook's packet, and for this reason.
    Refuse(ReasonCode, Sensitive),
    /// The message ends here without an error.
    Discard,
    /// The login or the right is granted.
    Allow,
    /// The exchange of AUTH packets goes on.
    Challenge,
}

/// What the broker does for a call, once that has ended without a failure.
#[derive(Debug)]
pub enum Deed {
    /// It publishes a message.
    Publish(Publication),
    /// It disconnects this client.
    Disconnect(String),
}

/// A valid message of an extension, in the fields of an event. [`Event::with_message`] shows it.
pub type Publication = Box<Event>;

/// Reads what a hook has returned and written.
pub(crate) fn read(setup: &Setup, event: &mut Event, returned: i32) -> Result<Answer, Sensitive> {
    let hook = event.hook();
    let is_login = matches!(hook, Hook::Authenticate | Hook::Authorise);
    let answer = match Verdict::numbered(returned.into()) {
        Some(Verdict::Pass) if !event.is_written() => return Ok(Answer::Pass),
        // Whoever has no opinion leaves the login as it was for the next one.
        Some(Verdict::Pass) if is_login => {
            event.undo();
            return Ok(Answer::Pass);
        }
        Some(Verdict::Pass) => check_changes(setup, event).map(|()| Answer::Pass)?,
        Some(Verdict::Refuse) => refusal(event)?,
        Some(Verdict::Discard) if hook.has_message() => Answer::Discard,
        Some(Verdict::Allow) if is_login => check_login(event).map(|()| Answer::Allow)?,
        Some(Verdict::Challenge) if event.get(Field::Method).is_some() => {
            check_login(event).map(|()| Answer::Challenge)?
        }
        Some(Verdict::Fail) => {
            return Err(reason(event).unwrap_or_else(|| "it gave no reason".into()));
        }
        Some(verdict) => {
            return Err(format!("it returned {verdict}, which has no meaning here").into());
        }
        None => return Err(format!("it returned {returned}, which is no verdict").into()),
    };
    Ok(answer)
}

/// The reason that the running call has written.
pub(crate) fn reason(event: &Event) -> Option<Sensitive> {
    let written = event.get(Field::Reason).filter(|it| Some(*it) != event.earlier(Field::Reason));
    Some(one_line(written?, REASON_BYTES_MAX))
        .filter(|reason| !reason.is_empty())
        .map(Sensitive::opaque)
}

fn refusal(event: &Event) -> Result<Answer, Sensitive> {
    let (packet, usual) = match event.hook() {
        Hook::Authenticate => (PacketType::ConnAck, ReasonCode::BadUserNameOrPassword),
        Hook::Connect => (PacketType::ConnAck, ReasonCode::NotAuthorized),
        Hook::Subscribe => (PacketType::SubAck, ReasonCode::NotAuthorized),
        Hook::Unsubscribe => (PacketType::UnsubAck, ReasonCode::NotAuthorized),
        Hook::Publish | Hook::Deliver | Hook::Authorise => {
            (PacketType::PubAck, ReasonCode::NotAuthorized)
        }
        Hook::Start | Hook::Disconnect | Hook::Timer | Hook::Event => {
            return Err(reason(event)
                .unwrap_or_else(|| "it refused, and there is nothing to refuse".into()));
        }
    };
    let code = event.number(Number::Code).map_or(Ok(usual), |number| {
        let code = u8::try_from(number).ok().and_then(ReasonCode::from_u8);
        let code = code.filter(|code| code.is_error() && code.is_allowed_in(packet));
        code.ok_or_else(|| format!("its reason code {number:#x} is no error of a {packet:?}"))
    })?;
    Ok(Answer::Refuse(code, reason(event).unwrap_or_else(|| "refused".into())))
}

fn check_changes(setup: &Setup, event: &mut Event) -> Result<(), Sensitive> {
    let topic = event.get(Field::Topic).unwrap_or_default();
    match event.hook() {
        Hook::Publish | Hook::Deliver => {
            check_message(setup, event)?;
            let (topic, allowed) = (utf8(topic, Field::Topic)?, &setup.spec.allow.publish);
            if !setup.sees(topic) && !any_matches(allowed, topic) {
                let advice = "add that to allow.publish";
                return Err(
                    shown(topic).map(|to| format!("it moves the message to {to}: {advice}"))
                );
            }
        }
        Hook::Subscribe | Hook::Unsubscribe => {
            let filter = utf8(topic, Field::Topic)?;
            TopicFilter::parse(filter, setup.limits.topic_levels_max).map_err(|why| {
                shown(filter).map(|it| format!("its topic filter {it} is invalid: {why}"))
            })?;
            if event.hook() == Hook::Subscribe && event.qos().is_none() {
                return Err("its QoS must be 0, 1 or 2".into());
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
            shown(publish.topic).map(|it| format!("its topic {it} is invalid: {why}"))
        })?;
        let invalid =
            |why: &dyn std::fmt::Display| Sensitive::from(format!("its message is invalid: {why}"));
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
            return Err(format!("its {field} must have at most {LOGIN_BYTES_MAX} bytes"));
        }
    }
    utf8(event.get(Field::Username).unwrap_or_default(), Field::Username)?;
    items(event.get(Field::Groups).unwrap_or_default(), Field::Groups).map(drop)
}

/// A guest may have made the topic of a payload.
pub(crate) fn shown(topic: &str) -> Sensitive {
    Sensitive::opaque(format!("{:?}", &topic[..topic.floor_char_boundary(200)]))
}
