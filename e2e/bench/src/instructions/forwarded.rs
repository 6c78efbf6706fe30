//! Measures a message that one broker forwards to a subscriber on another.

use std::path::Path;

use anyhow::{Context, Result};
use mqtt_client::{Options, QoS};

use super::callgrind::{take_count, under_callgrind};
use super::workload::{Clients, Traffic, open, subscribe};
use crate::brokers::{Brokers, ClusterSettings, loopback};

pub(super) const ROWS: [(&str, QoS); 2] = [
    ("a forwarded QoS 0 message", QoS::AtMostOnce),
    ("a forwarded QoS 1 message", QoS::AtLeastOnce),
];

/// Instructions of both brokers for one message, in a new cluster.
pub(super) fn count(binaries: &Path, qos: QoS, rounds: u32) -> Result<f64> {
    let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
    let (program, places) = (binaries.join("mqtt-broker"), loopback(2, dir.path()));
    let settings = ClusterSettings { program, dir: dir.path().to_owned(), places, workers: 1 };
    let Brokers { nodes, login, .. } = &Brokers::start_under(&settings, under_callgrind)?;
    let connect = |ordinal: usize, client_id| {
        let password = login.password.as_deref().map(str::as_bytes);
        open(nodes[ordinal].plain, &Options::new(client_id).login(Some(&login.username), password))
    };
    let subscriber = Box::new(subscribe(connect(1, "subscriber")?, qos)?);
    let publisher = Box::new(connect(0, "publisher")?);
    let mut clients = Clients::Pair { publisher, subscriber, qos, traffic: Traffic::default() };
    let total = || nodes.iter().map(|node| take_count(node)).sum::<Result<u64>>();
    // The first rounds fill caches and grow buffers.
    clients.run(rounds.div_ceil(10))?;
    total()?;
    let messages = clients.run(rounds)?;
    Ok(total()? as f64 / f64::from(messages))
}
