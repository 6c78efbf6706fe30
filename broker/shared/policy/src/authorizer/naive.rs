//! A naive reference implementation of dynamic security's evaluation order, for testing the
//! compiled rule sets. It works on raw records and sorts on every check, without ranks or tries.

use super::{Action, Because, Explanation};
use crate::record::{
    Acl, AclType, Client, Group, Record, Role, RoleAssignment, Settings, Share, Substitution,
};
use mqtt_protocol::topic::{covers, matches};

/// A selector's group, and whether it has a client with this username and client ID.
type Selector = (&'static str, fn(Option<&str>, &str) -> bool);

pub(super) const SELECTORS: [Selector; 4] = [
    (r#"k8s:$clients:{"clientID":"a"}"#, |_, id| id == "a"),
    (r#"k8s:$clients:{"clientIDPattern":"b$"}"#, |_, id| id.ends_with('b')),
    (r#"k8s:$clients:{"usernamePattern":"^a/"}"#, |name, _| {
        name.is_some_and(|it| it.starts_with("a/"))
    }),
    (r#"k8s:$clients:{"clientID":"a*","usernamePattern":"a"}"#, |name, id| {
        id.starts_with('a') && name.is_some_and(|it| it.contains('a'))
    }),
];

pub(super) struct Naive<'a> {
    pub(super) records: &'a [Record],
    pub(super) username: Option<&'a str>,
    pub(super) client_id: &'a str,
    pub(super) qos: u8,
    pub(super) retain: bool,
    pub(super) share_name: Option<&'a str>,
}

