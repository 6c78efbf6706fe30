//! Resolves an MqttAcl's subjects: users by label, name or group, ServiceAccounts, and
//! selected and anonymous clients. Pure.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use broker_policy::client_selector::{ClientSelector, literal_prefix};
use broker_policy::external_user::EVERYONE;
use broker_policy::service_account;
use operator_api::AccessObject as _;
use operator_api::acl::{Subject, UserSelector};
use operator_api::admit::is_object_name;

use super::problem::{Problem, ProblemReason};
use super::teams::{self, group_name};
use super::users::CompiledUser;
use super::validate_names_topics::{check_client_id, check_external_group, check_pattern};
use super::{Compiler, PolicyInput, ROLE_PREFIX};

/// A team's namespace; `None` for the cluster's.
type Team<'a> = Option<&'a str>;

/// Look-up tables of user indices.
pub(super) struct Directory<'a> {
    users: &'a [CompiledUser<'a>],
    input: &'a PolicyInput<'a>,
    compiler: &'a Compiler,
    by_object: HashMap<(Team<'a>, &'a str), u32>,
    by_label: HashMap<&'a str, HashMap<&'a str, Vec<u32>>>,
    by_group: HashMap<&'a str, Vec<u32>>,
    by_name: OnceCell<BTreeMap<&'a str, u32>>,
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
    /// The namespaces that are selected as a whole.
    namespaces: BTreeSet<String>,
    /// Whether the groups that dynamic-security clients can join are all selected.
    has_all_groups: bool,
    /// Whether anonymous clients are included.
    pub(super) anonymous: bool,
    /// Whether the groups may have members other than `users`.
    external_users: bool,
}

impl Subjects {
    pub(super) fn is_empty(&self) -> bool {
        self.users.is_empty() && !self.anonymous && !self.external_users
    }

