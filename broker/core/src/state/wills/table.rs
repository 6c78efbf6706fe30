//! The table of replicated wills. Pure. Clones share entries, so snapshots are cheap.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use crate::budget::{self, Budget, Load, Owners};
use crate::message_store::{RangeReader, Sink};
use crate::router::Message;
use crate::state::SessionHolder;
use crate::types::{Claim, ClientId};
use broker_policy::team::{Quotas, TeamId};

/// Memory overhead per will, excluding its message and names.
const WILL_BYTES: u64 = 256;

/// Maximum wills published per batch.
pub(super) const STEP_WILLS_MAX: usize = 1_000;

/// Soft limit on will bytes per batch.
const STEP_BYTES: u64 = 1 << 20;

/// Maximum wills scanned per batch.
pub(super) const STEP_LOOKS_MAX: usize = 10_000;

/// The will of one connection.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct WillEntry {
    pub(super) claim: Claim,
    pub(super) username: Option<Arc<str>>,
    pub(super) message: Arc<Message>,
    pub(super) message_expiry_seconds: Option<u32>,
    /// The number of its [`Owner`].
    pub(super) owner: u64,
    /// Whether it cancelled an earlier connection's will.
    pub(super) has_replaced: bool,
}

impl WillEntry {
    fn user(&self, client_id: &str) -> budget::Owner {
        budget::Owner::of_single_item(client_id, self.username.as_deref())
    }

    pub(super) fn bytes(&self, client_id: &str) -> u64 {
        let names = client_id.len() + self.username.as_deref().map_or(0, str::len);
        WILL_BYTES + (names + self.message.bytes()) as u64
    }
}

/// A worker with wills. A worker that returns after being declared failed is a new owner.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Owner {
    holder: SessionHolder,
    wills: u64,
    is_gone: bool,
}

/// At most one will per client ID. An *orphan* is a will whose owner has failed.
#[derive(Debug, Clone, Default)]
pub(in crate::state) struct Wills {
    entries: RedBlackTreeMapSync<ClientId, WillEntry>,
    owners: BTreeMap<u64, Owner>,
    /// The cursor of the orphan scan.
    cursor: Option<ClientId>,
    bytes: u64,
    users: Owners,
}

