//! Clients with the careless habits of real applications. The broker may refuse or disconnect them.
//!
//! Each rushes towards a limit and then continues slowly. What it may ask the broker to keep is
//! bounded, by its own numbers or by that limit, so that the broker's usage can level off.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::ValueEnum;
use mqtt_bench::target::Login;
use mqtt_client::ProtocolVersion::{self, V5, V311};
use mqtt_client::QoS::AtLeastOnce;
use mqtt_client::{Ack, Message, Options, Packet, PacketId, Session, request};
use mqtt_protocol::codec::packet::{Will, WillProperties};

use super::manifests::STREAM;
use crate::chaos::client::{Link, Shared, Transport};
use crate::chaos::random::Random;

/// The largest payload, just below the default maximum packet size.
pub(super) const LARGE: usize = 1_000_000;
pub(super) static PAYLOAD: [u8; LARGE] = [0; LARGE];
const WEEK: Session = Session::Resumed { seconds: 7 * 86_400 };
/// Sessions that exist before their first message.
const SLEEPERS: usize = 140;
/// A queue holds 64 MiB, so it takes over ten with different messages to fill the total limit.
const QUEUES: usize = 14;

/// A kind of neighbour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Habit {
    /// A dashboard leaves a persistent session behind under each random client ID.
    RandomIds,
    /// Firmware images are published for sleeping devices.
    Broadcasts,
    /// Consumers stay connected, but read nothing.
    Stalled,
    /// A consumer acknowledges every message except the first.
    ForgottenPuback,
    /// A client subscribes to a new reply topic for each request, and never unsubscribes.
    ReplyTopics,
    /// Each pod joins a consumer group that is named after itself.
    PodGroups,
    /// Images are retained on thousands of topics.
    Retained,
    /// Messages are delayed by minutes.
    Delayed,
    /// Devices with a will crash in a loop, half of them without a client ID.
    Reconnects,
}

impl Habit {
    /// Its name in `--only`, which is also its MqttUser.
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// The reasons for which `why` may blame its clients, besides a message without subscribers.
    pub(super) const fn troubles(self) -> &'static [&'static str] {
        match self {
            Self::RandomIds | Self::Broadcasts | Self::ForgottenPuback => {
                &["queue_full", "limit_reached"]
            }
            Self::Stalled => &["queue_full"],
            Self::ReplyTopics | Self::PodGroups => &["subscription_limit"],
            Self::Retained | Self::Delayed => &["limit_reached"],
            Self::Reconnects => &["taken_over"],
        }
    }

    /// The rounds of its rush, and the mean pause in milliseconds during and after the rush.
    const fn pace(self) -> (usize, u64, u64) {
        match self {
            Self::RandomIds => (60, 100, 500),
            Self::Broadcasts | Self::Stalled => (800, 5, 1_000),
            Self::Retained => (550, 200, 1_000),
            Self::Delayed => (80, 5, 500),
            Self::PodGroups => (10, 50, 1_000),
            Self::ForgottenPuback | Self::ReplyTopics | Self::Reconnects => (0, 0, 250),
        }
    }
}

/// One application with a habit.
pub(super) struct Neighbour {
    habit: Habit,
    shared: Arc<Shared>,
    transport: Transport,
    login: Login,
    random: Random,
    /// The broker of its lasting connections.
    home: usize,
    /// The number of completed rounds.
    round: usize,
    publisher: Option<Link>,
    consumers: Vec<Link>,
    refusals: usize,
    /// Whether its last round ran into a limit.
    pub(super) is_troubled: Arc<AtomicBool>,
}

impl Neighbour {
    pub(super) fn new(
        habit: Habit,
        shared: Arc<Shared>,
        transport: Transport,
        login: Login,
        seed: u64,
    ) -> Self {
        let mut random = Random::new(seed, 600 + habit as u64);
        // In-memory queues share a limit per broker, and the well-behaved one is on the first.
        let home = if habit == Habit::Stalled { 0 } else { random.below(shared.addresses.len()) };
        Self {
            habit,
            shared,
            transport,
            login,
            random,
            home,
            round: 0,
            publisher: None,
            consumers: Vec::new(),
            refusals: 0,
            is_troubled: Arc::default(),
        }
    }