impl Naive<'_> {
    pub(super) fn explain(&self, action: Action, topic: &str) -> Explanation {
        let deny = |because| Explanation { is_allowed: false, because };
        let settings = self.settings();
        let roles = match (self.username, &settings.anonymous_group) {
            (Some(name), _) => match (self.client(name), &settings.guest_group) {
                (Some(client), _) => self.roles_of_client(client),
                (None, Some(group)) => self.roles_of_group(group),
                (None, None) => return deny(Because::UnknownUser),
            },
            (None, Some(group)) => self.roles_of_group(group),
            (None, None) => return deny(Because::AnonymousRefused),
        };
        let roles = self.with_selected(roles);
        if action == Action::Publish {
            let is_bridge_state = matches("$SYS/broker/connection/+/state", topic);
            if topic.starts_with("$share") || topic.starts_with("$SYS") && !is_bridge_state {
                return deny(Because::ReservedTopic);
            }
        }
        match (action, &topic.splitn(3, '/').collect::<Vec<_>>()[..]) {
            (Action::Subscribe | Action::Unsubscribe, ["$share", _, filter]) => {
                self.explain_shared(&roles, action, topic, filter)
            }
            (Action::Replay, ["$share", _, filter]) => self.explain_one(&roles, action, filter),
            _ => self.explain_one(&roles, action, topic),
        }
    }

    fn explain_shared(
        &self,
        roles: &[&Role],
        action: Action,
        topic: &str,
        filter: &str,
    ) -> Explanation {
        let plain = self.explain_one(roles, action, filter);
        let inner = |acl: &Acl| acl.topic.splitn(3, '/').nth(2).unwrap_or("#").to_owned();
        let by_group = roles.iter().find_map(|&role| {
            let mut role = role.clone();
            if filter.starts_with('$') && !plain.is_allowed {
                let mut seen = std::collections::HashSet::new();
                role.acls.retain(|acl| seen.insert((acl.acl_type, acl.described_topic())));
                role.acls.retain(|acl| !acl.allow || inner(acl).starts_with('$'));
            }
            self.evaluate_role(&role, action, topic)
        });
        let Some(by_group) = by_group else {
            let stands = !plain.is_allowed || roles.iter().any(|role| role.extends_to_shared);
            return if stands { plain } else { self.explain_one(&[], action, filter) };
        };
        let place = |name: &str| roles.iter().position(|role| role.name == name);
        let is_denied = match (&by_group.because, &plain.because) {
            _ if plain.is_allowed || !by_group.is_allowed => false,
            (Because::Acl { role, acl }, Because::Acl { role: other, acl: denial }) => {
                let is_exception = match denial.acl_type.is_literal() {
                    true => acl.acl_type.is_literal(),
                    false => covers(&denial.topic, &inner(acl)),
                };
                let is_any_group = acl.topic.starts_with("$share/+") || acl.topic == "$share/#";
                !is_exception
                    || (is_any_group || denial.topic == "#")
                        && (place(role), acl.acl_type, -acl.priority)
                            > (place(other), denial.acl_type, -denial.priority)
            }
            (Because::Acl { role, .. }, Because::WildcardSubscription { role: other }) => {
                place(role) >= place(other)
            }
            _ => false,
        };
        if is_denied { plain } else { by_group }
    }

    fn explain_one(&self, roles: &[&Role], action: Action, topic: &str) -> Explanation {
        let deny = |because| Explanation { is_allowed: false, because };
        if let Some(decided) = roles.iter().find_map(|role| self.evaluate_role(role, action, topic))
        {
            return decided;
        }
        if topic.starts_with("$CONTROL") {
            return deny(Because::ControlTopic);
        }
        let Some(kind) = action.access_kind() else { return deny(Because::NoReplayRule) };
        Explanation {
            is_allowed: self.settings().default_access.allows(kind),
            because: Because::Default { kind: kind.as_str().to_owned() },
        }
    }

    fn evaluate_role(&self, role: &Role, action: Action, topic: &str) -> Option<Explanation> {
        let (literal, pattern) = match action {
            Action::Publish => (None, AclType::PublishClientSend),
            Action::Receive => (None, AclType::PublishClientReceive),
            Action::Subscribe => (Some(AclType::SubscribeLiteral), AclType::SubscribePattern),
            Action::Unsubscribe => (Some(AclType::UnsubscribeLiteral), AclType::UnsubscribePattern),
            Action::Replay => (None, AclType::Replay),
        };
        let has_wildcard = topic.contains(['+', '#']);
        if action == Action::Subscribe && has_wildcard && !role.allow_wildcard_subscriptions {
            let because = Because::WildcardSubscription { role: role.name.clone() };
            return Some(Explanation { is_allowed: false, because });
        }
        let of_type = |kind: AclType| {
            let mut acls: Vec<&Acl> = Vec::new();
            for acl in role.acls.iter().filter(|acl| acl.acl_type == kind && self.meets(acl)) {
                if !acls.iter().any(|it| it.topic == acl.topic && it.conditions == acl.conditions) {
                    acls.push(acl);
                }
            }
            acls.sort_by_key(|acl| -acl.priority);
            acls
        };
        let is_filter = literal.is_some() || action == Action::Replay;
        let is_meant = |acl: &Acl| {
            crate::bad_placeholders::corrected_denial(acl, role.substitution).is_some_and(|it| {
                self.acl_matches(Substitution::Anywhere, &it.topic, topic, is_filter)
            })
        };
        let exact = literal
            .and_then(|kind| of_type(kind).into_iter().find(|a| a.topic == topic || is_meant(a)));
        let hit = exact.or_else(|| {
            of_type(pattern).into_iter().find(|acl| {
                self.acl_matches(role.substitution, &acl.topic, topic, is_filter) || is_meant(acl)
            })
        })?;
        let because = Because::Acl { role: role.name.clone(), acl: hit.clone() };
        Some(Explanation { is_allowed: hit.allow, because })
    }

    fn meets(&self, acl: &Acl) -> bool {
        let Some(when) = &acl.conditions else { return true };
        let has_share = match &when.share {
            Share::Any => true,
            Share::Shared => self.share_name.is_some(),
            Share::Unshared => self.share_name.is_none(),
            Share::Named(name) => self.share_name == Some(name),
        };
        has_share && when.flags >> (self.qos + 3 * u8::from(self.retain)) & 1 == 1
    }

    /// A selector's role goes before the first role that has a lower priority, or the same and a later name.
    fn with_selected(&self, mut roles: Vec<RoleAssignment>) -> Vec<&Role> {
        let groups = SELECTORS.iter().filter(|it| it.1(self.username, self.client_id));
        for new in sorted_roles(&Vec::from_iter(groups.flat_map(|it| self.roles_of_group(it.0)))) {
            let is_later =
                |it: &RoleAssignment| (-it.priority, &it.name) > (-new.priority, &new.name);
            roles.insert(roles.iter().position(is_later).unwrap_or(roles.len()), new);
        }
        roles.iter().filter_map(|assignment| self.role(&assignment.name)).collect()
    }

    fn acl_matches(&self, names: Substitution, acl: &str, topic: &str, is_filter: bool) -> bool {
        if acl.starts_with('$') != topic.starts_with('$') {
            return false;
        }
        let mut substituted = Vec::new();
        for level in acl.split('/') {
            let mut level = level.to_owned();
            for (name, own) in [("%u", self.username.unwrap_or_default()), ("%c", self.client_id)] {
                let is_name = match names {
                    Substitution::Nowhere => false,
                    Substitution::WholeLevels => level == name,
                    Substitution::Anywhere => level.contains(name),
                };
                if !is_name {
                    continue;
                }
                let is_only_separators = own.chars().all(|character| character == '/');
                if own.contains(['+', '#']) || is_only_separators {
                    return false;
                }
                level = level.replace(name, own);
            }
            substituted.push(level);
        }
        // A common first level disables the `$` rule, which was checked above.
        let (filter, topic) = (format!("-/{}", substituted.join("/")), format!("-/{topic}"));
        if is_filter { covers(&filter, &topic) } else { matches(&filter, &topic) }
    }

    fn roles_of_client(&self, client: &Client) -> Vec<RoleAssignment> {
        let mut roles = sorted_roles(&client.roles);
        let mut groups: Vec<_> = client.groups.iter().collect();
        groups.sort_by(|a, b| b.priority.cmp(&a.priority).then(a.name.cmp(&b.name)));
        for group in groups {
            roles.extend(self.roles_of_group(&group.name));
        }
        roles
    }

    fn roles_of_group(&self, name: &str) -> Vec<RoleAssignment> {
        self.group(name).map(|group| sorted_roles(&group.roles)).unwrap_or_default()
    }

    fn settings(&self) -> Settings {
        let found = self.records.iter().find_map(|record| match record {
            Record::Settings(settings) => Some(settings.clone()),
            _ => None,
        });
        found.unwrap_or_default()
    }

    fn client(&self, name: &str) -> Option<&Client> {
        self.records.iter().find_map(|record| match record {
            Record::Client(client) if client.username == name => Some(client),
            _ => None,
        })
    }

    fn group(&self, name: &str) -> Option<&Group> {
        self.records.iter().find_map(|record| match record {
            Record::Group(group) if group.name == name => Some(group),
            _ => None,
        })
    }

    fn role(&self, name: &str) -> Option<&Role> {
        self.records.iter().find_map(|record| match record {
            Record::Role(role) if role.name == name => Some(role),
            _ => None,
        })
    }
}

/// Each role once, by priority and then by name.
fn sorted_roles(assignments: &[RoleAssignment]) -> Vec<RoleAssignment> {
    let (mut sorted, mut seen) = (assignments.to_vec(), std::collections::HashSet::new());
    sorted.sort_by(|a, b| b.priority.cmp(&a.priority).then(a.name.cmp(&b.name)));
    sorted.retain(|it| seen.insert(it.name.clone()));
    sorted
}
