//! Well-behaved clients that come once, to claim what their own limits allow.

use anyhow::{Context, Result, ensure};
use mqtt_client::{Ack, Error, Message, Options, Packet, QoS, Session};

use super::manifests::STREAM;
use super::neighbours::PAYLOAD;
use crate::chaos::client::{Link, Shared, Transport};

/// A backend reads nothing until its queue is half full, and must then receive every message.
pub(super) fn catch_up(shared: &Shared, transport: &Transport) -> Result<()> {
    const MESSAGES: usize = 32;
    let open = |client| {
        Link::open_over(transport.clone(), shared.addresses[0], Options::new(client), &shared.login)
    };
    let (mut backend, mut device) = (open("busy-backend")?, open("busy-device")?);
    backend.subscribe(&["busy"], QoS::AtLeastOnce)?;
    for _ in 0..MESSAGES {
        device.publish(Message::new("busy", &PAYLOAD, QoS::AtLeastOnce))?;
    }
    for received in 0..MESSAGES {
        let ack = backend.answer(|frame| match frame.packet()? {
            Packet::Publish(it) => Ack::for_publish(it.qos, it.packet_id).context("QoS 0"),
            other => Err(Error::unexpected(&other).into()),
        });
        ack.with_context(|| format!("{received} of {MESSAGES} arrived"))?.encode(backend.output());
    }
    Ok(())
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
}
