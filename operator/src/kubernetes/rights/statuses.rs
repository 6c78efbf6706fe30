//! Writes the statuses of users and rules that differ. IO.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use jiff::Timestamp;
use kube::{Resource, ResourceExt as _};
use operator_api::{
    Integration, IntegrationStatus, MqttAcl, MqttAclStatus, MqttBridge, MqttCluster, MqttRule,
    MqttSink, MqttUser, MqttUserStatus,
};
use operator_core::acl_status::{self, AclStatusInput};
use operator_core::kinds;
use operator_core::news::{Said, news};
use operator_core::policy::{AclFacts, Enforcement, Problem};
use operator_core::rights::Report;
use operator_core::user::status::{self as user_status, UserStatusInput};
use tokio::time::Instant;

use super::super::apply::{Applicable, write_status};
use super::super::scope::Scope;
use super::credentials::AllCredentials;
use super::events::{Events, ObjectNews};

/// How many statuses are written at the same time.
const WRITES_AT_ONCE: usize = 32;
/// How many are written before it is looked again what is to be said: an edit does not wait for ten thousand users.
const BATCH: usize = 500;
/// The pause after an integration's status was refused. The end of each batch wakes the worker.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The users and rules that name one cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Objects {
    pub(crate) users: Vec<Arc<MqttUser>>,
    pub(super) acls: Vec<Arc<MqttAcl>>,
    /// `None` while they can't be listed.
    pub(super) integrations: Option<Vec<Integration>>,
}

impl Objects {
    pub(super) fn integrations(&self) -> &[Integration] {
        self.integrations.as_deref().unwrap_or_default()
    }
}

/// Writes statuses and says what changed.
#[derive(Debug, Default)]
pub(super) struct Statuses {
    users: Written<MqttUserStatus>,
    acls: Written<MqttAclStatus>,
    sinks: Written<IntegrationStatus>,
    bridges: Written<IntegrationStatus>,
    rules: Written<IntegrationStatus>,
    /// When the counters of integrations may be written again.
    details_at: Option<Instant>,
    /// When a write of an integration's status last failed.
    failed_at: Option<Instant>,
    events: Events,
}

/// The statuses that were written but that the cache does not show yet, by the object's name, with
/// the version of the object that it showed. Nothing is written or said twice for that.
#[derive(Debug)]
struct Written<S>(HashMap<String, (Option<String>, S)>);

impl<S> Default for Written<S> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<S> Written<S> {
    /// The status of an object until now.
    fn before<'a, K: Resource>(&'a self, object: &K, shown: Option<&'a S>) -> Option<&'a S> {
        let metadata = object.meta();
        let written = metadata.name.as_ref().and_then(|name| self.0.get(name));
        let is_ahead = |(version, _): &&(_, S)| *version == metadata.resource_version;
        written.filter(is_ahead).map(|(_, status)| status).or(shown)
    }

    /// Forgets those that the cache shows, and objects that are gone.
    fn retain<K: Resource>(&mut self, objects: &[Arc<K>]) {
        if self.0.is_empty() {
            return;
        }
        let mut written = std::mem::take(&mut self.0);
        for metadata in objects.iter().map(|object| object.meta()) {
            let Some((name, version, status)) = metadata.name.as_ref().and_then(|name| {
                let (name, (version, status)) = written.remove_entry(name)?;
                Some((name, version, status))
            }) else {
                continue;
            };
            if version == metadata.resource_version {
                self.0.insert(name, (version, status));
            }
        }
    }
}

/// Gives an integration's status from its status until now; `None` if that stays.
type NextStatus<'a> =
    &'a dyn Fn(&Integration, Option<&IntegrationStatus>) -> Option<IntegrationStatus>;

