//! Counts what each client, user and team keeps in a store that all of them share. Pure.

use broker_policy::realm::login_name;
use broker_policy::team::{Quotas, TeamId};

use super::{Budget, Load, Reserve};
use crate::sorted_list::Sorted;

/// A hash of a client ID or username. Persisted: never change the function.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct NameHash(pub(crate) u32);

impl NameHash {
    /// The hash of a name.
    #[must_use]
    pub fn of(name: &str) -> Self {
        Self(crc32fast::hash(name.as_bytes()))
    }

    /// The hash of a stored username. All anonymous clients count as one user.
    pub(crate) fn of_user(username: Option<&str>) -> Self {
        Self::of(login_name(username).unwrap_or("\0"))
    }
}

/// Who an item is charged to. Default values stand for nobody, as in the broker's own messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) client: NameHash,
    pub(crate) user: NameHash,
    pub(crate) team: TeamId,
}

impl Owner {
    pub(crate) fn of(client_id: &str, username: Option<&str>) -> Self {
        let team = TeamId::of(client_id, username);
        Self { client: NameHash::of(client_id), user: NameHash::of_user(username), team }
    }

    /// The owner of an item of which a client has only one, such as its session. That is its user.
    /// A device that is its own user is always small, so it needs no entry.
    pub(crate) fn of_single_item(client_id: &str, username: Option<&str>) -> Self {
        let user = (login_name(username) != Some(client_id)).then(|| NameHash::of_user(username));
        Self { user: user.unwrap_or_default(), team: TeamId::of_name(client_id), ..Self::default() }
    }

    fn accounts(self) -> impl Iterator<Item = Key> {
        let client = (self.client != self.user).then_some(Key::Name(self.client));
        let all = [Key::Name(self.user), Key::Team(self.team)].into_iter().chain(client);
        all.filter(|key| !matches!(key, Key::Name(NameHash(0)) | Key::Team(TeamId(0))))
    }
}

/// Teams are kept apart, because a client can choose an ID with any hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Name(NameHash),
    Team(TeamId),
}

/// The use of one store, by client, user and team. Clones share their entries.
#[derive(Debug, Clone, Default)]
pub(crate) struct Owners(Sorted<(Key, Load)>);

impl Owners {
    fn load_of(&self, key: Key) -> Load {
        self.0.value(&key).copied().unwrap_or_default()
    }

    pub(crate) fn team_load(&self, team: TeamId) -> Load {
        self.load_of(Key::Team(team))
    }

    pub(crate) fn add(&mut self, owner: Owner, item: Load) {
        owner.accounts().for_each(|key| self.0.set(&key, self.load_of(key) + item));
    }

    pub(crate) fn remove(&mut self, owner: Owner, item: Load) {
        for key in owner.accounts() {
            match self.load_of(key) - item {
                Load { count: 0, .. } => _ = self.0.take(&key),
                left => self.0.set(&key, left),
            }
        }
    }

    /// Whether the team may add this much. A quota applies only to an amount that grows.
    pub(crate) fn fits_quota(
        &self,
        quotas: &Quotas,
        team: TeamId,
        more: Load,
        limit: Load,
    ) -> bool {
        quotas.percent(team).is_none_or(|percent| {
            let (used, quota) = (self.team_load(team) + more, limit.percent(percent));
            (more.count == 0 || used.count <= quota.count)
                && (more.bytes == 0 || used.bytes <= quota.bytes)
        })
    }

    /// Whether the owner may add an item: because its client, or its whole user, holds little.
    pub(crate) fn admits(&self, budget: &Budget, owner: Owner, item: Load) -> bool {
        budget.is_within_limit()
            || budget.admits(self.load_of(Key::Name(owner.client)) + item, Reserve::Common)
            || budget.admits(self.load_of(Key::Name(owner.user)) + item, Reserve::Last)
    }

    /// Whether an offline queue may have this size, because its user would be small even if all
    /// its sessions, which `self` counts, held as much.
    pub(crate) fn admits_offline(&self, budget: &Budget, owner: Owner, queue: Load) -> bool {
        budget
            .admits(queue.times(self.load_of(Key::Name(owner.user)).count.max(1)), Reserve::Offline)
    }

    /// Like [`Self::admits`], for the result of [`Owner::of_single_item`].
    pub(crate) fn admits_single(&self, budget: &Budget, owner: Owner, item: Load) -> bool {
        budget.is_within_limit()
            || budget.admits(self.load_of(Key::Name(owner.user)) + item, Reserve::Common)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Load = Load { count: 1_024, bytes: u64::MAX };

    /// Adds items for these owners while they are admitted, and returns how many.
    fn flood(owners: &mut Owners, used: &mut Load, all: impl Iterator<Item = Owner>) -> usize {
        let mut add = |owner| {
            let budget = Budget { used: *used + Load::one(1), limit: LIMIT };
            owners.admits(&budget, owner, Load::one(1)) && {
                owners.add(owner, Load::one(1));
                *used = budget.used;
                true
            }
        };
        all.take(10_000).take_while(|owner| add(*owner)).count()
    }

    #[test]
    fn a_client_that_fills_a_store_leaves_capacity_for_other_clients_of_its_user() {
        let (mut owners, mut used) = Default::default();
        let of = |client_id| std::iter::repeat(Owner::of(client_id, Some("fleet")));
        assert_eq!(flood(&mut owners, &mut used, of("pump")), 1_024);
        assert_eq!(flood(&mut owners, &mut used, of("valve").take(10)), 10);
    }

    #[test]
    fn a_user_that_fills_a_store_with_random_client_ids_leaves_capacity_for_other_users() {
        let (mut owners, mut used) = Default::default();
        let random = (0..).map(|number| Owner::of(&format!("tab-{number}"), Some("dashboard")));
        assert!(flood(&mut owners, &mut used, random) >= 1_024);
        let backend = std::iter::repeat_n(Owner::of("backend-0", Some("backend")), 10);
        assert_eq!(flood(&mut owners, &mut used, backend), 10);
    }

    #[test]
    fn an_owner_without_items_takes_no_memory() {
        let (mut owners, owner) = (Owners::default(), Owner::of("pump", Some("fleet")));
        owners.add(owner, Load::one(5));
        owners.remove(owner, Load::one(5));
        assert!(owners.0.is_empty());
    }
}
