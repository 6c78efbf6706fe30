//! Finds the largest users of a limit in one pass, with bounded memory. Pure.

use std::collections::HashMap;

use broker_admin_api::LimitUser;
use broker_policy::realm::login_name;
use broker_policy::team::TeamId;

use super::{Load, NameHash, Owner};

/// Beyond this many users, the smaller half is forgotten.
const TRACKED_MAX: usize = 16_384;
/// The number of users in the result.
const NAMED_MAX: usize = 3;
/// Longer names are cut.
const NAME_CHARS_MAX: usize = 128;

/// What a session holds of a limit, given its queue and the number of its subscriptions.
pub type SessionLoad = fn(Load, u64) -> Load;

/// An item in a shared store.
#[derive(Debug, Clone, Copy)]
pub struct Holding<'a> {
    owner: Owner,
    /// The client ID and stored username, or else the item's topic.
    label: Result<(&'a str, Option<&'a str>), &'a str>,
    /// The amount.
    pub load: Load,
}

impl<'a> Holding<'a> {
    /// What a client holds.
    #[must_use]
    pub fn of_client(client_id: &'a str, username: Option<&'a str>, load: Load) -> Self {
        Self { owner: Owner::of(client_id, username), label: Ok((client_id, username)), load }
    }

    /// An item that has only the hashes of its owner's names.
    pub(crate) const fn on_topic(owner: Owner, topic: &'a str, load: Load) -> Self {
        Self { owner, label: Err(topic), load }
    }
}

#[derive(Debug, Default)]
struct Total {
    named: LimitUser,
    /// The candidate in a majority vote among the user's clients, and its lead.
    client: NameHash,
    lead: u64,
    items: u64,
}

/// The use of one limit by user.
#[derive(Debug)]
pub struct LargestUsers {
    is_in_bytes: bool,
    team: Option<TeamId>,
    /// An item is ignored if both its count and its bytes are below this.
    pub ignored_below: Load,
    users: HashMap<NameHash, Total>,
}

fn truncate(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

impl LargestUsers {
    /// For a limit in bytes or in items, and for everyone or one team's quota.
    #[must_use]
    pub fn new(is_in_bytes: bool, team: Option<TeamId>) -> Self {
        Self { is_in_bytes, team, ignored_below: Load::default(), users: HashMap::new() }
    }

    /// Counts an item.
    pub fn add(&mut self, Holding { owner, label, load }: Holding<'_>) {
        let amount = if self.is_in_bytes { load.bytes } else { load.count };
        let is_ignored =
            load.count < self.ignored_below.count && load.bytes < self.ignored_below.bytes;
        if amount == 0 || is_ignored || self.team.is_some_and(|team| team != owner.team) {
            return;
        }
        if self.users.len() >= TRACKED_MAX {
            self.keep_largest(TRACKED_MAX / 2);
        }
        let total = self.users.entry(owner.user).or_default();
        (total.named.used, total.items) = (total.named.used + amount, total.items + 1);
        // Without a majority the last candidate wins, so a small bystander must not become one.
        let is_small = amount < total.named.used / total.items / 2;
        if total.lead > 0 && total.client == owner.client {
            total.lead += amount;
        } else if total.lead >= amount || is_small {
            total.lead = total.lead.saturating_sub(amount);
        } else {
            (total.client, total.lead) = (owner.client, amount - total.lead);
            total.named.username = label.ok().and_then(|(_, user)| login_name(user)).map(truncate);
            total.named.client_id = label.ok().map(|(client_id, _)| truncate(client_id));
            total.named.topic = label.err().map(truncate);
        }
    }

    /// Takes the names of a client, for the items that have only their hashes.
    pub fn record_names(&mut self, Holding { owner, label, .. }: Holding<'_>) {
        if let (Some(total), Ok((client_id, username))) = (self.users.get_mut(&owner.user), label) {
            total.named.username = login_name(username).map(truncate);
            if total.client == owner.client {
                total.named.client_id = Some(truncate(client_id));
            }
        }
    }

    fn keep_largest(&mut self, count: usize) -> Vec<(u64, NameHash)> {
        let mut order = Vec::from_iter(self.users.iter().map(|(user, it)| (it.named.used, *user)));
        order.sort_unstable_by(|a, b| b.cmp(a));
        order.drain(count.min(order.len())..).for_each(|(_, user)| _ = self.users.remove(&user));
        order
    }

    /// The largest users, the largest first.
    #[must_use]
    pub fn finish(mut self) -> Vec<LimitUser> {
        let order = self.keep_largest(NAMED_MAX).into_iter();
        order.filter_map(|(_, user)| Some(self.users.remove(&user)?.named)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_users_and_their_main_clients_are_found_among_very_many() {
        let mut all = LargestUsers::new(true, None);
        for number in 0..3 * TRACKED_MAX {
            let device = format!("device-{number}");
            all.add(Holding::of_client(&device, Some(&device), Load::one(10)));
            all.add(Holding::of_client(&device, Some("fleet"), Load::one(1)));
            all.add(Holding::of_client("pump", Some("fleet"), Load::one(2)));
            all.add(Holding::of_client("tab", None, Load::one(1)));
            assert!(all.users.len() <= TRACKED_MAX);
        }
        let named = Vec::from_iter(all.finish().iter().take(2).map(ToString::to_string));
        let expected = [
            r#"user "fleet" with 147456 (client "pump")"#,
            r#"anonymous clients with 49152 (client "tab")"#,
        ];
        assert_eq!(named, expected);
    }

    #[test]
    fn a_small_queue_among_equally_large_ones_is_not_named() {
        let mut all = LargestUsers::new(true, None);
        for (client_id, bytes) in [("tab-1", 1_000), ("tab-2", 1_000), ("backend", 10)] {
            all.add(Holding::of_client(client_id, Some("app"), Load::one(bytes)));
        }
        assert_eq!(all.finish()[0].client_id.as_deref(), Some("tab-1"));
    }

    #[test]
    fn an_unnamed_item_is_identified_by_its_topic_and_a_session_of_its_owner() {
        let named = |session: Option<Holding<'_>>| {
            let mut all = LargestUsers::new(false, None);
            all.add(Holding::on_topic(Owner::of("pump", Some("fleet")), "log/1", Load::one(5)));
            session.into_iter().for_each(|it| all.record_names(it));
            all.finish()[0].to_string()
        };
        assert_eq!(named(None), r#"a user with 1 (topic "log/1")"#);
        let session = Holding::of_client("pump", Some("fleet"), Load::default());
        assert_eq!(named(Some(session)), r#"user "fleet" with 1 (client "pump", topic "log/1")"#);
    }
}
