//! Background QoS 1 and QoS 2 traffic for disruptive scenarios, from pumps to the control room
//! through the listener's NodePort. Each device reconnects when disconnected. The control room has
//! persistent sessions, so it must receive every acknowledged message, and QoS 2 messages once.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use rumqttc::v5::mqttbytes::v5::{ConnectReturnCode, PubAckReason, SubscribeReasonCode};
use tokio::task::JoinHandle;

use super::cluster::{Cluster, Connected};
use crate::device::refusal;
use crate::qos2_traffic::{Endpoint, Exchange};
use crate::subprocess::eventually;

/// The Session Expiry Interval.
const SESSION_SECONDS: u32 = 600;

/// The maximum number of violations in the report.
const VIOLATIONS_KEPT: usize = 16;

/// Background traffic during a scenario.
pub(super) struct Traffic {
    seen: Arc<Seen>,
    once: Exchange,
    /// The subscriber's and the publisher's.
    tasks: [JoinHandle<()>; 2],
}

/// The devices' observations.
#[derive(Default)]
struct Seen {
    acknowledged: AtomicU64,
    received: Mutex<BTreeSet<u64>>,
    reconnects: AtomicU64,
    /// Responses that contradict the active ACLs. A disconnection is not a violation.
    violations: Mutex<Vec<String>>,
}

impl Seen {
    fn violation(&self, what: String) {
        let mut violations = self.violations.lock().expect("lock");
        if violations.len() < VIOLATIONS_KEPT {
            violations.push(what);
        }
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Traffic {
    /// Starts publishers and subscribers at `address`, and waits until messages flow.
    pub(super) async fn start(cluster: &Cluster, address: SocketAddr) -> Result<Self> {
        let seen = Arc::<Seen>::default();
        let (c, s) = (cluster.clone(), Arc::clone(&seen));
        let subscriber = tokio::spawn(async move {
            loop {
                let _ = listen(&c, address, &s).await;
                s.reconnects.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        });
        let (c, s) = (cluster.clone(), Arc::clone(&seen));
        let publisher = tokio::spawn(async move {
            loop {
                let _ = publish(&c, address, &s).await;
                s.reconnects.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        });
        // The Secrets are read for each attempt, since a scenario may rotate them.
        let ways = |user: &'static str| {
            let cluster = cluster.clone();
            move |_: usize| {
                let (credentials, login) = cluster.credentials(user)?;
                let server_name = cluster.server_name();
                Ok(Endpoint { address, server_name, credentials, login })
            }
        };
        let pause = Duration::from_millis(200);
        let once = Exchange::start(ways("control-room"), ways("pump-17"), pause).await?;
        let traffic = Self { seen, once, tasks: [subscriber, publisher] };
        traffic.flowing(Duration::from_secs(30)).await?;
        Ok(traffic)
    }

    /// How many messages of QoS 1 were acknowledged up to now.
    pub(super) fn acknowledged(&self) -> u64 {
        self.seen.acknowledged.load(Ordering::Relaxed)
    }

    /// The number of lost or failed connections of the QoS 1 devices.
    pub(super) fn reconnects(&self) -> u64 {
        self.seen.reconnects.load(Ordering::Relaxed)
    }

    /// Waits until messages that are published from now on arrive.
    pub(super) async fn flowing(&self, within: Duration) -> Result<()> {
        let mark = self.acknowledged();
        eventually("messages arrive", within, async || {
            let newest = self.seen.received.lock().expect("lock").last().copied().unwrap_or(0);
            ensure!(newest > mark + 5, "newest received {newest}, published before: {mark}");
            Ok(())
        })
        .await?;
        self.once.flowing(within).await
    }

    /// Stops the pumps, waits for all acknowledged messages, and prints a summary.
    ///
    /// # Errors
    /// An acknowledged message did not arrive, or a device was denied an action that the ACLs
    /// allow.
    pub(super) async fn stop(self) -> Result<()> {
        let [_, publisher] = &self.tasks;
        publisher.abort();
        let acknowledged = self.acknowledged();
        eventually("all that was acknowledged arrives", Duration::from_secs(30), async || {
            let received = self.seen.received.lock().expect("lock");
            // Messages published before the first subscription had no subscriber.
            let first = received.first().copied().unwrap_or(1);
            let missing: Vec<u64> =
                (first..=acknowledged).filter(|number| !received.contains(number)).collect();
            ensure!(
                missing.is_empty(),
                "of {acknowledged} acknowledged these are lost: {missing:?}"
            );
            Ok(())
        })
        .await?;
        println!(
            "     traffic: {acknowledged} messages acknowledged, all of them arrived, {} reconnects",
            self.seen.reconnects.load(Ordering::Relaxed),
        );
        {
            let violations = self.seen.violations.lock().expect("lock");
            ensure!(
                violations.is_empty(),
                "rules in force were not kept: {}",
                violations.join("; ")
            );
        }
        self.once.stop().await
    }
}

/// Connects. It is a violation if a broker accepts clients before it has their ACLs.
async fn connect(
    cluster: &Cluster,
    address: SocketAddr,
    seen: &Seen,
    user: &str,
    client_id: &str,
    session_seconds: u32,
) -> Result<Connected> {
    let connected = cluster.device_at(user, client_id, address, session_seconds).await;
    if let Err(error) = &connected
        && let Some(code) = refusal(error)
        && matches!(code, ConnectReturnCode::BadUserNamePassword | ConnectReturnCode::NotAuthorized)
    {
        seen.violation(format!("CONNACK {code:?} for {user}"));
    }
    connected
}

async fn listen(cluster: &Cluster, address: SocketAddr, seen: &Seen) -> Result<()> {
    let mut control =
        connect(cluster, address, seen, "control-room", "traffic-in", SESSION_SECONDS).await?;
    let answer = control.device.subscribe("fleet/+/telemetry/count").await?;
    if answer == SubscribeReasonCode::NotAuthorized {
        seen.violation(format!("SUBACK {answer:?}"));
    }
    loop {
        let message = control.device.receive(Duration::from_secs(60)).await?;
        if let Ok(number) = String::from_utf8_lossy(&message.payload).parse() {
            seen.received.lock().expect("lock").insert(number);
        }
    }
}

async fn publish(cluster: &Cluster, address: SocketAddr, seen: &Seen) -> Result<()> {
    let mut pump = connect(cluster, address, seen, "pump-17", "traffic-out", 0).await?;
    loop {
        let number = seen.acknowledged.load(Ordering::Relaxed) + 1;
        let topic = "fleet/pump-17/telemetry/count";
        let answer = pump.device.publish(topic, number.to_string().as_bytes(), false).await?;
        match answer {
            PubAckReason::Success | PubAckReason::NoMatchingSubscribers => {
                seen.acknowledged.store(number, Ordering::Relaxed);
            }
            // A broker that has stalled doesn't know the outcome, and the device sends it again.
            PubAckReason::ImplementationSpecificError => {
                println!("     traffic: message {number} was refused with 0x83");
            }
            _ => seen.violation(format!("PUBACK {answer:?} for message {number}")),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
