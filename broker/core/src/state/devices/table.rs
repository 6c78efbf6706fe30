//! The table of devices. Pure. Clones share entries, so snapshots are cheap.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Serialize};

use super::DeviceLimits;
use super::entry::{Entry, Packed};
use crate::message_store::{RangeReader, Sink};
use crate::sorted_list::Sorted;
use crate::state::SessionHolder;
use crate::types::Millis;

/// The classes of the second index, in the upper bits of a rank. The lower bits are the time at
/// which an offline device was last seen, or an online device's owner.
const TRANSIENT: u64 = 0;
const LASTING: u64 = 1 << 62;
const ESTABLISHED: u64 = 2 << 62;
const ONLINE: u64 = 3 << 62;
const VALUE: u64 = LASTING - 1;
/// The classes of offline devices, in order of eviction.
const OFFLINE: [u64; 3] = [TRANSIENT, LASTING, ESTABLISHED];

/// A device whose connection lasted this long is evicted only after the transient ones.
const LASTING_MILLIS: u64 = 10 * 60_000;

/// Entries may exceed their age limit by this fraction, so that many expire in one log entry.
const AGE_SLACK: u64 = 64;

/// A worker with online devices. A worker that returns after being declared failed is a new owner.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Owner {
    holder: SessionHolder,
    /// The time of its last report.
    alive_at: Millis,
    has_failed: bool,
}

/// The persisted state besides the entries.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Head {
    owners: BTreeMap<u64, Owner>,
    /// The last sequence number. It is shared, so a device's numbers increase even after eviction.
    pub(super) sequence: u64,
    pub(super) limits: DeviceLimits,
    /// Whether 0.4.0 registers devices by default. Only snapshots and checksums use it.
    pub(super) is_default: bool,
}

/// At most one entry per client ID.
#[derive(Debug, Clone, Default)]
pub(in crate::state) struct DeviceTable {
    pub(super) head: Head,
    by_id: Sorted<Packed>,
    by_rank: Sorted<(u64, Packed)>,
    /// The offline devices with a pending alert, by its time.
    by_alert: Sorted<(u64, Packed)>,
    /// The weight of all entries, and of the established ones.
    weight: u64,
    established_weight: u64,
}

fn rank(entry: &Entry<'_>) -> u64 {
    let class = match entry.last_seen.since(entry.connection.connected_at) {
        _ if entry.is_established => ESTABLISHED,
        LASTING_MILLIS.. => LASTING,
        _ => TRANSIENT,
    };
    entry.owner.map_or(class | entry.last_seen.0.min(VALUE), |owner| ONLINE | owner)
}

fn rank_order(rank: u64, id: &[u8]) -> impl Fn(&(u64, Packed)) -> std::cmp::Ordering {
    move |(other, packed)| other.cmp(&rank).then_with(|| packed.client_id().cmp(id))
}

impl DeviceTable {
    pub(super) const fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn get(&self, client_id: &str) -> Option<&Packed> {
        self.by_id.get(|it| it.client_id().cmp(client_id.as_bytes()))
    }

