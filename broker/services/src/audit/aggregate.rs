//! Aggregates rejections so that a flood creates few entries. Pure: the caller supplies ticks.

use std::collections::BTreeMap;
use std::mem::take;
use std::net::IpAddr;

use broker_records::audit::{Event, PendingAuditEntry, truncate};
use broker_records::{Actor, Via};

/// Maximum distinct rejections tracked per kind of attempt. Further ones share one counter.
const DIFFERENT_MAX: usize = 100;
/// Ticks between two entries for the same refusal.
const REPEAT_TICKS: u32 = 60;

/// The kinds of attempt. Each has its own limit, so a flood of one hides no other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attempt {
    /// A client login.
    Login,
    /// A PUBLISH.
    Publish,
    /// A SUBSCRIBE.
    Subscribe,
    /// A `$CONTROL` command.
    Control,
    /// An admin API request.
    AdminApi,
}

/// One refusal. No field may hold a secret.
#[derive(Debug, Clone, Copy)]
pub struct Refused<'a> {
    /// The refused operation.
    pub attempt: Attempt,
    /// The plain name of the user, token or certificate.
    pub name: Option<&'a str>,
    /// The client ID, for MQTT clients.
    pub client_id: Option<&'a str>,
    /// The source address.
    pub address: Option<IpAddr>,
    /// The topic, command or route; empty for a login.
    pub target: &'a str,
    /// Why the attempt was refused.
    pub reason: &'a str,
}

/// The aggregation key. It omits the client ID, which many clients change on each attempt.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    name: String,
    address: Option<IpAddr>,
    target: String,
    reason: String,
}

#[derive(Debug, Default)]
struct Count {
    /// Rejections not yet written to an entry.
    unreported: u64,
    /// The client ID of the latest attempt.
    client_id: Option<String>,
    ticks_left: u32,
}

/// The recent refusals of one broker.
#[derive(Debug)]
pub(super) struct Tally(BTreeMap<Attempt, BTreeMap<Key, Count>>);

impl Tally {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, refused: Refused<'_>) {
        let Refused { attempt, name, mut client_id, address, target, reason } = refused;
        let name = truncate(name.unwrap_or_default());
        let mut key = Key { name, address, target: truncate(target), reason: truncate(reason) };
        let counts = self.0.entry(attempt).or_default();
        if counts.len() >= DIFFERENT_MAX && !counts.contains_key(&key) {
            key = Key { reason: "too many different refusals to list".into(), ..Key::default() };
            client_id = None;
        }
        let count = counts.entry(key).or_default();
        count.unreported += 1;
        count.client_id = client_id.map(truncate);
    }

    /// Returns the entries that are due: new rejections, and repeats whose interval has passed.
    pub(super) fn take_due(&mut self) -> Vec<PendingAuditEntry> {
        let mut notes = Vec::new();
        self.0.retain(|attempt, counts| {
            counts.retain(|key, count| {
                count.ticks_left = count.ticks_left.saturating_sub(1);
                if count.ticks_left == 0 && count.unreported > 0 {
                    notes.push(audit_entry(*attempt, key, take(count)));
                    count.ticks_left = REPEAT_TICKS;
                }
                count.ticks_left > 0
            });
            !counts.is_empty()
        });
        notes
    }

    /// Drains all entries, whether due or not.
    pub(super) fn take_all(&mut self) -> Vec<PendingAuditEntry> {
        let notes = take(&mut self.0).into_iter().flat_map(|(attempt, counts)| {
            counts.into_iter().map(move |(key, count)| audit_entry(attempt, &key, count))
        });
        notes.filter(|note| note.count > 0).collect()
    }
}

fn audit_entry(attempt: Attempt, key: &Key, count: Count) -> PendingAuditEntry {
    let (via, kind) = match attempt {
        Attempt::Login => (Via::Mqtt, "login"),
        Attempt::Publish => (Via::Mqtt, "publish"),
        Attempt::Subscribe => (Via::Mqtt, "subscribe"),
        Attempt::Control => (Via::Control, "command"),
        Attempt::AdminApi => (Via::AdminApi, "request"),
    };
    let (name, address) = (key.name.clone(), key.address);
    PendingAuditEntry {
        event: Event::Refused,
        kind: kind.to_owned(),
        subject: key.target.clone(),
        count: count.unreported,
        ..PendingAuditEntry::action(
            Actor { via, name, address, client_id: count.client_id },
            key.reason.clone(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn refusal(attempt: Attempt, name: &str) -> Refused<'_> {
        let name = Some(name);
        Refused { attempt, name, client_id: None, address: None, target: "", reason: "no" }
    }

    #[test]
    fn a_refusal_is_recorded_immediately_and_its_repeats_once_a_minute_until_they_stop() {
        let (mut tally, mut told) = (Tally::new(), Vec::new());
        for second in 0..=180 {
            if second < 100 {
                let client_id = format!("random-{second}");
                tally.add(Refused { client_id: Some(&client_id), ..refusal(Attempt::Login, "a") });
            }
            told.extend(tally.take_due().iter().map(|note| (second, note.count)));
        }
        assert_eq!(told, [(0, 1), (60, 60), (120, 39)]);
        assert!(tally.is_empty());
    }

    #[test]
    fn a_flood_is_aggregated_into_few_entries_and_hides_no_other_kind_of_attempt() {
        let (mut tally, mut notes) = (Tally::new(), Vec::new());
        for second in 0..50 {
            (0..200).for_each(|n| tally.add(refusal(Attempt::Login, &format!("{second}-{n}"))));
            notes.extend(tally.take_due());
        }
        assert_eq!(notes.len(), DIFFERENT_MAX + 1);
        tally.add(refusal(Attempt::AdminApi, "token:ci"));
        assert_eq!(tally.take_due()[0].actor.name, "token:ci");
        notes.extend(tally.take_all());
        assert_eq!(notes.iter().map(|note| note.count).sum::<u64>(), 10_000);
    }
}
