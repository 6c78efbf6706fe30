//! Well-behaved clients that come once, to claim what their own limits allow.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use mqtt_client::ProtocolVersion::{V5, V311};
use mqtt_client::{Ack, Error, Message, Options, Packet, PacketId, QoS, Session, request};

use super::manifests::STREAM;
use super::neighbours::PAYLOAD;
use crate::chaos::client::{Link, Shared, Transport};

/// A backend reads nothing until its queue is half full, and must then receive every message.
pub(super) fn catch_up(shared: &Shared, transport: &Transport) -> Result<()> {
    const MESSAGES: u16 = 32;
    let open = |client| {
        Link::open_over(transport.clone(), shared.addresses[0], Options::new(client), &shared.login)
    };
    let (mut backend, mut device) = (open("busy-backend")?, open("busy-device")?);
    backend.subscribe(&["busy"], QoS::AtLeastOnce)?;
    for _ in 0..MESSAGES {
        device.publish(Message::new("busy", &PAYLOAD, QoS::AtLeastOnce))?;
    }
    receive(&mut backend, MESSAGES, Duration::ZERO)
}

/// Receives and acknowledges this many messages, and works on each for a while.
fn receive(backend: &mut Link, count: u16, work: Duration) -> Result<()> {
    for received in 0..count {
        let ack = backend.answer(|frame| match frame.packet()? {
            Packet::Publish(it) => Ack::for_publish(it.qos, it.packet_id).context("QoS 0"),
            other => Err(Error::unexpected(&other).into()),
        });
        std::thread::sleep(work);
        ack.with_context(|| format!("{received} of {count} arrived"))?.encode(backend.output());
    }
    Ok(())
}

/// A device on another broker publishes faster than a backend reads, but within the backend's own
/// limit. The backend must receive every message.
fn burst(shared: &Shared, transport: &Transport, session: Session) -> Result<()> {
    const MESSAGES: u16 = 200;
    let version = if session == Session::Clean { V311 } else { V5 };
    let open = |version, node: usize, options| {
        let transport = Transport { version, ..transport.clone() };
        Link::open_over(transport, shared.addresses[node], options, &shared.login)
    };
    let mut backend = open(V5, 0, Options::new("burst-backend").session(session))?;
    let mut device = open(version, shared.addresses.len() - 1, Options::new("burst-device"))?;
    backend.subscribe(&["burst"], QoS::AtLeastOnce)?;
    for id in (1..=MESSAGES).filter_map(PacketId::new) {
        let message = Message::new("burst", &PAYLOAD[..100_000], QoS::AtLeastOnce);
        request::publish(version, id, message, device.output())?;
    }
    std::thread::scope(|scope| {
        let sent =
            scope.spawn(|| (0..MESSAGES).try_for_each(|_| device.answer(|it| Ok(_ = it.ack()?))));
        receive(&mut backend, MESSAGES, Duration::from_millis(10))?;
        sent.join().map_err(|_| anyhow!("a panic"))?
    })
}

/// Asks for one of everything that clients share, and records each refusal as a violation.
pub(super) fn arrive(shared: &Shared, transport: &Transport) {
    let attempt = |what: &str, request: &dyn Fn(&mut Link) -> Result<()>| {
        let client = format!("newcomer-{what}");
        let options = Options::new(&client).session(Session::Kept { seconds: 60 });
        let link = Link::open_over(transport.clone(), shared.addresses[0], options, &shared.login);
        if let Err(error) = link.and_then(|mut link| request(&mut link)) {
            shared.history.violate(format!("not_refused ({client}): {error:#}"));
        }
    };
    let publish = |link: &mut Link, topic: &str, retain: bool| {
        let message = Message::new(topic, &PAYLOAD[..1024], QoS::AtLeastOnce);
        let code = link.publish(Message { retain, ..message })?;
        ensure!(!code.is_error(), "PUBACK {:#04x}", code.as_u8());
        Ok(())
    };
    let group = format!("$share/newcomer/$stream/{STREAM}/{STREAM}/none");
    attempt("subscription", &|link| link.subscribe(&["newcomer/inbox"], QoS::AtLeastOnce));
    attempt("queued", &|link| publish(link, "newcomer/inbox", false));
    attempt("retained", &|link| publish(link, "newcomer/state", true));
    attempt("delayed", &|link| publish(link, "$delayed/1/newcomer/timer", false));
    attempt("group", &|link| link.subscribe(&[&group], QoS::AtLeastOnce));
    for session in [Session::Clean, Session::Kept { seconds: 60 }] {
        if let Err(error) = burst(shared, transport, session) {
            shared.history.violate(format!("own_limit: a burst for {session:?}: {error:#}"));
        }
    }
}
