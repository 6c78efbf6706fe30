//! Confines the users and ACLs of other namespaces ("teams") to their names and topics. Pure.
//!
//! - Usernames, client IDs and share names start with `<namespace>.`, and groups with `k8s:<namespace>:`.
//! - A team's MqttAcl applies only to its own namespace, and only below its topic prefixes.
//! - It is evaluated after every MqttAcl in the cluster's namespace.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use broker_policy::records::Opaque;
use broker_policy::{Record, RoleAssignment, service_account, team};
use operator_api::acl::{RuleAction, TopicMatch};
use operator_api::cluster::{Access, PolicySettings};
use operator_api::{AccessObject, MqttAcl, MqttCluster, MqttUser};

use super::ROLE_PREFIX;
use super::compile::Groups;
use super::problem::{Problem, ProblemReason};
use super::rule::ValidRule;
use super::users::CompiledUser;

/// The largest absolute `priority` of an MqttAcl.
const PRIORITY_MAX: i32 = 1000;

/// The namespaces that a cluster admits, with their topic prefixes and quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Teams(BTreeMap<String, (Vec<String>, Option<u8>)>);

/// Users and ACLs that refer to a cluster and have no effect on it, each with the reason.
#[derive(Clone, Debug, Default)]
pub struct Rejected {
    /// The users. They get no credentials.
    pub users: Vec<(Arc<MqttUser>, Problem)>,
    /// The ACLs.
    pub acls: Vec<(Arc<MqttAcl>, Problem)>,
}

impl Teams {
    /// Reads `spec.allowedNamespaces`, which applies even if the rest of the spec is invalid.
    #[must_use]
    pub fn of(cluster: &MqttCluster) -> Self {
        let all = cluster.spec.allowed_namespaces.iter();
        let all = all.filter(|it| Some(&it.name) != cluster.metadata.namespace.as_ref());
        let all = all.map(|allowed| {
            let prefixes = allowed.topic_prefixes.iter().map(|it| it.trim_end_matches('/'));
            let prefixes = prefixes.filter(|it| {
                !it.is_empty() && !it.starts_with('$') && !it.contains(['+', '#', '%'])
            });
            let quota = allowed.quota_percent.map(|percent| percent.clamp(1, 100) as u8);
            (allowed.name.clone(), (prefixes.map(str::to_owned).collect(), quota))
        });
        Self(all.collect())
    }

    /// The admitted namespaces.
    pub fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether a namespace other than the cluster's is admitted.
    #[must_use]
    pub fn admits(&self, namespace: &str) -> bool {
        self.0.contains_key(namespace)
    }