impl Wills {
    /// Wills, and their bytes.
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.entries.size() as u64, self.bytes)
    }

    pub(super) fn get(&self, client_id: &str) -> Option<(&WillEntry, SessionHolder)> {
        let kept = self.entries.get(client_id)?;
        Some((kept, self.owners.get(&kept.owner)?.holder))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ClientId, &WillEntry)> {
        self.entries.iter()
    }

    /// The owner number for a worker's next will.
    pub(super) fn owner_of(&self, holder: SessionHolder) -> u64 {
        let known = self.owners.iter().find(|(_, it)| it.holder == holder && !it.is_gone);
        let next = || self.owners.last_key_value().map_or(0, |(number, _)| number + 1);
        known.map_or_else(next, |(number, _)| *number)
    }

    /// Whether a will fits within `bytes_max`, or else in the reserve.
    pub(super) fn has_capacity(
        &self,
        client_id: &str,
        kept: &WillEntry,
        bytes_max: u64,
        quotas: Option<&Quotas>,
    ) -> bool {
        let item = Load::one(kept.bytes(client_id));
        let budget =
            Budget { used: Load::one(self.bytes + item.bytes), limit: Load::one(bytes_max) };
        let Some(quotas) = quotas else { return budget.is_within_limit() };
        let (owner, more) = (kept.user(client_id), Load { count: 0, ..item });
        self.users.fits_quota(quotas, owner.team, more, budget.limit)
            && self.users.admits_single(&budget, owner, item)
    }

    pub(in crate::state) fn team_load(&self, team: TeamId) -> Load {
        self.users.team_load(team)
    }

    /// Adds the will of a client that has none here.
    pub(super) fn insert(&mut self, client_id: &str, holder: SessionHolder, kept: WillEntry) {
        let new = Owner { holder, wills: 0, is_gone: false };
        self.owners.entry(kept.owner).or_insert(new).wills += 1;
        self.bytes += kept.bytes(client_id);
        self.users.add(kept.user(client_id), Load::one(kept.bytes(client_id)));
        self.entries.insert_mut(ClientId::new(client_id), kept);
    }

    /// Removes the client's will, unless it belongs to a newer claim.
    pub(super) fn remove(
        &mut self,
        client_id: &str,
        claim: Claim,
    ) -> Option<(WillEntry, SessionHolder)> {
        let kept = self.entries.get(client_id).filter(|kept| kept.claim <= claim)?.clone();
        self.entries.remove_mut(client_id);
        self.bytes -= kept.bytes(client_id);
        self.users.remove(kept.user(client_id), Load::one(kept.bytes(client_id)));
        let owner = self.owners.get_mut(&kept.owner)?;
        let holder = owner.holder;
        owner.wills -= 1;
        if owner.wills == 0 {
            self.owners.remove(&kept.owner);
        }
        Some((kept, holder))
    }

    /// The live workers that have wills.
    pub(in crate::state) fn live_workers(&self) -> impl Iterator<Item = SessionHolder> {
        self.owners.values().filter(|owner| !owner.is_gone).map(|owner| owner.holder)
    }

    /// Marks these workers' current wills as orphans.
    pub(in crate::state) fn mark_orphaned(&mut self, is_gone: impl Fn(&SessionHolder) -> bool) {
        self.owners.values_mut().for_each(|owner| owner.is_gone |= is_gone(&owner.holder));
    }

    pub(super) fn has_orphans(&self) -> bool {
        self.owners.values().any(|owner| owner.is_gone)
    }

    /// The next batch of orphans. The scan wraps around.
    pub(super) fn next_orphans(&mut self) -> Vec<(ClientId, Claim)> {
        let from = self.cursor.take().map_or(Bound::Unbounded, Bound::Included);
        let (mut orphans, mut bytes) = (Vec::new(), 0);
        let rest = self.entries.range::<ClientId, _>((from, Bound::Unbounded));
        for (looks, (client_id, kept)) in rest.enumerate() {
            if looks == STEP_LOOKS_MAX || orphans.len() == STEP_WILLS_MAX || bytes >= STEP_BYTES {
                self.cursor = Some(client_id.clone());
                break;
            }
            if self.owners.get(&kept.owner).is_some_and(|owner| owner.is_gone) {
                bytes += kept.bytes(client_id.as_str());
                orphans.push((client_id.clone(), kept.claim));
            }
        }
        orphans
    }

    /// Starts the next batch at this client.
    pub(super) fn resume_at(&mut self, client_id: ClientId) {
        self.cursor = Some(client_id);
    }

    /// Writes `[u32 length][owners, cursor, number of wills]`, then `[u32 length][will]` for each.
    pub(in crate::state) fn write(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        sink.put_part(&(&self.owners, &self.cursor, self.totals().0))?;
        self.iter().try_for_each(|will| sink.put_part(&will))
    }

    /// Reads the output of [`Self::write`]; `None` if invalid.
    pub(in crate::state) fn read(reader: &mut RangeReader<'_>) -> Option<Self> {
        let (owners, cursor, count): (BTreeMap<u64, Owner>, _, u64) = reader.take_part()?;
        let mut wills = Self { cursor, ..Self::default() };
        for _ in 0..count {
            let (client_id, kept): (String, WillEntry) = reader.take_part()?;
            let owner = owners.get(&kept.owner)?;
            wills.owners.entry(kept.owner).or_insert(Owner { wills: 0, ..*owner });
            wills.insert(&client_id, owner.holder, kept);
        }
        (wills.totals().0 == count).then_some(wills)
    }
}
