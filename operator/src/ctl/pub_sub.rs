//! The `publish` and `subscribe` commands.

use std::io::Read as _;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::Engine as _;
use mqtt_client::{
    Ack, Error, LEVELS_MAX, Message, Packet, PacketId, QoS, ReasonCode, TopicFilter, TopicName,
    request,
};
use serde_json::json;
use tokio::time::{Instant, timeout, timeout_at};

use super::args::{LoginArgs, PublishArgs, SubscribeArgs};
use super::command_context::Session;
use super::mqtt_connect::{KEEP_ALIVE_SECONDS, Link, VERSION, connect, format_reason};
use super::output::{CommandOutput, printable, write_entry, write_stdout};

const ANSWER_WITHIN: Duration = Duration::from_secs(30);
const PING_EVERY: Duration = Duration::from_secs(KEEP_ALIVE_SECONDS as u64 / 2);
/// MQTT's largest packet.
const PAYLOAD_BYTES_MAX: u64 = 256 << 20;

fn qos(login: &LoginArgs) -> QoS {
    QoS::from_u8(login.qos).unwrap_or(QoS::AtLeastOnce)
}

/// Suggests `can` only for ACL denials, because it cannot explain an extension's decision.
fn refusal_error(
    login: &LoginArgs,
    action: &str,
    topic: &str,
    reason: ReasonCode,
    words: String,
) -> anyhow::Error {
    let hint = match reason {
        ReasonCode::NotAuthorized if !words.starts_with(": extension ") => {
            format!("{words}; `can {} {action} TOPIC` shows the rule", login.user)
        }
        _ => words,
    };
    anyhow!("the broker refused {topic:?} with {}{hint}", format_reason(reason))
}

/// Formats a Reason String as a message suffix.
fn reason_suffix(reason_string: Option<&str>) -> String {
    reason_string.map(|text| format!(": {}", printable(text))).unwrap_or_default()
}

fn unexpected_packet(packet: &Packet<'_>) -> anyhow::Error {
    match packet {
        Packet::Disconnect(end) => {
            let (reason, words) =
                (format_reason(end.reason_code), reason_suffix(end.reason_string));
            anyhow!("the broker closed the connection with {reason}{words}")
        }
        _ => Error::unexpected(packet).into(),
    }
}

async fn disconnect(mut link: Link) {
    link.output().extend(request::DISCONNECT);
    // Best effort: the command has already succeeded.
    let _ = timeout(Duration::from_secs(1), link.receive()).await;
}

pub(super) async fn publish(session: &Session, args: &PublishArgs) -> Result<CommandOutput> {
    let topic = &args.topic;
    TopicName::parse(topic, LEVELS_MAX)
        .with_context(|| format!("{topic:?} is not a valid topic"))?;
    session.progress.set_message("reading the payload");
    let payload = read_payload(args)?;
    let mut link = connect(session, &args.login).await?;
    let message =
        Message { retain: args.retain, ..Message::new(topic, &payload, qos(&args.login)) };
    request::publish(VERSION, PacketId::MIN, message, link.output())?;
    if message.qos == QoS::AtMostOnce {
        // The PINGRESP confirms that the broker has read the message.
        link.output().extend(request::PINGREQ);
    }
    session.progress.set_message("waiting for the acknowledgement");
    let reason = timeout(ANSWER_WITHIN, wait_for_ack(&mut link)).await;
    let (reason, words) = reason.map_err(|_| {
        anyhow!("timed out waiting for the acknowledgement; the message may still arrive")
    })??;
    disconnect(link).await;
    if reason.is_error() {
        return Err(refusal_error(&args.login, "publish", topic, reason, words));
    }
    let note = match (message.qos, reason) {
        (QoS::AtMostOnce, _) => "; at QoS 0 the broker does not report a denial",
        (_, ReasonCode::NoMatchingSubscribers) => "; no matching subscribers",
        _ => "",
    };
    let json = json!({"topic": topic, "bytes": payload.len(), "reason_code": reason.as_u8()});
    Ok(CommandOutput::success(&format!("published {} bytes to {topic}{note}", payload.len()), json))
}

fn read_payload(args: &PublishArgs) -> Result<Vec<u8>> {
    let Some(path) = &args.file else { return Ok(args.message.clone().unwrap_or_default().into()) };
    read_file(path)
}

