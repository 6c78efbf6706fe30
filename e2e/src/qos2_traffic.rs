//! Background QoS 2 traffic that must be delivered exactly once while brokers are disrupted.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use crate::exactly_once::{Link, Receiver, SESSION_LOST, Sender};
use crate::subprocess::eventually;
use crate::tunnel::{Credentials, Tunnel};

/// The Session Expiry Interval.
const SESSION_SECONDS: u32 = 600;

/// Between two messages.
const BETWEEN: Duration = Duration::from_millis(20);

/// Distinguishes a scenario's sessions from those left by earlier scenarios.
static RUNS: AtomicU64 = AtomicU64::new(0);

/// A broker address and the client's credentials.
pub struct Endpoint {
    /// The broker.
    pub address: SocketAddr,
    /// The name in its certificate.
    pub server_name: String,
    /// The trusted CAs and the client certificate.
    pub credentials: Credentials,
    /// The optional username and password.
    pub login: Option<(String, String)>,
}

/// Returns the endpoint for a numbered connection attempt.
pub trait Endpoints: Fn(usize) -> Result<Endpoint> + Send + 'static {}

impl<F: Fn(usize) -> Result<Endpoint> + Send + 'static> Endpoints for F {}

/// The message numbers seen by the publisher and the subscriber.
#[derive(Default)]
struct Seen {
    completed: AtomicU64,
    newest: AtomicU64,
    sessions_lost: AtomicU64,
}

/// A publisher and a subscriber.
pub struct Exchange {
    seen: Arc<Seen>,
    receiver: Arc<Mutex<Receiver>>,
    publisher: JoinHandle<()>,
    subscriber: JoinHandle<()>,
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.publisher.abort();
        self.subscriber.abort();
    }
}

impl Exchange {
    /// Starts the subscriber, then the publisher. Both reconnect after `pause`.
    pub async fn start(
        control_room: impl Endpoints,
        pump: impl Endpoints,
        pause: Duration,
    ) -> Result<Self> {
        let seen = Arc::<Seen>::default();
        let receiver = Arc::<Mutex<Receiver>>::default();
        let run = format!("{}-{}", std::process::id(), RUNS.fetch_add(1, Ordering::Relaxed));
        let (id, sender_id) = (format!("once-in-{run}"), format!("once-out-{run}"));
        let mut first = open(control_room(0), &id).await?;
        receiver.lock().await.begin(&mut first.1, "fleet/+/telemetry/once").await?;
        drop(first);
        let (s, r) = (Arc::clone(&seen), Arc::clone(&receiver));
        let subscriber = tokio::spawn(async move {
            for attempt in 0..usize::MAX {
                let way = control_room(attempt);
                s.note(receive(way, &id, &s, &r).await);
                tokio::time::sleep(pause).await;
            }
        });
        let s = Arc::clone(&seen);
        let publisher = tokio::spawn(async move {
            let mut sender = Sender::default();
            for attempt in 0..usize::MAX {
                let way = pump(attempt);
                s.note(send(way, &sender_id, &s, &mut sender).await);
                tokio::time::sleep(pause).await;
            }
        });
        Ok(Self { seen, receiver, publisher, subscriber })
    }

    /// Waits until messages that are published from now on arrive.
    pub async fn flowing(&self, within: Duration) -> Result<()> {
        let mark = self.seen.completed.load(Ordering::Relaxed);
        eventually("messages of QoS 2 arrive", within, async || {
            let newest = self.seen.newest.load(Ordering::Relaxed);
            ensure!(newest > mark + 5, "newest received {newest}, published before: {mark}");
            Ok(())
        })
        .await
    }

    /// Stops the publisher, and waits for all acknowledged messages.
    ///
    /// # Errors
    /// A message was lost or duplicated, or a session was lost.
    pub async fn stop(&self) -> Result<()> {
        self.publisher.abort();
        let completed = self.seen.completed.load(Ordering::Relaxed);
        eventually("all of QoS 2 arrives", Duration::from_secs(30), async || {
            let receiver = self.receiver.lock().await;
            let missing: Vec<u64> =
                (1..=completed).filter(|number| !receiver.received.contains(number)).collect();
            ensure!(missing.is_empty(), "of {completed} of QoS 2 these are lost: {missing:?}");
            ensure!(receiver.twice.is_empty(), "of QoS 2 and twice: {:?}", receiver.twice);
            Ok(())
        })
        .await?;
        let lost = self.seen.sessions_lost.load(Ordering::Relaxed);
        ensure!(lost == 0, "{lost} times {SESSION_LOST}");
        println!("     traffic: {completed} messages of QoS 2, each of them arrived once");
        Ok(())
    }
}

impl Seen {
    /// Records a lost session as a violation. A lost connection is allowed.
    fn note(&self, ended: Result<()>) {
        if ended.is_err_and(|error| error.to_string().contains(SESSION_LOST)) {
            self.sessions_lost.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn open(way: Result<Endpoint>, client_id: &str) -> Result<(Tunnel, Link)> {
    let Endpoint { address, server_name, credentials, login } = way?;
    let tunnel = Tunnel::open(address, &server_name, &credentials).await?;
    let login = login.as_ref().map(|(name, password)| (name.as_str(), password.as_str()));
    let link = Link::open(tunnel.port, client_id, login, SESSION_SECONDS).await?;
    Ok((tunnel, link))
}

async fn receive(
    way: Result<Endpoint>,
    id: &str,
    seen: &Seen,
    receiver: &Mutex<Receiver>,
) -> Result<()> {
    let (_tunnel, mut link) = open(way, id).await?;
    receiver.lock().await.begin(&mut link, "").await?;
    loop {
        let mut receiver = receiver.lock().await;
        receiver.step(&mut link).await?;
        if let Some(newest) = receiver.received.last() {
            seen.newest.store(*newest, Ordering::Relaxed);
        }
    }
}

async fn send(way: Result<Endpoint>, id: &str, seen: &Seen, sender: &mut Sender) -> Result<()> {
    let (_tunnel, mut link) = open(way, id).await?;
    sender.run(&mut link, "fleet/pump-17/telemetry/once", BETWEEN, &seen.completed).await
}
