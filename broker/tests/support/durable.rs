//! Clients with durable sessions that exchange numbered messages over connections that may fail at
//! any time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{
    Ack, BlockingConnection, Frame, InFlightMessages, Inbox, Message, Outcome, Packet, PacketId,
    QoS, ReasonCode, request,
};
use test_kit::within;

use super::client::{connect, connect_tcp, subscribe_to};
use super::eventually;

/// Maximum number of messages in flight per publisher.
const WINDOW: usize = 20;

/// Idle time after which a client checks its stop flag.
const READ_TIMEOUT: Duration = Duration::from_millis(50);

/// Far longer than a killed broker takes to come back, or the others to elect a leader.
const LETS_IN_WITHIN: Duration = Duration::from_secs(120);

/// Wait before a broker that can't be reached is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Broker addresses, which a client tries in turn.
pub(crate) type Places = Arc<Mutex<Vec<SocketAddr>>>;

type Link = BlockingConnection<TcpStream>;

/// A test client's settings and stop flag.
#[derive(Clone)]
pub(crate) struct Role {
    pub(crate) client_id: &'static str,
    pub(crate) username: Option<&'static str>,
    pub(crate) places: Places,
    pub(crate) stop: Arc<AtomicBool>,
}

impl Role {
    /// A client that tries these addresses in turn until `stop` is set.
    pub(crate) fn new(
        client_id: &'static str,
        username: Option<&'static str>,
        places: Vec<SocketAddr>,
        stop: &Arc<AtomicBool>,
    ) -> Self {
        Self { client_id, username, places: Arc::new(Mutex::new(places)), stop: Arc::clone(stop) }
    }

    /// Connects to any broker that accepts it. Returns `None` if stopped and `may_stop` is set.
    fn open(&self, may_stop: bool) -> Option<(Link, bool)> {
        let mut attempt = 0;
        let opened = within(LETS_IN_WITHIN).every(RETRY_PAUSE).until("a broker lets it in", || {
            if may_stop && self.is_stopped() {
                return Ok(None);
            }
            let places = self.places.lock().unwrap().clone();
            let place = places.get(attempt % places.len().max(1)).context("no broker runs")?;
            attempt += 1;
            self.open_at(*place).map(Some)
        });
        opened.expect(self.client_id)
    }

