//! The stream workload: two streams, their readers and a group, checked by the `streams` invariant.

use std::time::Duration;

use broker_cluster::feeds::Feeds;
use broker_core::state::streams::{GroupSpec, GroupStart, StreamSpec};
use test_kit::stream_checker::{GROUP, Role, SHORT, WHOLE};

use crate::client::{Numbers, Replayer};
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::features::LIFETIME_SECONDS;
use crate::liveness::within;

/// The streams' topic prefixes. Sessions subscribe to the first from the start, the second later.
pub(crate) const PREFIXES: [&str; 2] = ["t/", "late/0/"];

/// A few seconds of messages.
const SHORT_BYTES: u64 = 2 << 10;
/// More than a run writes, but so little that its chunks are small.
const WHOLE_BYTES: u64 = 64 << 10;

/// The time limit for the streams to become active, and for the readers to catch up.
const PATIENCE: Duration = Duration::from_secs(30);

/// Waits for the streams and starts the readers. On timeout, returns the unmet condition.
pub(crate) async fn start(cluster: &Cluster, seed: u64, numbers: &Numbers) -> Option<String> {
    let without = || cluster.nodes().into_iter().find(|it| it.raft.state().streams().is_empty());
    let missing = within(PATIENCE, || Some(format!("{} has no streams", without()?.id))).await;
    if missing.is_none() {
        for (number, role) in Role::CAST.into_iter().enumerate() {
            Replayer::new(cluster, role, number, seed).start(None, numbers);
        }
    }
    missing
}

/// Replays each broker's replica from the start, waits for all readers, and returns any violation.
pub(crate) async fn rest(cluster: &Cluster, seed: u64, numbers: &Numbers) -> Option<String> {
    for place in 0..cluster.size() {
        let reader = Replayer::new(cluster, Role::Resuming, Role::CAST.len() + place, seed);
        reader.start(Some(place), numbers);
    }
    within(PATIENCE, || cluster.history.awaited()).await
}

/// Keeps the declared streams as desired.
pub(crate) async fn declare(cluster: Cluster) {
    let group = GroupSpec {
        name: GROUP.to_owned(),
        start: GroupStart::First,
        ack_timeout_millis: 2_000,
        tries_max: 100,
        is_ordered: cluster.features.ordered_group,
    };
    let spec = |name: &str, bytes_max, groups| StreamSpec {
        name: name.to_owned(),
        filters: PREFIXES.map(|prefix| format!("{prefix}#")).into(),
        bytes_max,
        age_millis_max: cluster
            .features
            .message_expiry
            .then_some(u64::from(LIFETIME_SECONDS) * 1000),
        refuses: false,
        groups,
    };
    let mut live =
        vec![spec(SHORT, SHORT_BYTES, Vec::new()), spec(WHOLE, WHOLE_BYTES, vec![group])];
    live.retain(|_| cluster.features.streams);
    for serial in 1..u64::MAX {
        let place = serial as usize % cluster.size();
        if let Some(node) = cluster.node(place).filter(|node| node.gate.is_open()) {
            let specs = live.iter().cloned().chain(cluster.archive.borrow().clone()).collect();
            let feeds = Feeds::new(node.raft.clone());
            node.life.during(async { _ = feeds.streams().declare(serial, specs).await }).await;
        }
        sleep(Duration::from_millis(200)).await;
    }
}