impl Written<IntegrationStatus> {
    /// The changes of the integrations that `pick` selects.
    fn changes<K: Resource>(
        &mut self,
        objects: &Objects,
        pick: fn(&Integration) -> Option<&Arc<K>>,
        next: NextStatus<'_>,
    ) -> Vec<Change<K, IntegrationStatus>> {
        let all = objects.integrations().iter();
        self.retain(&all.clone().filter_map(pick).cloned().collect::<Vec<_>>());
        let changes = all.filter_map(|integration| {
            let object = pick(integration)?;
            let before = self.before(&**object, integration.status());
            let after = next(integration, before).filter(|after| Some(after) != before)?;
            Some(Change::new(object, before, after))
        });
        changes.collect()
    }
}

impl Statuses {
    /// The next batch of statuses that differ.
    pub(super) fn changes(
        &mut self,
        objects: &Objects,
        credentials: &AllCredentials,
        report: &Report<'_>,
    ) -> Changes {
        let user = |user: &MqttUser, before: Option<&MqttUserStatus>| {
            let known = credentials.of(user)?;
            report.user(user, before, known.problem.as_ref(), known.certificate.as_ref())
        };
        let now = Instant::now();
        let may_write = self.failed_at.is_none_or(|at| now >= at + RETRY_AFTER);
        let is_due = self.details_at.is_none_or(|at| now >= at);
        if is_due {
            self.details_at = Some(now + kinds::details_every(objects.integrations().len()));
        }
        self.compare(objects, user, |acl, before| report.acl(acl, before), &|object, before| {
            let after = report.integration(object, before)?;
            (may_write && (is_due || kinds::is_urgent(before, &after))).then_some(after)
        })
    }

    /// What says of all users and rules that nothing can be done with them, and why.
    pub(super) fn refusals(
        &mut self,
        objects: &Objects,
        problem: &Problem,
        now: Timestamp,
    ) -> Changes {
        let (reason, message) = (problem.reason.as_str(), problem.message.clone());
        let enforcement = &Enforcement::Pending { reason, message };
        let user = |user: &MqttUser, before: Option<&MqttUserStatus>| {
            user_status::changed(&UserStatusInput {
                user,
                before,
                credentials: Some(problem),
                certificate: None,
                facts: None,
                enforcement,
                now,
            })
        };
        let facts = &AclFacts { problems: vec![problem.clone()], ..AclFacts::default() };
        let acl = |acl: &MqttAcl, before: Option<&MqttAclStatus>| {
            acl_status::changed(&AclStatusInput {
                acl,
                before,
                facts: Some(facts),
                enforcement,
                now,
            })
        };
        self.compare(objects, user, acl, &|object, before| {
            Some(kinds::refused(object, before, problem, now))
        })
    }

    fn compare(
        &mut self,
        objects: &Objects,
        user: impl Fn(&MqttUser, Option<&MqttUserStatus>) -> Option<MqttUserStatus>,
        acl: impl Fn(&MqttAcl, Option<&MqttAclStatus>) -> Option<MqttAclStatus>,
        integration: NextStatus<'_>,
    ) -> Changes {
        self.users.retain(&objects.users);
        self.acls.retain(&objects.acls);
        let users = objects.users.iter().filter(|user| user.metadata.deletion_timestamp.is_none());
        let users = users.filter_map(|object| {
            let before = self.users.before(&**object, object.status.as_ref());
            Some(Change::new(object, before, user(object, before)?))
        });
        let acls = objects.acls.iter().filter(|acl| acl.metadata.deletion_timestamp.is_none());
        let acls = acls.filter_map(|object| {
            let before = self.acls.before(&**object, object.status.as_ref());
            Some(Change::new(object, before, acl(object, before)?))
        });
        Changes {
            acls: acls.collect(),
            users: first(users),
            sinks: self.sinks.changes(
                objects,
                |one| if let Integration::Sink(one) = one { Some(one) } else { None },
                integration,
            ),
            bridges: self.bridges.changes(
                objects,
                |one| if let Integration::Bridge(one) = one { Some(one) } else { None },
                integration,
            ),
            rules: self.rules.changes(
                objects,
                |one| if let Integration::Rule(one) = one { Some(one) } else { None },
                integration,
            ),
        }
    }

