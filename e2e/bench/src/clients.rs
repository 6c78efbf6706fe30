//! `mqtt-bench clients`: page latency of the client list, and its effect on publishers.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use broker_admin_api::{ClientList, ClientOrder, ClientQuery};
use clap::value_parser;
use mqtt_client::{Message, Options, PacketId, QoS, request};

use crate::brokers::{Admin, Brokers, until};
use crate::load::receive_puback;
use crate::output::print_head;
use crate::process::{binaries, runtime};
use crate::reconnect::{self, Fleet, Settings};
use crate::target::{Target, Version};

/// How long a request or an acknowledgement may take.
const WITHIN: Duration = Duration::from_secs(30);
/// Sessions created concurrently.
const AT_ONCE: usize = 500;
/// A publisher's pause between two messages.
const PAUSE: Duration = Duration::from_millis(1);
/// Duration of the baseline measurement, without list requests.
const UNDISTURBED: Duration = Duration::from_secs(3);

/// Measures the client list's page latency for each sort order and for searches, and the worst
/// publish latency meanwhile.
///
/// Starts brokers on loopback, with offline durable sessions that have one subscription each. Half
/// of them have a queued message. Two publishers send QoS 1 messages one at a time: one to a topic
/// without subscribers, the other to those sessions.
#[derive(Clone, Debug, clap::Args)]
pub struct ClientsArgs {
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Number of sessions.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1_000..=1_000_000))]
    sessions: u32,
    /// Number of brokers. Each holds all sessions in memory.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=5))]
    brokers: u8,
    /// Timed requests per row.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Fail if a page takes more than this many milliseconds.
    #[arg(long, value_name = "MILLISECONDS")]
    page_max: Option<u64>,
    /// Fail if a publisher waits more than this many milliseconds during a listing.
    #[arg(long, value_name = "MILLISECONDS")]
    wait_max: Option<u64>,
}

/// `mqtt-bench clients`.
///
/// # Errors
/// The brokers don't start, a page is wrong, or `--page-max` or `--wait-max` is missed.
pub fn main(args: &ClientsArgs) -> Result<()> {
    let program = binaries(args.binaries.as_deref())?.join("mqtt-broker");
    let brokers = Brokers::on_loopback(&program, args.brokers.into(), 0)?;
    let (devices, target) = (args.sessions as usize, brokers.target(0, false, Version::V5)?);
    // A broker is ready a moment before its listener is open.
    until("the listener is open", || Ok(std::net::TcpStream::connect(target.address)?))?;
    let (targets, pids) = (vec![target.clone()], brokers.pids());
    let fleet = Fleet::new(Settings { targets, pids, devices, at_once: AT_ONCE })?;
    fleet.leave_messages()?;
    Harness { admin: &brokers.nodes[0].admin, target, devices }.measure(args)
}

struct Harness<'a> {
    admin: &'a Admin,
    target: Target,
    devices: usize,
}

impl Harness<'_> {
    fn measure(&self, args: &ClientsArgs) -> Result<()> {
        let absent = ClientQuery { connected: Some(false), ..ClientQuery::default() };
        until("all devices are offline", || {
            let list = self.page(&absent)?;
            let found = list.clients.len() + list.more as usize;
            ensure!(found == self.devices, "{found} sessions are listed");
            Ok(())
        })?;
        let title = format!("Pages of 100 of {} sessions; brokers: {}", self.devices, args.brokers);
        let waits = ["longest wait for PUBACK", "with a Raft commit"];
        print_head(&title, &["request", "median", "slowest", waits[0], waits[1]]);
        let ((), [plain, committed]) = self.while_publishing(|| {
            std::thread::sleep(UNDISTURBED);
            Ok(())
        })?;
        println!("| none | | | {plain:.1?} | {committed:.1?} |");
        let (mut slowest, mut longest) = (Duration::ZERO, Duration::ZERO);
        for (name, query) in self.queries()? {
            let timed = |_| {
                let started = Instant::now();
                self.page(&query).map(|_| started.elapsed())
            };
            let (mut times, [plain, committed]) =
                self.while_publishing(|| (0..args.rounds).map(timed).collect::<Result<Vec<_>>>())?;
            times.sort_unstable();
            let (median, last) = (times[times.len() / 2], times[times.len() - 1]);
            println!("| {name} | {median:.1?} | {last:.1?} | {plain:.1?} | {committed:.1?} |");
            (slowest, longest) = (slowest.max(last), longest.max(plain).max(committed));
        }
        println!("\nThe slowest page took {slowest:.1?}. The longest wait was {longest:.1?}.");
        let is_within =
            |time, max: Option<u64>| max.is_none_or(|max| time <= Duration::from_millis(max));
        ensure!(is_within(slowest, args.page_max), "page latency exceeds --page-max");
        ensure!(is_within(longest, args.wait_max), "PUBACK latency exceeds --wait-max");
        Ok(())
    }

    fn queries(&self) -> Result<[(&'static str, ClientQuery); 7]> {
        let by = |order| ClientQuery { order, ..ClientQuery::default() };
        let search = |text| ClientQuery { search: Some(text), ..ClientQuery::default() };
        let after = self.page(&by(ClientOrder::Id))?.clients.pop();
        Ok([
            ("by client ID", by(ClientOrder::Id)),
            ("the next page", ClientQuery { after, ..ClientQuery::default() }),
            ("by queue", by(ClientOrder::Queue)),
            ("by drops", by(ClientOrder::Drops)),
            ("by delay", by(ClientOrder::Delay)),
            ("search, one match", search(format!("g-{}", self.devices - 1))),
            ("search, all match", search("returning".to_owned())),
        ])
    }

    /// The time includes the TLS handshake of the request.
    fn page(&self, query: &ClientQuery) -> Result<ClientList> {
        let answer = self.admin.clients(query, WITHIN)?;
        ensure!(!answer.clients.is_empty(), "no client was found");
        Ok(answer)
    }

    /// The result of `work`, and the longest wait of each publisher meanwhile.
    fn while_publishing<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, [Duration; 2])> {
        let is_over = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            let publishers = [false, true].map(|is_kept| {
                scope.spawn(move || runtime()?.block_on(self.publish(is_kept, is_over)))
            });
            let result = work();
            is_over.store(true, Ordering::Relaxed);
            let [plain, committed] =
                publishers.map(|one| one.join().map_err(|_| anyhow!("a publisher panicked"))?);
            Ok((result?, [plain?, committed?]))
        })
    }

    /// Returns the longest wait for a PUBACK.
    async fn publish(&self, is_kept: bool, is_over: &AtomicBool) -> Result<Duration> {
        let name = format!("publisher-{}", u8::from(is_kept));
        let (mut connection, _) = self.target.connect(self.devices, Options::new(&name)).await?;
        let mut longest = Duration::ZERO;
        for device in (0..self.devices).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let topic = if is_kept { reconnect::topic(device) } else { "bench/nobody".to_owned() };
            let message = Message::new(&topic, b"x", QoS::AtLeastOnce);
            request::publish(connection.version(), PacketId::MIN, message, connection.output())?;
            let started = Instant::now();
            let answer = tokio::time::timeout(WITHIN, receive_puback(&mut connection)).await;
            answer.context("no PUBACK received")??;
            longest = longest.max(started.elapsed());
            tokio::time::sleep(PAUSE).await;
        }
        Ok(longest)
    }
}
