//! Tracks how long a client was offline, and whether its session must have expired.

use std::time::Duration;

use broker_core::types::NodeId;

use crate::cluster::Cluster;
use crate::environment::elapsed;
use crate::event::{Client, Event, ExpectedSession};

/// Tolerance, in the broker's favour, for the client and broker seeing events at different times.
const MARGIN: Duration = Duration::from_secs(1);

/// If the broker was healthy for this long before the disconnect, its peers cannot have declared it
/// and its connections dead earlier.
const WELL: Duration = Duration::from_secs(5);

/// How much earlier peers may have declared an unhealthy broker dead. It disconnects its clients
/// after five seconds without a leader.
const GIVEN_UP: Duration = Duration::from_secs(8);

/// The offline period of a client whose session expires.
#[derive(Debug, Clone, Copy)]
pub(super) struct OfflineTime {
    since: Duration,
    was_well: bool,
}

impl OfflineTime {
    /// Starts the period when the client loses its connection to `node`.
    pub(super) fn begin(cluster: &Cluster, node: NodeId) -> Self {
        Self { since: elapsed(), was_well: cluster.network.is_well(node, WELL) }
    }

    /// Records the reconnect, and determines whether the session must still exist.
    ///
    /// Different nodes may record the disconnect and expire the session, so expiry may be early or
    /// late by the clock skew.
    pub(super) fn end(
        self,
        cluster: &Cluster,
        client: &Client,
        expiry_seconds: u32,
        session_present: bool,
    ) -> ExpectedSession {
        let away = elapsed() - self.since;
        let expiry = Duration::from_secs(expiry_seconds.into());
        let margin = if self.was_well { MARGIN } else { GIVEN_UP };
        let is_early = away + cluster.clocks_apart() + margin < expiry;
        let due = if is_early { ExpectedSession::Kept } else { ExpectedSession::Either };
        let client = client.clone();
        cluster.history.note(Event::Returned { client, away, due, session_present });
        due
    }
}