    /// Leaves behind the sessions or groups that the habit has accumulated before the run.
    pub(super) fn accumulate(&self) -> Result<()> {
        let visits = match self.habit {
            Habit::RandomIds | Habit::Broadcasts => SLEEPERS,
            Habit::PodGroups => 60,
            _ => return Ok(()),
        };
        let visit = |first| (first..visits).step_by(QUEUES).try_for_each(|n| self.visit(n));
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..QUEUES).map(|n| scope.spawn(move || visit(n))).collect();
            threads.into_iter().try_for_each(|it| it.join().map_err(|_| anyhow!("a panic"))?)
        })
    }

    /// Indulges the habit until publishing stops, and prints a summary.
    pub(super) fn run(mut self) {
        let (rush, quick, slow) = self.habit.pace();
        let (mut errors, mut last) = (0, String::new());
        while !self.shared.is_healed() && !self.shared.is_stopped() {
            let mut pause = if self.round < rush { quick } else { slow };
            let refusals = self.refusals;
            match self.act() {
                Ok(()) => self.round += 1,
                Err(error) => {
                    (errors, last, pause) = (errors + 1, format!(" (last: {error:#})"), slow);
                    self.publisher = None;
                    self.consumers.clear();
                }
            }
            // Nothing tells a stalled consumer of its drops, but the rush overflows its queue.
            let has_overflowed = self.habit == Habit::Stalled && self.round >= rush;
            self.is_troubled.store(self.refusals > refusals || has_overflowed, Ordering::Relaxed);
            std::thread::sleep(self.random.millis(0..2 * pause));
        }
        let (name, rounds, refusals) = (self.habit.name(), self.round, self.refusals);
        println!("{name}: {rounds} rounds, {refusals} refusals, {errors} errors{last}");
        if rounds == 0 {
            self.shared.history.violate(format!("exercised ({name}): it completed no round"));
        }
    }

    fn act(&mut self) -> Result<()> {
        let (round, id) = (self.round, self.random.below(1 << 32));
        match self.habit {
            Habit::RandomIds => {
                let client = format!("mqttjs_{id:08x}");
                let options = Options::new(&client).session(Session::Kept { seconds: 60 });
                self.open(V5, id, options)?.subscribe(&["line/#"], AtLeastOnce)?;
                self.flood("line/camera", 100_000, false)
            }
            Habit::Broadcasts => self.flood(&self.audience("image", 5), LARGE, false),
            Habit::Stalled => self.stall(),
            Habit::ForgottenPuback => self.forget(),
            Habit::ReplyTopics => self.request(id),
            Habit::PodGroups => {
                self.flood(&format!("{STREAM}/new"), 100, false)?;
                self.refusals += usize::from(self.visit(id).is_err());
                Ok(())
            }
            Habit::Retained => self.flood(&format!("cameras/{}", round % 2_000), LARGE, true),
            Habit::Delayed => self.flood(&format!("$delayed/{}/t", 120 + id % 120), LARGE, false),
            Habit::Reconnects => {
                let client = if self.random.once_in(2) { "" } else { "flapping" };
                let (qos, properties) = (AtLeastOnce, WillProperties::default());
                let will =
                    Will { topic: "status", payload: b"gone", qos, retain: true, properties };
                self.open(V311, id, Options::new(client).will(will))?.subscribe(&["commands"], qos)
            }
        }
    }

    fn open(&self, version: ProtocolVersion, node: usize, options: Options<'_>) -> Result<Link> {
        let address = self.shared.addresses[node % self.shared.addresses.len()];
        let transport = Transport { version, ..self.transport.clone() };
        Link::open_over(transport, address, options, &self.login)
    }

    fn publisher(&mut self) -> Result<&mut Link> {
        if self.publisher.is_none() {
            self.publisher = Some(self.open(V5, self.home, Options::new(&self.habit.name()))?);
        }
        self.publisher.as_mut().context("no publisher")
    }

    /// Publishes a message. If it is refused, ever smaller ones take what is left of the limit.
    fn flood(&mut self, topic: &str, bytes: usize, retain: bool) -> Result<()> {
        for part in (0..).take_while(|part| bytes >> part >= 16) {
            let topic = if retain { format!("{topic}/{part}") } else { topic.to_owned() };
            let message = Message::new(&topic, &PAYLOAD[..bytes >> part], AtLeastOnce);
            let is_refused = self.publisher()?.publish(Message { retain, ..message })?.is_error();
            self.refusals += usize::from(is_refused);
            if part == 0 && !is_refused {
                break;
            }
        }
        Ok(())
    }

    /// The topic of all queues in the first rounds, and then that of each queue in turn.
    fn audience(&self, prefix: &str, rounds_for_all: usize) -> String {
        match self.round.checked_sub(rounds_for_all) {
            None => format!("{prefix}/all"),
            Some(round) => format!("{prefix}/{}", round % QUEUES),
        }
    }

    /// Subscribes as client `n` and leaves, so that its session or its group stays behind.
    fn visit(&self, n: usize) -> Result<()> {
        let client = format!("{}-{n:08x}", self.habit.name());
        let (session, filters) = match self.habit {
            Habit::RandomIds => (WEEK, vec!["line/#".to_owned()]),
            Habit::Broadcasts => (WEEK, vec!["image/all".into(), format!("image/{}", n % QUEUES)]),
            _ => (Session::Clean, vec![format!("$share/{client}/$stream/{STREAM}/{STREAM}/#")]),
        };
        self.open(V311, n, Options::new(&client).session(session))?.subscribe(&filters, AtLeastOnce)
    }

    fn stall(&mut self) -> Result<()> {
        for n in self.consumers.len()..QUEUES {
            let client = format!("stalled-{n}");
            let mut link = self.open([V311, V5][n % 2], self.home, Options::new(&client))?;
            link.subscribe(&["video/all", &format!("video/{n}")], AtLeastOnce)?;
            self.consumers.push(link);
        }
        self.consumers[self.round % QUEUES].ping()?;
        // PUBACK does not report what an in-memory session drops, so small messages always follow.
        let topic = self.audience("video", 10);
        self.flood(&topic, LARGE, false)?;
        self.flood(&topic, LARGE >> (1 + self.round % 15), false)
    }

    /// Its only consumer, which starts a new persistent session.
    fn consumer(&mut self, filter: &str) -> Result<&mut Link> {
        if self.consumers.is_empty() {
            let client = format!("{}-consumer", self.habit.name());
            let options = Options::new(&client).session(Session::Kept { seconds: 3_600 });
            let mut link = self.open(V5, self.home, options)?;
            link.subscribe(&[filter], AtLeastOnce)?;
            self.consumers.push(link);
        }
        Ok(&mut self.consumers[0])
    }

    fn forget(&mut self) -> Result<()> {
        const BATCH: u16 = 40;
        let mut is_first = self.consumers.is_empty();
        self.consumer("orders")?;
        let publisher = self.publisher()?;
        for id in (1..=BATCH).filter_map(PacketId::new) {
            let message = Message::new("orders", &PAYLOAD[..100], AtLeastOnce);
            request::publish(V5, id, message, publisher.output())?;
        }
        let codes = (0..BATCH).map(|_| publisher.answer(|it| Ok(it.ack()?.reason.is_error())));
        self.refusals += codes.map(|it| it.map(usize::from)).sum::<Result<usize>>()?;
        let mut has_read = true;
        while std::mem::take(&mut has_read) {
            self.consumers[0].poll(Duration::from_millis(20), |packet, out| {
                let Packet::Publish(it) = packet else { return Ok(()) };
                has_read = true;
                let ack = Ack::for_publish(it.qos, it.packet_id).context("QoS 0")?;
                if !std::mem::take(&mut is_first) {
                    ack.encode(out);
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn request(&mut self, id: usize) -> Result<()> {
        // The application restarts after 25,000 requests.
        if self.round.is_multiple_of(500) {
            self.consumers.clear();
        }
        let filters: Vec<_> = (0..50).map(|n| format!("replies/{id:08x}-{n}")).collect();
        let link = self.consumer("replies/all")?;
        request::subscribe(V5, PacketId::MIN, &filters, AtLeastOnce, link.output())?;
        let refused = link.answer(|it| Ok(it.suback()?.iter().filter(|it| it.is_error()).count()));
        self.refusals += refused?;
        Ok(())
    }
}
