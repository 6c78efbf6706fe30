//! A well-behaved client that arrives after the neighbours have filled the shared limits.

use anyhow::{Result, ensure};
use mqtt_client::{Message, Options, QoS, Session};

use super::manifests::STREAM;
use crate::chaos::client::{Link, Shared, Transport};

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
        let message = Message::new(topic, &[b'x'; 1024], QoS::AtLeastOnce);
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