    /// Writes statuses, and says what changed. Returns how many were written.
    pub(super) async fn write(
        &mut self,
        scope: &Scope,
        cluster: Option<&MqttCluster>,
        changes: Changes,
    ) -> usize {
        let integrations = changes.sinks.len() + changes.bridges.len() + changes.rules.len();
        let written = [
            write_all(scope, changes.acls, &mut self.acls).await,
            write_all(scope, changes.sinks, &mut self.sinks).await,
            write_all(scope, changes.bridges, &mut self.bridges).await,
            write_all(scope, changes.rules, &mut self.rules).await,
            write_all(scope, changes.users, &mut self.users).await,
        ];
        let [_, (sinks, _), (bridges, _), (rules, _), _] = &written;
        if sinks + bridges + rules < integrations {
            self.failed_at = Some(Instant::now());
        }
        let count = written.iter().map(|(count, _)| count).sum();
        let said = written.into_iter().flat_map(|(_, news)| news).collect();
        self.events.say(scope, cluster, said).await;
        count
    }
}

/// The statuses that differ.
#[derive(Debug)]
pub(super) struct Changes {
    users: Vec<Change<MqttUser, MqttUserStatus>>,
    acls: Vec<Change<MqttAcl, MqttAclStatus>>,
    sinks: Vec<Change<MqttSink, IntegrationStatus>>,
    bridges: Vec<Change<MqttBridge, IntegrationStatus>>,
    rules: Vec<Change<MqttRule, IntegrationStatus>>,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn len(&self) -> usize {
        self.users.len()
            + self.acls.len()
            + self.sinks.len()
            + self.bridges.len()
            + self.rules.len()
    }
}

/// Those that are written now: first of objects that were told something before, as people look at what they edit.
fn first<K, S>(changes: impl Iterator<Item = Change<K, S>>) -> Vec<Change<K, S>> {
    let (mut new, mut others) = (Vec::new(), Vec::new());
    for change in changes {
        let group = if change.is_first { &mut new } else { &mut others };
        if group.len() < BATCH {
            group.push(change);
        }
    }
    new.truncate(BATCH - others.len());
    others.append(&mut new);
    others
}

/// A status that differs.
#[derive(Debug)]
struct Change<K, S> {
    object: Arc<K>,
    after: S,
    news: Option<operator_core::news::News>,
    /// Whether the object had none.
    is_first: bool,
}

impl<K, S> Change<K, S>
where
    for<'a> Said<'a>: From<&'a S>,
{
    fn new(object: &Arc<K>, before: Option<&S>, after: S) -> Self {
        let news = news(before.map(Said::from).unwrap_or_default(), Said::from(&after));
        Self { object: Arc::clone(object), after, news, is_first: before.is_none() }
    }
}

/// Writes statuses. Returns how many were written, and what is to be said of them.
async fn write_all<K, S>(
    scope: &Scope,
    changes: Vec<Change<K, S>>,
    written: &mut Written<S>,
) -> (usize, Vec<ObjectNews>)
where
    K: Applicable,
    S: serde::Serialize,
{
    let writes = changes.into_iter().map(|change| async move {
        match write_status(scope, &*change.object, &change.after).await {
            Ok(()) => Some(change),
            Err(error) => {
                tracing::warn!(error = error.chain(), "a status was not written");
                None
            }
        }
    });
    let mut writes = futures::stream::iter(writes).buffer_unordered(WRITES_AT_ONCE);
    let (mut count, mut said) = (0, Vec::new());
    while let Some(change) = writes.next().await {
        let Some(Change { object, after, news, .. }) = change else { continue };
        count += 1;
        if let Some(news) = news {
            said.push((object.object_ref(&()), news));
        }
        written.0.insert(object.name_any(), (object.resource_version(), after));
    }
    (count, said)
}