/// Reads a file, or standard input for `-`, up to the size of a message.
pub(super) fn read_file(path: &std::path::Path) -> Result<Vec<u8>> {
    let mut payload = Vec::new();
    let mut read =
        |source: &mut dyn std::io::Read| source.take(PAYLOAD_BYTES_MAX).read_to_end(&mut payload);
    let length = match path.to_str() {
        Some("-") => read(&mut std::io::stdin()),
        _ => std::fs::File::open(path).and_then(|mut file| read(&mut file)),
    };
    let length = length.with_context(|| format!("cannot read {}", path.display()))?;
    ensure!((length as u64) < PAYLOAD_BYTES_MAX, "an MQTT message must be smaller than 256 MiB");
    Ok(payload)
}

/// Completes the QoS handshake, and returns the Reason Code with its [`reason_suffix`].
async fn wait_for_ack(link: &mut Link) -> Result<(ReasonCode, String)> {
    let mut verdict = None;
    loop {
        let frame = link.receive().await?;
        let packet = frame.packet()?;
        let words = match &packet {
            Packet::PubAck(ack) | Packet::PubRec(ack) => reason_suffix(ack.reason_string),
            _ => String::new(),
        };
        let ack = match packet {
            Packet::PingResp => return Ok((ReasonCode::Success, words)),
            // The cluster may have automatic subscriptions.
            Packet::Publish(_) => continue,
            packet => Ack::from_packet(&packet).ok_or_else(|| unexpected_packet(&packet))?,
        };
        let verdict = verdict.get_or_insert((ack.reason, words));
        let Some(reply) = ack.reply() else { return Ok(verdict.clone()) };
        reply.encode(link.output());
    }
}

pub(super) async fn subscribe(session: &Session, args: &SubscribeArgs) -> Result<CommandOutput> {
    for filter in &args.filters {
        TopicFilter::parse(filter, LEVELS_MAX)
            .with_context(|| format!("{filter:?} is not a valid filter"))?;
    }
    let mut link = connect(session, &args.login).await?;
    request::subscribe(VERSION, PacketId::MIN, &args.filters, qos(&args.login), link.output())?;
    session.progress.stop();
    let mut count = 0;
    let listening = receive_messages(session, args, &mut link, &mut count);
    let ended = timeout(args.timeout.unwrap_or(Duration::MAX), listening).await;
    disconnect(link).await;
    match (ended, args.count) {
        (Ok(ended), _) => ended?,
        (Err(_), Some(wanted)) => {
            bail!("received only {count} of {wanted} messages before the timeout")
        }
        (Err(_), None) => {}
    }
    Ok(CommandOutput::STREAMED)
}

async fn receive_messages(
    session: &Session,
    args: &SubscribeArgs,
    link: &mut Link,
    count: &mut u64,
) -> Result<()> {
    let (mut ping_at, mut is_silent) = (Instant::now() + PING_EVERY, false);
    while args.count.is_none_or(|wanted| *count < wanted) {
        if Instant::now() >= ping_at {
            ensure!(!is_silent, "the broker has stopped responding");
            link.output().extend(request::PINGREQ);
            (ping_at, is_silent) = (Instant::now() + PING_EVERY, true);
        }
        let Ok(frame) = timeout_at(ping_at, link.receive()).await else { continue };
        is_silent = false;
        let reply = match frame?.packet()? {
            Packet::Publish(got) => {
                let message =
                    Message { retain: got.retain, ..Message::new(got.topic, got.payload, got.qos) };
                if !print_message(session, args, message)? {
                    break;
                }
                *count += 1;
                Ack::for_publish(got.qos, got.packet_id)
            }
            Packet::SubAck(ack) => {
                let mut verdicts = args.filters.iter().zip(ack.reason_codes.iter());
                if let Some((filter, reason)) = verdicts.find(|(_, reason)| reason.is_error()) {
                    let words = reason_suffix(ack.reason_string);
                    return Err(refusal_error(&args.login, "subscribe", filter, reason, words));
                }
                session.progress.note(&format!("subscribed to {}", args.filters.join(", ")));
                None
            }
            Packet::PingResp => None,
            packet => Ack::from_packet(&packet).ok_or_else(|| unexpected_packet(&packet))?.reply(),
        };
        if let Some(reply) = reply {
            reply.encode(link.output());
        }
    }
    Ok(())
}

fn print_message(session: &Session, args: &SubscribeArgs, message: Message<'_>) -> Result<bool> {
    let Message { topic, payload, qos, retain, .. } = message;
    if args.raw {
        return write_stdout(payload);
    }
    let mut json = json!({"topic": topic, "qos": qos.as_u8(), "retain": retain});
    let line = if let Ok(text) = std::str::from_utf8(payload) {
        json["payload"] = text.into();
        format!("{topic} {text}")
    } else {
        json["payload_base64"] = base64::engine::general_purpose::STANDARD.encode(payload).into();
        format!("{topic} {}", payload.escape_ascii())
    };
    write_entry(session.is_json, &line, &json)
}
