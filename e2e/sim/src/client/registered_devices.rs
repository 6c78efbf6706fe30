//! Invariant: every presence subscriber ends with the true state of each device.
//!
//! Devices come and go during the faults. Afterwards even-numbered ones stay, and the others leave.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::types::QoS;
use broker_process::poison_free_lock::lock;
use mqtt_client::Ack;
use openraft::AsyncRuntime;

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers};
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::{sleep, spawn};
use crate::liveness::within;
use crate::random::Random;
use crate::runtime::SimRuntime;

pub(super) const PREFIX: &str = "$events/presence/";
const DEVICES: u64 = 4;
const PATIENCE: Duration = Duration::from_secs(30);

/// One subscriber's latest [`state_in`] for each topic.
type View = Arc<Mutex<BTreeMap<Arc<str>, u64>>>;

/// The views of all subscribers, by client ID.
pub(crate) struct Observers([(&'static str, View); 2]);

/// Twice the sequence number of a presence message, plus one if the device is online.
pub(super) fn state_in(payload: &[u8]) -> Option<u64> {
    let fields: serde_json::Value = serde_json::from_slice(payload).ok()?;
    Some(fields["sequence"].as_u64()? * 2 + u64::from(fields["online"].as_bool()?))
}

pub(crate) fn start(cluster: &Cluster, mut random: Random, numbers: &Numbers) -> Observers {
    let mut next = || Random::new(random.number(), "devices");
    for number in 0..DEVICES {
        spawn(come_and_go(cluster.clone(), number, next(), numbers.clone()));
    }
    Observers([("inventory", Some(FOREVER_SECONDS)), ("dashboard", None)].map(
        |(name, expiry_seconds)| {
            let (identity, view) =
                (Identity { client: name.into(), expiry_seconds }, View::default());
            spawn(observe(cluster.clone(), identity, Arc::clone(&view), next(), numbers.clone()));
            (name, view)
        },
    ))
}

impl Observers {
    /// Waits until all views are true. On timeout, describes a wrong one.
    pub(crate) async fn rest(&self) -> Option<String> {
        let wrong = |(name, view): &(&str, View)| {
            (0..DEVICES).find_map(|number| {
                let state = lock(view).get(&*format!("{PREFIX}gadget-{number}")).copied();
                (state.is_some_and(|it| it % 2 == 1) != number.is_multiple_of(2))
                    .then(|| format!("presence: {name} has state {state:?} for gadget-{number}"))
            })
        };
        within(PATIENCE, || self.0.iter().find_map(wrong)).await
    }
}

async fn come_and_go(cluster: Cluster, number: u64, mut random: Random, numbers: Numbers) {
    let expiry_seconds = (number >= DEVICES / 2).then_some(FOREVER_SECONDS);
    let identity = Identity { client: format!("gadget-{number}").into(), expiry_seconds };
    let stays = number.is_multiple_of(2);
    while stays || !cluster.is_ending() {
        let mut connection = Connection::open(&cluster, &identity, &mut random, &numbers).await;
        loop {
            let closed = async { while connection.receive().await.is_some() {} };
            let is_closed = SimRuntime::timeout(random.millis(10, 4_000), closed).await.is_ok();
            // Some connections outlast a fault.
            if is_closed || if cluster.is_ending() { !stays } else { random.percent(40) } {
                break;
            }
        }
        drop(connection);
        sleep(random.millis(1, 600)).await;
    }
}

async fn observe(
    cluster: Cluster,
    identity: Identity,
    view: View,
    mut random: Random,
    numbers: Numbers,
) {
    let mut is_subscribed = false;
    loop {
        let mut connection = Connection::open(&cluster, &identity, &mut random, &numbers).await;
        // A durable session relies on its queue. It does not ask for the current state again.
        is_subscribed &= connection.session_present && !cluster.features.in_memory;
        if !is_subscribed {
            lock(&view).clear();
            connection.subscribe(&[PREFIX], QoS::AtLeastOnce);
        }
        while let Some(packet) = connection.receive().await {
            match packet {
                Incoming::Publish { message, qos, packet_id, .. } => {
                    let mut view = lock(&view);
                    let state = view.entry(message.topic).or_default();
                    *state = message.seq.max(*state);
                    connection.acknowledge(Ack::for_publish(qos, packet_id));
                }
                Incoming::SubAck { is_granted: true } => is_subscribed = true,
                Incoming::SubAck { is_granted: false } => break,
                _ => {}
            }
        }
    }
}
