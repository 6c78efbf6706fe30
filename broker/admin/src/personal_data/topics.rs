//! Derives a user's topics from its ACLs. Pure.
//!
//! Erasure is irreversible, so a filter that may be shared is only reported as uncertain.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_admin_api::BanKind;
use broker_core::bans::Ban;
use broker_policy::external_user::group_of_user;
use broker_policy::record::Substitution;
use broker_policy::{Acl, ClientIdPattern, Policy, RecordKey, Role};
use mqtt_protocol::topic::{covers, validate_filter};

/// Maximum number of client IDs substituted for `%c`.
const CLIENT_IDS_MAX: usize = 64;

type Filters = BTreeSet<String>;

/// The user's own filters, and the uncertain ones. `stored` has its names in sessions and caches.
pub(super) fn user_filters(
    policy: &Policy,
    name: &str,
    stored: &BTreeSet<Arc<str>>,
    session_ids: &[&str],
) -> (Filters, Filters) {
    let client = policy.client(name);
    let names = stored.iter().map(|one| &**one).chain(client.map(|_| name));
    let held: Vec<Role> =
        names.flat_map(|one| policy.roles_of(one, session_ids.first().unwrap_or(&""))).collect();
    // A user who was deleted earlier may have had any role.
    let is_known = client.is_some() || !stored.is_empty();
    let roles: Vec<&Role> = if is_known { held.iter().collect() } else { policy.roles().collect() };
    let pinned = client.iter().flat_map(|client| &client.client_ids).filter_map(|id| match id {
        ClientIdPattern::Literal(id) => Some(id.as_str()),
        ClientIdPattern::Prefix(_) => None,
    });
    let pinned: Vec<_> = pinned.collect();
    let ids = pinned.iter().chain(session_ids).take(CLIENT_IDS_MAX);
    let ids: Vec<_> =
        ids.map(|id| (*id, pinned.contains(id) && !is_other_users_id(policy, name, id))).collect();

    let (mut own, mut uncertain) = (Filters::new(), Filters::new());
    for (role, acl) in roles.iter().flat_map(|role| role.acls.iter().map(move |acl| (role, acl))) {
        let pattern = without_share(&acl.topic);
        let ids = if pattern.contains("%c") { &ids[..] } else { &[("", false)] };
        for &(id, is_own_id) in ids.iter().filter(|_| acl.allow) {
            let Some(filter) = expand_acl(role, acl, name, id) else { continue };
            let mut fixed = pattern.split('/').take_while(|level| *level != "+");
            let is_by_name =
                filter != pattern && fixed.any(|level| level == "%u" || level == "%c" && is_own_id);
            if is_known && is_by_name && !covers_any_acl(&held, &filter) {
                own.insert(filter);
            } else if filter != pattern || has_level(pattern, name) {
                uncertain.insert(filter);
            }
        }
    }
    (own, uncertain)
}

/// The origins or keys of the groups and roles that contain the name.
pub(super) fn records_naming(policy: &Policy, name: &str) -> BTreeSet<String> {
    let names_it =
        |role: &&Role| role.name == name || role.acls.iter().any(|acl| has_level(&acl.topic, name));
    let roles = policy.roles().filter(names_it).map(|role| RecordKey::role(&role.name));
    let keys = roles.chain([RecordKey::group(name), RecordKey::group(&group_of_user(name))]);
    let ban = Ban::record_name(BanKind::Username, name).map(|ban| RecordKey::of::<Ban>(&ban));
    let found = keys.chain(ban).filter_map(|key| policy.records().ownership(&key));
    found
        .map(|one| match one.origin.is_empty() {
            true => format!("{} {}", one.key.kind_name(), one.key.name()),
            false => one.origin,
        })
        .collect()
}

/// The filter without `$share/GROUP/`.
fn without_share(filter: &str) -> &str {
    let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    shared.map_or(filter, |(_, filter)| filter)
}

/// Expands the ACL's placeholders; `None` if a name would add a wildcard or level.
fn expand_acl(role: &Role, acl: &Acl, name: &str, client_id: &str) -> Option<String> {
    let levels = without_share(&acl.topic).split('/').map(|level| {
        let is_pattern = match role.substitution {
            Substitution::Nowhere => false,
            Substitution::WholeLevels => matches!(level, "%u" | "%c"),
            Substitution::Anywhere => level.contains('%'),
        };
        if !is_pattern || acl.acl_type.is_literal() {
            return Some(level.to_owned());
        }
        let parts: Vec<_> = level.split("%u").map(|part| part.replace("%c", client_id)).collect();
        Some(parts.join(name)).filter(|level| !level.contains(['+', '#', '/']))
    });
    let filter = levels.collect::<Option<Vec<_>>>()?.join("/");
    validate_filter(&filter).is_ok().then_some(filter)
}

/// Finds the user `all` whose role has both `fleet/%u/#` and `fleet/all/news`.
fn covers_any_acl(roles: &[Role], filter: &str) -> bool {
    roles.iter().flat_map(|role| &role.acls).any(|acl| covers(filter, without_share(&acl.topic)))
}

fn is_other_users_id(policy: &Policy, name: &str, id: &str) -> bool {
    let others = policy.clients().filter(|client| client.username != name);
    others.flat_map(|client| &client.client_ids).any(|pattern| pattern.matches(id))
}

fn has_level(filter: &str, name: &str) -> bool {
    !matches!(name, "+" | "#") && filter.split('/').any(|level| level == name)
}

#[cfg(test)]
mod tests {
    use broker_policy::{AclType, Client, Record, RoleAssignment};

    use super::*;

    /// The own and the uncertain filters of a user with these rules.
    fn topics(name: &str, rules: &str) -> [String; 2] {
        let acl_type = AclType::SubscribePattern;
        let acl = |topic: &str| Acl {
            acl_type,
            topic: topic.into(),
            priority: 0,
            allow: true,
            conditions: None,
        };
        let role = Role { acls: rules.split(' ').map(acl).collect(), ..Role::new("all") };
        let users = [("ann", "phone tv-1"), ("bob", "tv*"), ("#", "x"), ("ann/a", "x")];
        let clients = users.map(|(name, ids)| {
            let client_ids = ids.split(' ').map(ClientIdPattern::parse).collect();
            let roles = vec![RoleAssignment::new("all")];
            Record::Client(Client { username: name.into(), client_ids, roles, ..Client::default() })
        });
        let policy = Policy::from_records(clients.into_iter().chain([Record::Role(role)])).unwrap();
        let (own, uncertain) = user_filters(&policy, name, &BTreeSet::new(), &["web"]);
        [own, uncertain].map(|filters| Vec::from_iter(filters).join(" "))
    }

    #[test]
    fn only_filters_that_an_acl_grants_by_username_belong_to_the_user() {
        for (name, rules, expected) in [
            ("ann", "h/%u/# news/# # $share/+/jobs/%u", ["h/ann/# jobs/ann", ""]),
            ("ann", "$share/%u/news h/x%u", ["", ""]),
            ("ann", "+/%u ann/a", ["", "+/ann ann/a"]),
            ("ann", "h/%u/# h/ann/news", ["", "h/ann/# h/ann/news"]),
            ("ann", "d/%c", ["d/phone", "d/tv-1 d/web"]),
            ("deleted", "h/%u/#", ["", "h/deleted/#"]),
            ("#", "h/%u news/#", ["", ""]),
            ("ann/a", "h/%u", ["", ""]),
        ] {
            assert_eq!(topics(name, rules), expected, "{name}: {rules}");
        }
    }
}
