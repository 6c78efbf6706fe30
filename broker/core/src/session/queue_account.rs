//! Charges the messages of in-memory sessions to the broker's total queue limit, and to team quotas.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use broker_policy::team::TeamId;

use super::Delivery;
use crate::budget::{Account, Budget, Load, Pool};
use crate::router::Message;

/// The cost of a queue entry, without its message.
const ENTRY_BYTES: u64 = size_of::<Delivery>() as u64;

/// A delivery's hold on its message's charge, which ends with the last delivery.
#[derive(Debug, Clone, Default)]
pub(crate) struct Charge(Option<Arc<Payload>>);

/// A charge makes no difference between deliveries.
impl PartialEq for Charge {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// A load that is charged to a pool until it is dropped.
#[derive(Debug)]
struct Payload {
    load: Load,
    pool: Pool,
    /// A team's entry holds the team's charge for the message, and that one holds the engine's.
    outer: Option<Arc<Payload>>,
}

impl Payload {
    fn new(load: Load, pool: &Pool, outer: Option<Arc<Self>>) -> Arc<Self> {
        pool.add(load);
        Arc::new(Self { load, pool: pool.clone(), outer })
    }
}

impl Drop for Payload {
    fn drop(&mut self) {
        self.pool.subtract(self.load);
    }
}

/// The latest message's address and charge. It usually goes to all its recipients in a row.
#[derive(Debug, Default)]
struct Latest(usize, Weak<Payload>);

impl Latest {
    /// Charges a message to the pool, unless it is the latest.
    fn charge(
        &mut self,
        message: &Arc<Message>,
        pool: &Pool,
        outer: Option<Arc<Payload>>,
    ) -> Arc<Payload> {
        let address = Arc::as_ptr(message).addr();
        (address == self.0).then(|| self.1.upgrade()).flatten().unwrap_or_else(|| {
            let payload =
                Payload::new(Load { count: 0, bytes: message.bytes() as u64 }, pool, outer);
            *self = Self(address, Arc::downgrade(&payload));
            payload
        })
    }
}

/// What the queues and in-flight windows of a team with a quota hold on all engines.
#[derive(Debug, Default)]
pub(crate) struct TeamAccount {
    pub(crate) id: TeamId,
    pub(crate) used: Pool,
    pub(crate) percent: AtomicU8,
}

impl TeamAccount {
    /// The team's part of the `total` limit.
    #[cold]
    pub(crate) fn budget(&self, total: Load) -> Budget {
        Budget::of_team(self.used.load(), total, self.percent.load(Relaxed))
    }
}

/// What one engine's queues and in-flight windows hold: each message once, and the queue entries.
#[derive(Debug, Default)]
pub(crate) struct QueueAccount {
    account: Account,
    payloads: Pool,
    latest: Latest,
    latest_of_teams: BTreeMap<TeamId, Latest>,
}

impl QueueAccount {
    pub(crate) fn new(account: Account) -> Self {
        Self { account, ..Self::default() }
    }

    /// Charges a delivery to the total and to its recipient's team, unless that has been done.
    pub(crate) fn charge(&mut self, delivery: &mut Delivery, team: Option<&TeamAccount>) {
        let Delivery { charge: Charge(charge), message, .. } = delivery;
        let held = charge.get_or_insert_with(|| self.latest.charge(message, &self.payloads, None));
        if let Some(team) = team.filter(|_| held.outer.is_none()) {
            let latest = self.latest_of_teams.entry(team.id).or_default();
            let payload = latest.charge(message, &team.used, charge.take());
            *charge = Some(Payload::new(Load::one(ENTRY_BYTES), &team.used, Some(payload)));
        }
    }

    #[inline]
    fn own_load(&self, entries: u64) -> Load {
        Load { count: entries, bytes: self.payloads.load().bytes + entries * ENTRY_BYTES }
    }

    /// The use of all engines, if this one has this many queue entries.
    #[inline]
    pub(crate) fn total(&self, entries: u64) -> Load {
        self.account.total(self.own_load(entries))
    }

    /// Tells the other engines what this one holds, and returns the bytes.
    #[inline]
    pub(crate) fn report(&mut self, entries: u64) -> u64 {
        let own = self.own_load(entries);
        self.account.report(own);
        own.bytes
    }
}