    /// The entries after this client ID, in order.
    pub(super) fn iter_after(
        &self,
        client_id: Option<&str>,
    ) -> impl Iterator<Item = &Packed> + use<'_> {
        self.by_id.iter_after(&|it| client_id.is_some_and(|last| it.client_id() <= last.as_bytes()))
    }

    /// Adds or replaces an entry.
    pub(super) fn put(&mut self, entry: &Entry<'_>) {
        let (packed, id, rank) = (entry.pack(), entry.client_id.as_bytes(), rank(entry));
        self.weight += packed.weight();
        self.established_weight += packed.weight() * u64::from(entry.is_established);
        if let Some(replaced) = self.by_id.insert(packed.clone(), |it| it.client_id().cmp(id)) {
            self.unlink(&replaced);
        }
        if let Some(Millis(at)) = entry.next_alert_at() {
            self.by_alert.insert((at, packed.clone()), rank_order(at, id));
        }
        self.by_rank.insert((rank, packed), rank_order(rank, id));
    }

    pub(super) fn remove(&mut self, client_id: &[u8]) {
        if let Some(removed) = self.by_id.remove(|it| it.client_id().cmp(client_id)) {
            self.unlink(&removed);
        }
    }

    fn unlink(&mut self, packed: &Packed) {
        let Some(entry) = packed.entry() else { return };
        self.by_rank.remove(rank_order(rank(&entry), entry.client_id.as_bytes()));
        if let Some(Millis(at)) = entry.next_alert_at() {
            self.by_alert.remove(rank_order(at, entry.client_id.as_bytes()));
        }
        self.weight -= packed.weight();
        self.established_weight -= packed.weight() * u64::from(entry.is_established);
    }

    fn first_in(&self, ranks: std::ops::RangeInclusive<u64>) -> Option<&(u64, Packed)> {
        let first = self.by_rank.iter_after(&|it| it.0 < *ranks.start()).next();
        first.filter(|it| ranks.contains(&it.0))
    }

    fn oldest(&self, class: u64) -> Option<(Millis, &Packed)> {
        self.first_in(class..=class | VALUE).map(|(rank, packed)| (Millis(rank & VALUE), packed))
    }

    /// Whether another device can be established.
    pub(super) const fn has_capacity(&self) -> bool {
        self.established_weight < self.head.limits.entries_max
    }

    /// Removes an entry that is too old or, if the table is over its limit, not established.
    /// Returns false if there is none.
    pub(super) fn evict(&mut self, now: Millis) -> bool {
        let DeviceLimits { entries_max, age_max_seconds } = self.head.limits;
        let is_full = self.weight > entries_max;
        let victim = OFFLINE.into_iter().find_map(|class| {
            let (last_seen, packed) = self.oldest(class)?;
            let is_due = last_seen.plus_seconds(age_max_seconds) <= now;
            (is_due || is_full && class != ESTABLISHED).then(|| packed.clone())
        });
        victim.inspect(|it| self.remove(it.client_id())).is_some()
    }

    /// The offline device whose alert is next, and its time.
    pub(super) fn next_alert(&self) -> Option<(Millis, &Packed)> {
        self.by_alert.iter().next().map(|(at, packed)| (Millis(*at), packed))
    }

    /// When `Expire` has work.
    pub(in crate::state) fn next_due(&self) -> Option<Millis> {
        if self.next_orphan().is_some() {
            return Some(Millis(0));
        }
        let age = u64::from(self.head.limits.age_max_seconds) * 1_000;
        let oldest = OFFLINE.into_iter().filter_map(|class| self.oldest(class));
        // The alerts of one second share a log entry.
        let alert = self.next_alert().map(|(at, _)| Millis(at.0.next_multiple_of(1_000)));
        oldest.map(|(last_seen, _)| last_seen.plus(age + age / AGE_SLACK)).chain(alert).min()
    }

    /// Records that a worker is alive, and returns its owner number.
    pub(super) fn register_owner(&mut self, holder: SessionHolder, now: Millis) -> u64 {
        let owners = &mut self.head.owners;
        let known = owners.iter().find(|(_, it)| it.holder == holder && !it.has_failed);
        let next = || owners.last_key_value().map_or(0, |(number, _)| number + 1);
        let number = known.map_or_else(next, |(number, _)| *number);
        owners.insert(number, Owner { holder, alive_at: now, has_failed: false });
        number
    }

    fn first_of(&self, owner: u64) -> Option<&Packed> {
        self.first_in(ONLINE | owner..=ONLINE | owner).map(|it| &it.1)
    }

    /// Forgets the owners without devices.
    pub(super) fn prune_owners(&mut self) {
        let mut owners = std::mem::take(&mut self.head.owners);
        owners.retain(|number, _| self.first_of(*number).is_some());
        self.head.owners = owners;
    }

    /// The live workers with online devices.
    pub(in crate::state) fn live_workers(&self) -> impl Iterator<Item = SessionHolder> {
        self.head.owners.values().filter(|it| !it.has_failed).map(|it| it.holder)
    }

    /// The number of devices that are online on these live workers.
    pub(super) fn count_online(&self, is_meant: impl Fn(&SessionHolder) -> bool) -> usize {
        let live = self.head.owners.iter().filter(|(_, it)| !it.has_failed && is_meant(&it.holder));
        let count =
            |rank| self.by_rank.iter_after(&|it| it.0 < rank).take_while(|it| it.0 == rank).count();
        live.map(|(number, _)| count(ONLINE | number)).sum()
    }

    /// Marks these workers as failed. Returns false if there are none.
    pub(super) fn mark_failed(&mut self, is_meant: impl Fn(&SessionHolder) -> bool) -> bool {
        let live =
            self.head.owners.values_mut().filter(|it| !it.has_failed && is_meant(&it.holder));
        live.map(|owner| owner.has_failed = true).count() > 0
    }

    /// Whether the device is online on a live worker.
    pub(super) fn is_live(&self, entry: &Entry<'_>) -> bool {
        entry.owner.and_then(|it| self.head.owners.get(&it)).is_some_and(|it| !it.has_failed)
    }

    /// A device that is still online on a failed worker.
    pub(super) fn next_orphan(&self) -> Option<&Packed> {
        let failed = self.head.owners.iter().filter(|(_, it)| it.has_failed);
        failed.map(|(number, _)| *number).find_map(|number| self.first_of(number))
    }

    /// The latest time at which the device is known to have sent a packet.
    pub(super) fn last_seen(&self, entry: &Entry<'_>) -> Millis {
        let owner = entry.owner.and_then(|it| self.head.owners.get(&it));
        let implied = owner.zip(entry.connection.silence_max());
        let implied =
            implied.map_or(0, |(owner, silence)| owner.alive_at.0.saturating_sub(silence));
        entry.last_seen.max(Millis(implied))
    }

    /// Writes `[u32 length][head]`, then the list of entries.
    pub(in crate::state) fn write(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        sink.put_part(&self.head)?;
        sink.put_list(self.by_id.iter(), |_, it| it)
    }

    /// Reads the output of [`Self::write`]; `None` if invalid.
    pub(in crate::state) fn read(reader: &mut RangeReader<'_>) -> Option<Self> {
        let mut table = Self { head: reader.take_part()?, ..Self::default() };
        let (mut ranked, mut alerts) = (Vec::new(), Vec::new());
        reader.take_list(|packed: Packed| {
            let entry = packed.entry()?;
            table.weight += packed.weight();
            table.established_weight += packed.weight() * u64::from(entry.is_established);
            ranked.push((rank(&entry), packed.clone()));
            alerts.extend(entry.next_alert_at().map(|at| (at.0, packed.clone())));
            table.by_id.push(packed);
            Some(())
        })?;
        // A stable sort keeps equal ranks in client ID order.
        for (mut items, index) in [(ranked, &mut table.by_rank), (alerts, &mut table.by_alert)] {
            items.sort_by_key(|it| it.0);
            items.into_iter().for_each(|it| index.push(it));
        }
        Some(table)
    }
}
