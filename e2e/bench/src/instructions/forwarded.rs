//! Measures a message that one broker forwards to a subscriber on another.

use std::path::Path;

use anyhow::Result;
use mqtt_client::{Options, QoS};

use super::callgrind::{take_count, under_callgrind};
use super::workload::{Clients, Traffic, open, subscribe};
use crate::brokers::Brokers;

pub(super) const ROWS: [(&str, QoS); 2] = [
    ("a forwarded QoS 0 message", QoS::AtMostOnce),
    ("a forwarded QoS 1 message", QoS::AtLeastOnce),
];

/// Instructions of both brokers for one message, in a new cluster.
pub(super) fn count(binaries: &Path, qos: QoS, rounds: u32) -> Result<f64> {
    let program = binaries.join("mqtt-broker");
    let Brokers { nodes, login, .. } =
        &Brokers::on_loopback_with(&program, 2, 1, |it| Ok(under_callgrind(it)))?;
    let connect = |ordinal: usize, id| open(nodes[ordinal].plain, &login.add_to(Options::new(id)));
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
