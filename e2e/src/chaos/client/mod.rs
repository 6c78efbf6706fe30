//! Chaos test clients. Each connects to any broker, and reconnects to another when its connection
//! breaks.

mod link;
mod publisher;
mod steady;
mod stream_reader;
mod subscriber;
mod takeover;
mod will_device;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Result;
use mqtt_bench::target::Login;
use test_kit::stream_checker::Role;

use super::history::{Event, History};
use super::random::Random;
pub(super) use link::{Link, Transport};
use stream_reader::Replayer;

/// Publishers; each has a flow of QoS 1 and one of QoS 2.
const PUBLISHERS: u32 = 3;
/// Durable sessions that get everything.
const SUBSCRIBERS: u32 = 2;
/// Members of the shared subscription.
const MEMBERS: u32 = 3;
/// Client ids with several connections at once.
const WANDERERS: u32 = 2;
/// The shared subscription's name.
const GROUP: &str = "crew";
/// The filter of all subscribers. The last topic level identifies the flow.
pub(super) const TOPICS: &str = "chaos/#";
/// The will topic prefix, followed by the device number.
const WILLS: &str = "wills/";
/// The delay between connection attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The state shared by a run's clients.
pub(super) struct Shared {
    pub(super) history: History,
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) login: Login,
    /// Set when publishers must stop sending new messages.
    pub(super) is_healed: AtomicBool,
    /// Set when all clients must stop.
    pub(super) stop: AtomicBool,
}

impl Shared {
    /// Sleeps, but returns early if the run stops.
    pub(super) fn pause(&self, time: Duration) {
        let until = Instant::now() + time;
        while Instant::now() < until && !self.is_stopped() && !self.is_healed() {
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    pub(super) fn is_healed(&self) -> bool {
        self.is_healed.load(Ordering::Relaxed)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Running clients; stopped when dropped.
pub(super) struct Clients {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                self.shared.history.violate("a client of the test panicked".to_owned());
            }
        }
    }
}

impl Clients {
    /// Starts the subscribers, waits for their SUBACKs, then starts the other clients.
    ///
    /// # Errors
    /// A subscription times out, or a thread can't be spawned.
    pub(super) fn start(shared: &Arc<Shared>, seed: u64) -> Result<Self> {
        let mut clients = Self { shared: Arc::clone(shared), threads: Vec::new() };
        let (subscribed, subscriptions) = std::sync::mpsc::sync_channel(16);
        for number in 0..SUBSCRIBERS + MEMBERS {
            let group = (number >= SUBSCRIBERS).then(|| GROUP.to_owned());
            let shared = Arc::clone(shared);
            let (random, subscribed) = (purpose(seed, 100 + number), subscribed.clone());
            clients.spawn(move || subscriber::run(&shared, random, number, group, &subscribed))?;
        }
        for _ in 0..SUBSCRIBERS + MEMBERS {
            subscriptions.recv_timeout(Duration::from_secs(30))?;
        }
        for number in 0..PUBLISHERS {
            let (shared, random) = (Arc::clone(shared), purpose(seed, 200 + number));
            clients.spawn(move || publisher::run(&shared, random, number))?;
        }
        for number in 0..WANDERERS {
            let (shared, random) = (Arc::clone(shared), purpose(seed, 300 + number));
            clients.spawn(move || takeover::run(&shared, random, number))?;
        }
        for (number, role) in Role::CAST.into_iter().enumerate() {
            clients.replay(seed, role, number, None)?;
        }
        let (shared, random) = (Arc::clone(shared), purpose(seed, 500));
        clients.spawn(move || will_device::run(&shared, random))?;
        Ok(clients)
    }

    /// Starts one more reader at each broker, which reads that broker's copy from the first message.
    pub(super) fn read_every_copy(&mut self, seed: u64) -> Result<()> {
        (0..self.shared.addresses.len()).try_for_each(|node| {
            self.replay(seed, Role::Resuming, Role::CAST.len() + node, Some(node))
        })
    }

    fn replay(&mut self, seed: u64, role: Role, number: usize, only: Option<usize>) -> Result<()> {
        let (shared, random) = (Arc::clone(&self.shared), purpose(seed, 400 + number as u32));
        shared.history.record(Event::Reads { reader: role.name(number) });
        self.spawn(move || Replayer::new(&shared, random, role, number).run(only))
    }

    /// Runs a client on its own thread, which must end when the run stops.
    pub(super) fn spawn(&mut self, run: impl FnOnce() + Send + 'static) -> Result<()> {
        let thread = std::thread::Builder::new().name("client".to_owned()).spawn(run)?;
        self.threads.push(thread);
        Ok(())
    }
}

fn purpose(seed: u64, purpose: u32) -> Random {
    Random::new(seed, purpose.into())
}

/// A client's identity and its last broker.
struct Identity<'a> {
    shared: &'a Shared,
    random: Random,
    client: String,
    connections: u64,
    /// The broker that last accepted the client.
    node: usize,
}

impl<'a> Identity<'a> {
    fn new(shared: &'a Shared, random: Random, client: String) -> Self {
        Self { shared, random, client, connections: 0, node: 0 }
    }

    /// Tries brokers until one accepts the client; `None` if the run stops.
    fn connect(&mut self) -> Option<(Link, u64)> {
        let mut node = self.random.below(self.shared.addresses.len());
        while !self.shared.is_stopped() {
            if let Some(connected) = self.try_connect(node) {
                return Some(connected);
            }
            std::thread::sleep(RETRY_PAUSE);
            node = (node + 1) % self.shared.addresses.len();
        }
        None
    }

    fn try_connect(&mut self, node: usize) -> Option<(Link, u64)> {
        let address = self.shared.addresses[node];
        let link = Link::open(address, &self.client, &self.shared.login).ok()?;
        self.connections += 1;
        self.node = node;
        self.shared.history.record(Event::Connected {
            client: self.client.clone(),
            connection: self.connections,
            node,
            is_session_present: link.is_session_present,
        });
        Some((link, self.connections))
    }
}