    /// Connects, and returns the Session Present flag.
    fn open_at(&self, address: SocketAddr) -> Result<(Link, bool)> {
        let mut link = Link::new(connect_tcp(address)?, V5);
        let password: &[u8] = if self.username.is_some() { b"secret" } else { b"" };
        link.output().extend(connect(self.client_id, self.username, password, false));
        let accepted = link.receive()?.connack()?;
        Ok((link, accepted.session_present))
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Sends numbered messages of one QoS, each until it is acknowledged.
pub(crate) struct Publisher {
    /// All messages up to this number are acknowledged.
    pub(crate) acknowledged: Arc<AtomicU64>,
    thread: JoinHandle<u64>,
}

struct Sending {
    topic: &'static str,
    qos: QoS,
    next: u64,
    on_the_way: InFlightMessages<u64>,
    acknowledged: Arc<AtomicU64>,
    last: Arc<AtomicU64>,
}

impl Publisher {
    /// Publishes until stopped.
    pub(crate) fn start(role: Role, topic: &'static str, qos: u8) -> Self {
        Self::start_with(role, topic, qos, Arc::new(AtomicU64::new(u64::MAX)))
    }

    /// Like [`Self::start`], but never publishes beyond the current value of `last`.
    pub(crate) fn start_with(
        role: Role,
        topic: &'static str,
        qos: u8,
        last: Arc<AtomicU64>,
    ) -> Self {
        let acknowledged = Arc::<AtomicU64>::default();
        let mut sending = Sending {
            topic,
            qos: QoS::from_u8(qos).unwrap(),
            next: 1,
            on_the_way: InFlightMessages::default(),
            acknowledged: Arc::clone(&acknowledged),
            last,
        };
        let thread = std::thread::spawn(move || {
            while let Some((mut link, _)) = role.open(sending.on_the_way.is_empty()) {
                // After any connection error, reconnect and continue.
                if sending.serve(&mut link, &role).is_ok() {
                    break;
                }
            }
            sending.next - 1
        });
        Self { acknowledged, thread }
    }

    /// Waits for all acknowledgements, and returns the last number.
    pub(crate) fn finish(self) -> u64 {
        self.thread.join().unwrap()
    }
}

impl Sending {
    /// `Ok` when the work is done.
    fn serve(&mut self, link: &mut Link, role: &Role) -> Result<()> {
        link.stream().set_read_timeout(Some(READ_TIMEOUT))?;
        for sent in self.on_the_way.iter() {
            match sent.release() {
                Some(release) => release.encode(link.output()),
                None => self.publish(sent.message, sent.packet_id, true, link)?,
            }
        }
        loop {
            while self.on_the_way.len() < WINDOW
                && !role.is_stopped()
                && self.next <= self.last.load(Ordering::Relaxed)
            {
                let packet_id = self.on_the_way.push(self.qos, self.next)?;
                self.publish(self.next, packet_id, false, link)?;
                self.next += 1;
            }
            if self.on_the_way.is_empty() && role.is_stopped() {
                return Ok(());
            }
            link.handle_frames(|frame, out| self.take(frame, out))?;
        }
    }

    fn take(&mut self, frame: Frame<'_>, out: &mut Vec<u8>) -> Result<()> {
        // This fails on DISCONNECT, which a broker sends when it loses quorum.
        let ack = frame.ack()?;
        // A PUBCOMP with this reason answers a repeated PUBREL.
        let is_repeated = ack.reason == ReasonCode::PacketIdentifierNotFound;
        // A refused message stays in the outbox for the next connection.
        ensure!(is_repeated || !ack.reason.is_error(), "refused: {ack:?}");
        ensure!(self.on_the_way.acknowledge(ack) != Outcome::Mismatched, "unexpected {ack:?}");
        if let Some(reply) = ack.reply() {
            reply.encode(out);
        }
        let waiting = self.on_the_way.iter().find(|sent| sent.release().is_none());
        let first = waiting.map_or(self.next, |sent| sent.message);
        self.acknowledged.store(first - 1, Ordering::Relaxed);
        Ok(())
    }

    fn publish(&self, number: u64, packet_id: PacketId, dup: bool, link: &mut Link) -> Result<()> {
        let payload = number.to_be_bytes();
        let message = Message { dup, ..Message::new(self.topic, &payload, self.qos) };
        Ok(request::publish(V5, packet_id, message, link.output())?)
    }
}

/// All messages in arrival order, by topic.
pub(crate) type Received = Arc<Mutex<BTreeMap<String, Vec<u64>>>>;

/// Receives numbered messages and acknowledges them.
pub(crate) struct Subscriber {
    pub(crate) received: Received,
    /// How often the session was resumed.
    pub(crate) resumed: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

impl Subscriber {
    /// Connects, subscribes with QoS 2, and receives until stopped.
    pub(crate) fn start(role: Role, filter: &str) -> Self {
        let (received, resumed) = (Received::default(), Arc::<AtomicU64>::default());
        let (mut link, _) = role.open(false).unwrap();
        link.output().extend(subscribe_to(filter, 2));
        assert_eq!(link.receive().unwrap().bytes(), [0x90, 4, 0, 1, 0, 2], "SUBACK with QoS 2");
        let mut receiving = Receiving { received: Arc::clone(&received), inbox: Inbox::default() };
        let count = Arc::clone(&resumed);
        let thread = std::thread::spawn(move || {
            let mut link = Some(link);
            while let Some(mut open) = link.take() {
                if receiving.serve(&mut open, &role).is_ok() {
                    return;
                }
                link = role.open(true).map(|(open, is_present)| {
                    assert!(is_present, "the session is lost");
                    count.fetch_add(1, Ordering::Relaxed);
                    open
                });
            }
        });
        Self { received, resumed, thread }
    }

    pub(crate) fn finish(self) -> BTreeMap<String, Vec<u64>> {
        self.thread.join().unwrap();
        std::mem::take(&mut *self.received.lock().unwrap())
    }
}

struct Receiving {
    received: Received,
    /// QoS 2 messages that the broker has not released: part of the client's own session.
    inbox: Inbox,
}

impl Receiving {
    fn serve(&mut self, link: &mut Link, role: &Role) -> Result<()> {
        link.stream().set_read_timeout(Some(READ_TIMEOUT))?;
        while !role.is_stopped() {
            link.handle_frames(|frame, out| self.take(frame, out))?;
        }
        Ok(())
    }

    fn take(&mut self, frame: Frame<'_>, out: &mut Vec<u8>) -> Result<()> {
        let ack = match frame.packet()? {
            Packet::Publish(publish) => {
                if self.inbox.receive(publish.qos, publish.packet_id) {
                    let number = u64::from_be_bytes(*publish.payload.last_chunk().unwrap());
                    let mut received = self.received.lock().unwrap();
                    received.entry(publish.topic.to_owned()).or_default().push(number);
                }
                Ack::for_publish(publish.qos, publish.packet_id).expect("QoS 1 or 2")
            }
            Packet::PubRel(release) => self.inbox.release(release.packet_id),
            other => bail!("unexpected {other:?}"),
        };
        ack.encode(out);
        Ok(())
    }
}

/// Waits until the subscriber has the last message of a topic, as long as messages come at all.
pub(crate) fn until_received(received: &Received, topic: &str, last: u64) {
    let look = || {
        let received = received.lock().unwrap();
        let has_last = received.get(topic).is_some_and(|numbers| numbers.contains(&last));
        (has_last, received.values().map(Vec::len).sum::<usize>())
    };
    let (mut has_last, mut count) = look();
    while !has_last {
        let what = format!("more than {count} messages are received, {last} of {topic} not yet");
        (has_last, count) = eventually(&what, || Some(look()).filter(|now| now.0 || now.1 > count));
    }
}

/// Waits until each publisher has newly published messages acknowledged.
pub(crate) fn until_flows(counts: &[&AtomicU64]) {
    let acknowledged = || counts.iter().map(|count| count.load(Ordering::Relaxed));
    let before: Vec<u64> = acknowledged().collect();
    eventually("messages are acknowledged", || {
        let mut all = acknowledged().zip(&before);
        all.all(|(now, before)| now > before + 100)
    });
}

/// Waits for the last messages of `load/1` and `load/2`, and stops the subscriber. None is lost, and
/// none of `load/2`, which has QoS 2, has come twice. Returns how often the session was resumed.
pub(crate) fn check_load(subscriber: Subscriber, stop: &AtomicBool, last: [u64; 2]) -> u64 {
    until_received(&subscriber.received, "load/1", last[0]);
    until_received(&subscriber.received, "load/2", last[1]);
    let resumed = subscriber.resumed.load(Ordering::Relaxed);
    stop.store(true, Ordering::Relaxed);
    let received = subscriber.finish();
    check_complete(&received["load/1"], last[0]);
    check_complete(&received["load/2"], last[1]);
    assert_eq!(received["load/2"].len() as u64, last[1], "QoS 2: once each");
    resumed
}

/// Checks that every number up to `last` arrived in order, ignoring later duplicates.
pub(crate) fn check_complete(numbers: &[u64], last: u64) {
    let mut seen = BTreeSet::new();
    let first_times: Vec<u64> = numbers.iter().copied().filter(|n| seen.insert(*n)).collect();
    let missing: Vec<u64> = (1..=last).filter(|number| !seen.contains(number)).collect();
    assert!(missing.is_empty(), "acknowledged and lost: {missing:?}");
    assert!(first_times.is_sorted(), "out of order: {first_times:?}");
}