    /// The admitted namespace whose prefix a username has.
    #[must_use]
    pub fn of_username<'a>(&self, username: &'a str) -> Option<&'a str> {
        Some(username.split_once('.')?.0).filter(|namespace| self.admits(namespace))
    }

    /// Why one of the owner's users cannot connect, if it has a team's prefix. The team may hold a
    /// certificate for that name.
    pub(super) fn reserved_prefix_problem(
        &self,
        user: &MqttUser,
        username: &str,
    ) -> Option<Problem> {
        let namespace = self.of_username(username).filter(|_| user.team().is_none())?;
        let message = format!(
            "spec.username: {username:?} has the prefix of namespace {namespace:?}; rename the \
             user, or remove the namespace from the cluster's spec.allowedNamespaces"
        );
        Some(Problem::new(ProblemReason::UsernameTaken, message))
    }

    /// Why the object's namespace is not admitted, if it is not.
    pub(super) fn rejection_reason(&self, object: &impl AccessObject) -> Option<Problem> {
        let namespace = object.team().filter(|namespace| !self.admits(namespace))?;
        let message = format!(
            "spec.clusterRef: MqttCluster {}/{} does not admit this namespace; ask its owner to add \
             {namespace:?} to spec.allowedNamespaces",
            object.cluster_namespace().unwrap_or_default(),
            object.cluster_ref().name
        );
        Some(Problem::new(ProblemReason::NamespaceNotAllowed, message))
    }

    /// Removes the objects of other namespaces than the admitted ones, and teams' users whose
    /// usernames the owner uses.
    pub fn retain_admitted(
        &self,
        users: &mut Vec<Arc<MqttUser>>,
        acls: &mut Vec<Arc<MqttAcl>>,
    ) -> Rejected {
        let mut rejected = extract(users, |user| self.rejection_reason(user));
        let owners = users.iter().filter(|user| !self.0.is_empty() && user.team().is_none());
        let names = owners.map(|user| user.username());
        let taken = Vec::from_iter(names.filter(|name| self.of_username(name).is_some()));
        rejected.extend(self.reject_name_clashes(taken.iter().map(String::as_str), users));
        Rejected { users: rejected, acls: extract(acls, |acl| self.rejection_reason(acl)) }
    }

    /// Removes teams' users with one of the owner's `usernames`, because a certificate for that
    /// name would be the owner's.
    pub fn reject_name_clashes<'a>(
        &self,
        usernames: impl Iterator<Item = &'a str>,
        users: &mut Vec<Arc<MqttUser>>,
    ) -> Vec<(Arc<MqttUser>, Problem)> {
        let taken: HashSet<&str> = usernames.filter(|it| self.of_username(it).is_some()).collect();
        extract(users, |user| {
            let username = user.team().filter(|_| !taken.is_empty()).map(|_| user.username());
            let username = username.filter(|it| taken.contains(&**it))?;
            let message =
                format!("spec.username: the cluster's owner uses {username:?}; choose another");
            Some(Problem::new(ProblemReason::UsernameTaken, message))
        })
    }

    /// Assigns each team's [role](team::role) to its users and ServiceAccounts, and returns the roles
    /// and quotas.
    pub(super) fn assign_roles(
        &self,
        home: &str,
        users: &mut [CompiledUser<'_>],
        groups: &mut Groups,
    ) -> Vec<Record> {
        for user in users {
            if let Some(namespace) = user.user.team() {
                user.assign_role(&team::role_name(namespace), team::PRIORITY);
            }
        }
        for (group, roles) in groups {
            if let Some((namespace, _)) =
                service_account::account_of_group(group).filter(|it| it.0 != home)
            {
                roles.push(RoleAssignment::with_priority(
                    team::role_name(namespace),
                    team::PRIORITY,
                ));
            }
        }
        let quotas = self.0.iter().filter_map(|(namespace, (_, percent))| {
            Opaque::of(&team::Quota { namespace: namespace.clone(), percent: (*percent)? }).ok()
        });
        let roles = self.namespaces().map(|namespace| Record::Role(team::role(namespace)));
        roles.chain(quotas.map(Record::Other)).collect()
    }

    /// Restricts a team's rules to its prefixes. An Allow outside them is skipped and reported. A
    /// Deny keeps the part that is inside.
    pub(super) fn confine_rules(&self, namespace: &str, rules: &mut [ValidRule<'_>]) {
        let prefixes = self.0.get(namespace).map_or(&[][..], |it| &it.0);
        for rule in rules {
            let (index, allows) = (rule.index, rule.allows());
            let mut skip = |reason, why: String| {
                rule.skipped.push(Problem::new(reason, format!("spec.rules[{index}]: {why}")));
            };
            for topic in std::mem::take(&mut rule.topics) {
                if prefixes.iter().any(|prefix| is_under_prefix(&topic, prefix)) {
                    rule.topics.push(topic);
                } else if allows {
                    let why = format!(
                        "{topic:?} is outside this namespace's topic prefixes {prefixes:?}; change \
                         it, or ask the cluster's owner for another prefix"
                    );
                    skip(ProblemReason::TopicNotAllowed, why);
                } else if rule.topic_match == TopicMatch::Pattern {
                    let inside =
                        prefixes.iter().filter_map(|prefix| intersect_prefix(&topic, prefix));
                    rule.topics.extend(inside.map(Cow::Owned));
                }
            }
            // A stream's consumer groups are shared by all namespaces.
            if allows && rule.actions.contains(&RuleAction::Replay) {
                rule.actions.retain(|action| *action != RuleAction::Replay);
                let why = "only an MqttAcl in the cluster's namespace can allow Replay; remove the action";
                skip(ProblemReason::InvalidRule, why.to_owned());
            }
        }
    }
}

fn extract<K>(
    objects: &mut Vec<Arc<K>>,
    problem: impl Fn(&K) -> Option<Problem>,
) -> Vec<(Arc<K>, Problem)> {
    let mut extracted = Vec::new();
    objects.retain(|object| {
        problem(object).map(|problem| extracted.push((Arc::clone(object), problem))).is_none()
    });
    extracted
}

fn is_under_prefix(filter: &str, prefix: &str) -> bool {
    filter.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The intersection of a filter with a prefix and the levels below it. A placeholder may match.
fn intersect_prefix(filter: &str, prefix: &str) -> Option<String> {
    let mut levels = filter.split('/');
    for wanted in prefix.split('/') {
        match levels.next()? {
            "#" => return Some(format!("{prefix}/#")),
            level if [wanted, "+", "%u", "%c"].contains(&level) => {}
            _ => return None,
        }
    }
    Some(Vec::from_iter([prefix].into_iter().chain(levels)).join("/"))
}

/// The record name of a group, for a team's namespace or the cluster's.
pub(super) fn group_name<'a>(team: Option<&str>, group: &'a str) -> Cow<'a, str> {
    team.map_or(group.into(), |namespace| format!("{ROLE_PREFIX}{namespace}:{group}").into())
}

/// The priority of an MqttAcl's role assignments.
pub(super) fn priority(acl: &MqttAcl) -> i32 {
    match acl.team() {
        Some(_) => acl.spec.priority.clamp(-PRIORITY_MAX, PRIORITY_MAX) - 3 * PRIORITY_MAX,
        None => acl.spec.priority,
    }
}

/// Why teams cannot connect, if the default access would let them use every topic.
pub(super) fn check_default_access(settings: &PolicySettings) -> Option<Problem> {
    let access = &settings.default_access;
    let message = "the cluster's spec.policy.defaultAccess allows publish or subscribe on every topic; ask its owner to deny both";
    [access.publish, access.subscribe]
        .contains(&Access::Allow)
        .then(|| Problem::new(ProblemReason::NamespaceNotAllowed, message))
}
