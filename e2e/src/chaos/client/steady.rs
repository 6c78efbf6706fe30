//! Well-behaved clients of every protocol version and session type. Each connects once, and losing
//! that connection is a violation.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use mqtt_client::ProtocolVersion::{self, V5, V31, V311};
use mqtt_client::{Inbox, Options, QoS, Session};

use super::publisher::{Handling, Publisher};
use super::{Clients, GROUP, Identity, Link, Shared, TOPICS, Transport, purpose, subscriber};
use crate::chaos::history::Event;

const PERSISTENT: Session = Session::Resumed { seconds: 86_400 };
/// One publisher and one subscriber of each kind. MQTT 3.1 limits client IDs to 23 characters.
const KINDS: [(&str, ProtocolVersion, Session); 6] = [
    ("5.0-clean", V5, Session::Clean),
    ("3.1.1-clean", V311, Session::Clean),
    ("3.1-clean", V31, Session::Clean),
    ("3.1-durable", V31, PERSISTENT),
    ("3.1.1-durable", V311, PERSISTENT),
    ("5.0-durable", V5, PERSISTENT),
];
/// The flows of each publisher.
const FLOWS: [(QoS, Handling); 4] = [
    (QoS::AtLeastOnce, Handling::Plain),
    (QoS::ExactlyOnce, Handling::Plain),
    (QoS::AtLeastOnce, Handling::Retained),
    (QoS::AtLeastOnce, Handling::Delayed),
];
/// Between two messages of one flow.
const PACE: Duration = Duration::from_millis(500);

impl Clients {
    /// Starts the subscribers, a shared subscription with two members, and then the publishers.
    ///
    /// # Errors
    /// A client can't connect or subscribe.
    pub(in crate::chaos) fn steady(
        shared: &Arc<Shared>,
        transport: &Transport,
        seed: u64,
    ) -> Result<Self> {
        let mut clients = Self { shared: Arc::clone(shared), threads: Vec::new() };
        let connect = |role: &str, kind: usize, offset: usize| {
            let (name, version, session) = KINDS[kind];
            let (client, node) =
                (format!("{role}-{name}"), (kind + offset) % shared.addresses.len());
            let transport = Transport { version, ..transport.clone() };
            // With a small Receive Maximum, a subscriber needs its queue even though it keeps up.
            let window = if session == Session::Clean { 2 } else { u16::MAX };
            let options = Options::new(&client).session(session).receive_maximum(window);
            let link = Link::open_over(transport, shared.addresses[node], options, &shared.login);
            link.with_context(|| format!("connect {client}")).map(|link| (client, node, link))
        };
        let members = [(1, Some(GROUP)), (5, Some(GROUP))];
        for (kind, group) in (0..KINDS.len()).map(|kind| (kind, None)).chain(members) {
            let (client, _, mut link) = connect(group.unwrap_or("sub"), kind, 0)?;
            let filter = group.map_or(TOPICS.into(), |group| format!("$share/{group}/{TOPICS}"));
            link.subscribe(&[filter], QoS::ExactlyOnce)?;
            let group = group.map(str::to_owned);
            shared.history.record(Event::Subscribed { client: client.clone(), group });
            clients.stay(client, move |shared, client| {
                let mut inbox = Inbox::default();
                while !shared.is_stopped() {
                    link.poll(PACE, |packet, out| {
                        subscriber::take(packet, shared, client, &mut inbox, out)
                    })?;
                }
                Ok(())
            })?;
        }
        for kind in 0..KINDS.len() {
            let (client, node, mut link) = connect("pub", kind, 1)?;
            clients.stay(client, move |shared, client| {
                let identity = Identity::new(shared, purpose(seed, 200), client.to_owned());
                let identity = Identity { node, ..identity };
                Publisher::new(identity, kind as u32, &FLOWS, PACE).serve(&mut link)
            })?;
        }
        Ok(clients)
    }

    fn stay(
        &mut self,
        client: String,
        serve: impl FnOnce(&Shared, &str) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let shared = Arc::clone(&self.shared);
        self.spawn(move || {
            if let Err(error) = serve(&shared, &client) {
                shared.history.violate(format!("stays_connected ({client}): {error:#}"));
            }
        })
    }
}
