//! Resolves an MqttAcl's subjects: users by label, name or group, and anonymous clients. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use operator_api::acl::{Subject, UserSelector};

use super::problem::{Problem, ProblemReason};
use super::users::CompiledUser;
use super::validate_names_topics::check_outside_group;

/// Look-up tables of user indices.
pub(super) struct Directory<'a> {
    users: &'a [CompiledUser<'a>],
    by_object: HashMap<&'a str, u32>,
    by_label: HashMap<&'a str, HashMap<&'a str, Vec<u32>>>,
    by_group: HashMap<&'a str, Vec<u32>>,
    /// The group of anonymous clients; `None` if they are rejected.
    anonymous_group: Option<&'a str>,
    /// Whether groups may have members that are not MqttUsers.
    has_external_users: bool,
}

/// The resolved subjects of an MqttAcl.
#[derive(Debug, Default)]
pub(super) struct Subjects {
    /// Indices of users, ascending.
    pub(super) users: Vec<u32>,
    /// The referenced groups.
    pub(super) groups: BTreeSet<String>,
    /// Whether anonymous clients are included.
    pub(super) anonymous: bool,
    /// Whether the groups may have members other than `users`.
    external_users: bool,
}

impl Subjects {
    pub(super) fn is_empty(&self) -> bool {
        self.users.is_empty() && !self.anonymous && !self.external_users
    }

    /// Whether this is a superset of `other`.
    pub(super) fn includes(&self, other: &Self) -> bool {
        (self.anonymous || !other.anonymous)
            && (!other.external_users || other.groups.is_subset(&self.groups))
            && other.users.len() <= self.users.len()
            && other.users.iter().all(|user| self.users.binary_search(user).is_ok())
    }
}

impl<'a> Directory<'a> {
    pub(super) fn new(
        users: &'a [CompiledUser<'a>],
        anonymous_group: Option<&'a str>,
        has_external_users: bool,
    ) -> Self {
        let mut directory = Self {
            users,
            by_object: HashMap::new(),
            by_label: HashMap::new(),
            by_group: HashMap::new(),
            anonymous_group,
            has_external_users,
        };
        for (index, user) in (0..).zip(users) {
            directory.by_object.insert(user.object_name(), index);
            for (key, value) in user.labels() {
                let values = directory.by_label.entry(key).or_default();
                values.entry(value).or_default().push(index);
            }
            for group in &user.client.groups {
                directory.by_group.entry(&group.name).or_default().push(index);
            }
        }
        directory
    }

    /// Resolves the subjects in `field`. Invalid subjects are skipped and reported as problems.
    /// Subjects without a match are reported as notes.
    pub(super) fn resolve(
        &self,
        field: &str,
        written: &[Subject],
        problems: &mut Vec<Problem>,
        notes: &mut Vec<String>,
    ) -> Subjects {
        let mut subjects = Subjects::default();
        if written.is_empty() {
            let message = format!("{field}: it is empty; specify at least one subject");
            problems.push(Problem::new(ProblemReason::InvalidSubject, message));
        }
        for (index, subject) in written.iter().enumerate() {
            let field = format!("{field}[{index}]");
            match self.add(subject, &mut subjects) {
                Ok(None) => {}
                Ok(Some(note)) => notes.push(format!("{field}: {note}")),
                Err(message) => {
                    let message = format!("{field}: {message}");
                    problems.push(Problem::new(ProblemReason::InvalidSubject, message));
                }
            }
        }
        subjects.users.sort_unstable();
        subjects.users.dedup();
        subjects
    }

    fn add(&self, subject: &Subject, subjects: &mut Subjects) -> Result<Option<String>, String> {
        match (&subject.users, &subject.user, &subject.group, subject.anonymous) {
            (Some(selector), None, None, None) => Ok(self.add_selected(selector, subjects)),
            (None, Some(name), None, None) => Ok(self.add_named(name, subjects)),
            (None, None, Some(group), None) => {
                check_outside_group(group)?;
                Ok(self.add_group(group, subjects))
            }
            (None, None, None, Some(true)) => {
                subjects.anonymous |= self.anonymous_group.is_some();
                Ok(self.anonymous_group.is_none().then(|| {
                    "the cluster refuses anonymous clients (its spec.policy.anonymous is Deny)"
                        .to_owned()
                }))
            }
            _ => Err("set exactly one of users, user, group and anonymous: true; use a separate \
                entry for each"
                .to_owned()),
        }
    }

    fn add_selected(&self, selector: &UserSelector, subjects: &mut Subjects) -> Option<String> {
        let before = subjects.users.len();
        let matches = |index: &u32| selector.matches(self.users[*index as usize].labels());
        // The rarest label leaves the fewest users to look at.
        let rarest = selector.match_labels.iter().map(|(key, value)| self.labelled(key, value));
        match rarest.min_by_key(|users| users.len()) {
            Some(users) => subjects.users.extend(users.iter().filter(|index| matches(index))),
            None => {
                let all = (0..).zip(self.users).map(|(index, _)| index);
                subjects.users.extend(all.filter(matches));
            }
        }
        let found = subjects.users.len() > before;
        (!found).then(|| "no MqttUser of the cluster has these labels".to_owned())
    }

    fn labelled(&self, key: &str, value: &str) -> &[u32] {
        let values = self.by_label.get(key);
        values.and_then(|values| values.get(value)).map_or(&[], Vec::as_slice)
    }

    fn add_named(&self, name: &str, subjects: &mut Subjects) -> Option<String> {
        let found = self.by_object.get(name);
        subjects.users.extend(found);
        found.is_none().then(|| match self.has_external_users {
            true => format!(
                "the cluster has no MqttUser {name:?}; other users get rules by group, such as \
                 {:?} for an external user",
                broker_policy::external_user::group_of_user(name)
            ),
            false => format!("the cluster has no MqttUser {name:?}"),
        })
    }

    fn add_group(&self, group: &str, subjects: &mut Subjects) -> Option<String> {
        let members = self.by_group.get(group).map_or(&[][..], Vec::as_slice);
        subjects.users.extend(members);
        subjects.groups.insert(group.to_owned());
        let is_anonymous = self.anonymous_group == Some(group);
        subjects.anonymous |= is_anonymous;
        subjects.external_users = self.has_external_users;
        let is_empty = members.is_empty() && !is_anonymous && !self.has_external_users;
        is_empty.then(|| format!("no MqttUser of the cluster is in group {group:?}"))
    }

    /// The groups that users are members of.
    pub(super) fn groups(&self) -> BTreeMap<&'a str, usize> {
        self.by_group.iter().map(|(group, members)| (*group, members.len())).collect()
    }
}
