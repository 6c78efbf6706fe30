//! Detection of flapping clients, which reconnect repeatedly.

use std::cmp::Reverse;
use std::collections::HashMap;

use broker_admin_api::{ClientEventKind, FlappingClient, FlappingList};
use serde::{Deserialize, Serialize};

use super::Entry;

/// Only entries whose last event is within this window are counted.
pub const FLAPPING_WINDOW_SECONDS: u32 = 300;
/// Minimum connection attempts for a client to count as flapping.
const ATTEMPTS_MIN: u32 = 5;
const LISTED_MAX: usize = 200;
const ADDRESSES_MAX: usize = 8;

/// One client's reconnection statistics. Exchanged between brokers as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FlapStats {
    client: FlappingClient,
    /// The time of the client's last reason; 0 if there is none.
    reason_at_ms: u64,
}

impl FlapStats {
    /// `None` for an entry without a Client Identifier.
    #[must_use]
    pub fn of(entry: &Entry) -> Option<Self> {
        let count_of = |kind| if entry.kind == kind { entry.count } else { 0 };
        let client = FlappingClient {
            client_id: entry.client_id.as_deref()?.to_owned(),
            username: entry.username.as_deref().map(str::to_owned),
            connects: count_of(ClientEventKind::Connected),
            refusals: count_of(ClientEventKind::Refused),
            window_seconds: FLAPPING_WINDOW_SECONDS,
            addresses: entry.ip().iter().map(ToString::to_string).collect(),
            last_reason: entry.reason.to_string(),
            last_at_ms: entry.at_ms,
        };
        Some(Self { client, reason_at_ms: if entry.reason.is_empty() { 0 } else { entry.at_ms } })
    }

    /// Merges the statistics by client, with the most attempts first.
    pub fn merge_by_client(all: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut by_client = HashMap::<String, Self>::new();
        for one in all {
            match by_client.get_mut(&one.client.client_id) {
                Some(sum) => sum.add(one),
                None => drop(by_client.insert(one.client.client_id.clone(), one)),
            }
        }
        let mut sums: Vec<_> = by_client.into_values().collect();
        sums.sort_by_cached_key(|sum| (Reverse(sum.attempts()), sum.client.client_id.clone()));
        sums
    }

    fn add(&mut self, other: Self) {
        let (sum, more) = (&mut self.client, other.client);
        sum.connects = sum.connects.saturating_add(more.connects);
        sum.refusals = sum.refusals.saturating_add(more.refusals);
        sum.addresses.extend(more.addresses);
        sum.addresses.sort();
        sum.addresses.dedup();
        sum.addresses.truncate(ADDRESSES_MAX);
        if more.last_at_ms >= sum.last_at_ms {
            (sum.last_at_ms, sum.username) = (more.last_at_ms, more.username);
        }
        if other.reason_at_ms > self.reason_at_ms {
            (self.reason_at_ms, sum.last_reason) = (other.reason_at_ms, more.last_reason);
        }
    }

    const fn attempts(&self) -> u32 {
        self.client.connects.saturating_add(self.client.refusals)
    }
}

/// The flapping clients, from all brokers' statistics.
pub fn flapping_clients(all: impl IntoIterator<Item = FlapStats>) -> FlappingList {
    let sums = FlapStats::merge_by_client(all).into_iter();
    let mut clients = sums.take_while(|sum| sum.attempts() >= ATTEMPTS_MIN).map(|sum| sum.client);
    let listed = clients.by_ref().take(LISTED_MAX).collect();
    FlappingList { clients: listed, more: clients.next().is_some() }
}
