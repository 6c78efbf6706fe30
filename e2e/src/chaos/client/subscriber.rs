//! A durable subscriber that switches brokers while still connected, or goes offline for a while.

use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mqtt_bench::payload_header::Stamp;
use mqtt_client::{Ack, Error, Inbox, Packet, QoS};

use super::link::Link;
use super::{Identity, Shared, TOPICS, WILLS};
use crate::chaos::history::Event;
use crate::chaos::random::Random;

/// The read timeout between timer checks.
const TURN: Duration = Duration::from_millis(20);
/// The subscriber that also gets the wills.
const REGISTRAR: &str = "subscriber-0";

struct Subscriber<'a> {
    identity: Identity<'a>,
    group: Option<String>,
    is_subscribed: bool,
    /// QoS 2 messages that the broker has not released: the client's part of the session.
    inbox: Inbox,
}

/// Runs a subscriber until the run stops, and signals once it has subscribed.
pub(super) fn run(
    shared: &Shared,
    random: Random,
    number: u32,
    group: Option<String>,
    subscribed: &SyncSender<()>,
) {
    let identity = Identity::new(shared, random, format!("subscriber-{number}"));
    let inbox = Inbox::default();
    let mut subscriber = Subscriber { identity, group, is_subscribed: false, inbox };
    let mut next = None;
    while let Some(mut link) = next.take().or_else(|| Some(subscriber.identity.connect()?.0)) {
        if !link.is_session_present {
            subscriber.inbox.clear();
        }
        let served = subscriber.serve(&mut link, subscribed);
        let may_move = served.is_ok() && !shared.is_stopped();
        if may_move && subscriber.identity.random.once_in(3) {
            drop(link);
            shared.pause(subscriber.identity.random.millis(500..5_000));
        } else if may_move {
            // The old connection stays open, unread, until the new one is established.
            next = subscriber.identity.connect().map(|(link, _)| link);
        }
    }
}

impl Subscriber<'_> {
    /// Returns `Ok` when it is time to switch brokers or stop.
    fn serve(&mut self, link: &mut Link, subscribed: &SyncSender<()>) -> Result<()> {
        if !self.is_subscribed {
            self.subscribe(link)?;
            let _ = subscribed.send(());
        }
        let until = Instant::now() + self.identity.random.millis(2_000..12_000);
        let shared = self.identity.shared;
        while !shared.is_stopped() && (shared.is_healed() || Instant::now() < until) {
            let (client, inbox) = (&self.identity.client, &mut self.inbox);
            link.poll(TURN, |packet, out| take(packet, shared, client, inbox, out))?;
        }
        Ok(())
    }

    fn subscribe(&mut self, link: &mut Link) -> Result<()> {
        let filters = match &self.group {
            Some(group) => vec![format!("$share/{group}/{TOPICS}")],
            None if self.identity.client == REGISTRAR => vec![TOPICS.into(), format!("{WILLS}#")],
            None => vec![TOPICS.into()],
        };
        link.subscribe(&filters, QoS::ExactlyOnce)?;
        self.is_subscribed = true;
        let (client, group) = (self.identity.client.clone(), self.group.clone());
        self.identity.shared.history.record(Event::Subscribed { client, group });
        Ok(())
    }
}

/// Records and acknowledges a delivery.
pub(super) fn take(
    packet: &Packet<'_>,
    shared: &Shared,
    client: &str,
    inbox: &mut Inbox,
    out: &mut Vec<u8>,
) -> Result<()> {
    let ack = match packet {
        Packet::PubRel(release) => inbox.release(release.packet_id),
        Packet::Publish(will) if will.topic.starts_with(WILLS) => {
            if inbox.receive(will.qos, will.packet_id) {
                let device = will.topic[WILLS.len()..].parse()?;
                shared.history.record(Event::WillArrived { device });
            }
            Ack::for_publish(will.qos, will.packet_id).context("QoS 0")?
        }
        Packet::Publish(publish) => {
            let stamp = Stamp::read(publish.payload).context("a message of another test")?;
            let ack = Ack::for_publish(publish.qos, publish.packet_id).context("QoS 0")?;
            if inbox.receive(publish.qos, publish.packet_id) {
                let (client, flow, number) = (client.to_owned(), stamp.publisher, stamp.sequence);
                // A damaged mark names a version that was never written.
                let marks = publish.properties.user_properties.iter();
                let marks =
                    marks.map(|(hook, it)| (hook.to_owned(), it.parse().unwrap_or(u64::MAX)));
                let marks = marks.collect();
                shared.history.record(Event::Received { client, flow, number, marks });
            }
            ack
        }
        _ => return Err(Error::unexpected(packet).into()),
    };
    ack.encode(out);
    Ok(())
}