    /// Adds those of all MqttAcls' `groups` that are selected without their names. Otherwise a team
    /// could avoid a Deny with a new ServiceAccount, and a dynamic-security client through a group.
    pub(super) fn add_implied_groups(&mut self, groups: &BTreeSet<String>) {
        if self.has_all_groups {
            self.groups.extend(groups.iter().filter(|it| !it.starts_with(ROLE_PREFIX)).cloned());
        }
        for namespace in &self.namespaces {
            let start = service_account::group(namespace, "");
            let accounts = groups.range(start.clone()..).take_while(|it| it.starts_with(&start));
            for account in accounts {
                self.groups.insert(account.clone());
                self.external_users = true;
            }
        }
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
        input: &'a PolicyInput<'a>,
        compiler: &'a Compiler,
    ) -> Self {
        let mut directory = Self {
            users,
            input,
            compiler,
            by_object: HashMap::new(),
            by_label: HashMap::new(),
            by_group: HashMap::new(),
            by_name: OnceCell::new(),
            anonymous_group,
            has_external_users: compiler.has_providers || input.settings.has_dynamic_security(),
        };
        for (index, user) in (0..).zip(users) {
            directory.by_object.insert((user.user.team(), user.object_name()), index);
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

    /// Resolves the subjects in `field` of an `author`'s object. Invalid subjects are skipped and reported as problems.
    /// Subjects without a match are reported as notes.
    pub(super) fn resolve(
        &self,
        author: Team<'_>,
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
            match self.add(author, subject, &mut subjects) {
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

    fn add(
        &self,
        author: Team<'_>,
        subject: &Subject,
        subjects: &mut Subjects,
    ) -> Result<Option<String>, String> {
        let named = subject.namespace.as_deref();
        let team = named.map_or(author, |it| Some(it).filter(|it| *it != self.input.namespace));
        if author.is_some() && team != author {
            return Err("only an MqttAcl in the cluster's namespace can name another namespace; remove namespace".to_owned());
        }
        if let Some(namespace) = team.filter(|it| !self.compiler.teams.admits(it)) {
            return Ok(Some(format!("the cluster's spec.allowedNamespaces lacks {namespace:?}")));
        }
        let Subject { users, user, group, service_account, anonymous, .. } = subject;
        if subject.selects_clients() {
            let is_alone = matches!(
                (users, user, group, service_account, anonymous, named),
                (None, None, None, None, None, None)
            );
            let advice = "clientID, clientIDPattern and usernamePattern can be combined only with each other";
            return if is_alone {
                self.add_clients(team, subject, subjects)
            } else {
                Err(advice.to_owned())
            };
        }
        match (users, user, group, service_account, anonymous) {
            (None, None, None, None, None) if named.is_some() => {
                subjects.namespaces.extend(named.map(str::to_owned));
                Ok(self.add_selected(team, &UserSelector::default(), subjects))
            }
            (.., None, _) if named.is_some() => {
                Err("namespace can be combined only with serviceAccount".to_owned())
            }
            (Some(selector), None, None, None, None) => Ok(self.add_selected(team, selector, subjects)),
            (None, Some(name), None, None, None) => Ok(self.add_named(team, name, subjects)),
            (None, None, Some(group), None, None) => {
                check_external_group(group)?;
                Ok(self.add_group(team, group, subjects))
            }
            (None, None, None, Some(name), None) => self.add_account(team, name, subjects),
            (None, None, None, None, Some(true)) if team.is_some() => {
                Err("anonymous clients belong to the cluster's namespace; remove this subject".to_owned())
            }
            (None, None, None, None, Some(true)) => {
                subjects.anonymous |= self.anonymous_group.is_some();
                Ok(self.anonymous_group.is_none().then(|| {
                    "the cluster refuses anonymous clients (its spec.policy.anonymous is Deny)"
                        .to_owned()
                }))
            }
            _ => Err("set exactly one of users, user, group, serviceAccount and anonymous: true; use a separate entry for each".to_owned()),
        }
    }

    /// Brokers evaluate the selector. Mosquitto gets everyone that it might match,
    /// which is safe because the MqttAcl then only denies.
    fn add_clients(
        &self,
        team: Team<'_>,
        subject: &Subject,
        subjects: &mut Subjects,
    ) -> Result<Option<String>, String> {
        subject.client_id.as_deref().map_or(Ok(()), check_client_id)?;
        subject.client_id_pattern.as_deref().map(check_pattern).transpose()?;
        let pattern = subject.username_pattern.as_deref();
        let regex = pattern.map(check_pattern).transpose()?;
        let prefix = pattern.map_or("", literal_prefix);
        let users = self.by_name().range(prefix..).take_while(|it| it.0.starts_with(prefix));
        let mut users = users
            .filter(|(name, index)| {
                self.users[**index as usize].user.team() == team
                    && regex.as_ref().is_none_or(|it| it.is_match(name.as_bytes()))
            })
            .map(|it| *it.1)
            .peekable();
        let is_open =
            self.has_external_users && team.is_none() || self.compiler.has_service_accounts;
        let note = pattern.filter(|_| !is_open && users.peek().is_none());
        if self.compiler.lacks_conditions {
            subjects.users.extend(users);
            subjects.namespaces.insert(team.unwrap_or(self.input.namespace).to_owned());
            subjects.groups.extend(team.is_none().then(|| EVERYONE.to_owned()));
            subjects.has_all_groups |= team.is_none() && self.input.settings.has_dynamic_security();
            subjects.anonymous |=
                team.is_none() && pattern.is_none() && self.anonymous_group.is_some();
        } else {
            let Subject { client_id, client_id_pattern, username_pattern, .. } = subject.clone();
            if client_id.is_none() && client_id_pattern.is_none() {
                subjects.users.extend(users);
            }
            let team = team.map(str::to_owned);
            subjects.groups.insert(
                ClientSelector { team, client_id, client_id_pattern, username_pattern }
                    .group_name(),
            );
            subjects.external_users = true;
        }
        let patterns = [pattern, subject.client_id_pattern.as_deref()];
        let glob = patterns.into_iter().flatten().find(|it| {
            !it.contains('\\')
                && it.strip_suffix('*').is_some_and(|it| !it.ends_with(['.', ']', ')']))
        });
        let glob = glob.map(|it| format!("{it:?} is a regular expression, where * repeats one character; for a prefix, write \"^{}\"", it.trim_start_matches('^').trim_end_matches('*')));
        Ok(glob.or(
            note.map(|it| format!("no MqttUser of the cluster has a username that matches {it:?}"))
        ))
    }

    fn by_name(&self) -> &BTreeMap<&'a str, u32> {
        self.by_name
            .get_or_init(|| self.users.iter().map(|it| &*it.client.username).zip(0..).collect())
    }

    /// The group's record is what lets the ServiceAccount log in.
    fn add_account(
        &self,
        team: Team<'_>,
        name: &str,
        subjects: &mut Subjects,
    ) -> Result<Option<String>, String> {
        if !is_object_name(name) {
            return Err(format!(
                "{name:?} is not a ServiceAccount's name; put its namespace into the field namespace"
            ));
        }
        if let Some(problem) = team.and_then(|_| teams::check_default_access(self.input.settings)) {
            return Ok(Some(problem.message));
        }
        subjects.groups.insert(service_account::group(team.unwrap_or(self.input.namespace), name));
        subjects.external_users = true;
        let note = "ServiceAccounts can't log in until the cluster sets spec.serviceAccounts";
        Ok((!self.compiler.has_service_accounts).then(|| note.to_owned()))
    }

    fn add_selected(
        &self,
        team: Team<'_>,
        selector: &UserSelector,
        subjects: &mut Subjects,
    ) -> Option<String> {
        let before = subjects.users.len();
        let matches = |index: &u32| {
            let candidate = &self.users[*index as usize];
            candidate.user.team() == team && selector.matches(candidate.labels())
        };
        // The rarest label leaves the fewest users to look at.
        let rarest =
            selector.match_labels.iter().map(|(key, value)| self.users_with_label(key, value));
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

    fn users_with_label(&self, key: &str, value: &str) -> &[u32] {
        let values = self.by_label.get(key);
        values.and_then(|values| values.get(value)).map_or(&[], Vec::as_slice)
    }

    fn add_named(&self, team: Team<'_>, name: &str, subjects: &mut Subjects) -> Option<String> {
        let found = self.by_object.get(&(team, name)).copied();
        subjects.users.extend(found);
        found.is_none().then(|| match self.has_external_users && team.is_none() {
            true => format!(
                "the cluster has no MqttUser {name:?}; other users get rules by group, such as \
                 {:?} for an external user",
                broker_policy::external_user::group_of_user(name)
            ),
            false => format!("the cluster has no MqttUser {name:?}"),
        })
    }

    fn add_group(&self, team: Team<'_>, group: &str, subjects: &mut Subjects) -> Option<String> {
        let name = group_name(team, group);
        let members = self.by_group.get(&*name).map_or(&[][..], Vec::as_slice);
        subjects.users.extend(members);
        let is_anonymous = self.anonymous_group == Some(&name);
        let is_open = self.has_external_users && team.is_none();
        subjects.groups.insert(name.into_owned());
        subjects.anonymous |= is_anonymous;
        subjects.external_users |= is_open;
        let is_empty = members.is_empty() && !is_anonymous && !is_open;
        is_empty.then(|| format!("no MqttUser of the cluster is in group {group:?}"))
    }

    /// The groups that users are members of.
    pub(super) fn groups(&self) -> BTreeMap<&'a str, usize> {
        self.by_group.iter().map(|(group, members)| (*group, members.len())).collect()
    }
}
