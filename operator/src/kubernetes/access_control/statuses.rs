//! Writes the changed statuses of users, ACLs and declared objects. IO.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::api::ObjectMeta;
use operator_api::kinds::Namespaced;
use operator_api::{MqttAcl, MqttAclStatus, MqttCluster, MqttUser, MqttUserStatus, each_declared};
use operator_core::access_control::Report;
use operator_core::acl_status;
use operator_core::events::{StatusView, event_for_change};
use operator_core::kinds::{self, DECLARED, Object, Status};
use operator_core::policy::Problem;
use operator_core::user::status as user_status;
use serde::Serialize;
use tokio::time::Instant;

use super::super::apply::write_status;
use super::super::error::Error;
use super::super::scope::Scope;
use super::credential_tracker::AllCredentials;
use super::events::{Events, ObjectChange};
use super::objects::Objects;

/// How many statuses are written at the same time.
const WRITES_AT_ONCE: usize = 32;
/// Statuses per batch, so that an edit does not wait behind ten thousand users.
const BATCH: usize = 500;
/// The retry delay after a failed integration status write. Each batch wakes the worker.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Writes statuses and emits Events for the changes.
#[derive(Debug, Default)]
pub(super) struct Statuses {
    users: Written<MqttUserStatus>,
    acls: Written<MqttAclStatus>,
    declared: Written<Status>,
    /// When the counters of integrations may be written again.
    details_at: Option<Instant>,
    /// When a write of an integration's status last failed.
    failed_at: Option<Instant>,
    events: Events,
}

/// Written statuses that are not cached yet, by object UID, with the cached resource version.
/// Prevents duplicate writes and Events.
#[derive(Debug)]
struct Written<S>(HashMap<String, (Option<String>, S)>);

impl<S> Default for Written<S> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<S> Written<S> {
    /// The object's latest known status.
    fn latest_status<'a>(&'a self, metadata: &ObjectMeta, shown: Option<&'a S>) -> Option<&'a S> {
        let written = metadata.uid.as_ref().and_then(|uid| self.0.get(uid));
        let is_ahead = |(version, _): &&(_, S)| *version == metadata.resource_version;
        written.filter(is_ahead).map(|(_, status)| status).or(shown)
    }

    /// Drops the entries that are now cached, and those of deleted objects.
    fn retain<'a>(&mut self, objects: impl Iterator<Item = &'a (impl Subject + 'a)>) {
        if self.0.is_empty() {
            return;
        }
        let mut written = std::mem::take(&mut self.0);
        for metadata in objects.map(Subject::head) {
            let found = metadata.uid.as_ref().and_then(|uid| written.remove_entry(uid));
            self.0.extend(found.filter(|(_, (version, _))| *version == metadata.resource_version));
        }
    }
}

/// Computes an integration's next status from its current one; `None` if unchanged.
type NextStatus<'a> = &'a dyn Fn(&Object, Option<&Status>) -> Option<Status>;

impl Statuses {
    /// The next batch of statuses that differ.
    pub(super) fn changes(
        &mut self,
        objects: &Objects,
        credentials: &AllCredentials,
        report: &Report<'_>,
        time: Timestamp,
    ) -> Changes {
        let user = |user: &MqttUser, before: Option<&MqttUserStatus>| {
            let known = credentials.up_to_date(user)?;
            report.user_status(user, before, known.problem.as_ref(), known.certificate.as_ref())
        };
        let now = Instant::now();
        let may_write = self.failed_at.is_none_or(|at| now >= at + RETRY_AFTER);
        let is_due = self.details_at.is_none_or(|at| now >= at);
        if is_due {
            self.details_at = Some(now + kinds::details_interval(objects.integrations().len()));
        }
        self.collect_changes(
            objects,
            time,
            user,
            |acl, before| report.acl_status(acl, before),
            &|object, before| {
                let after = report.integration_status(object, before)?;
                (may_write && (is_due || kinds::is_urgent(before, &after))).then_some(after)
            },
        )
    }

    /// The status changes that mark all objects as not reconcilable, with the reason.
    pub(super) fn rejection_changes(
        &mut self,
        objects: &Objects,
        problem: &Problem,
        now: Timestamp,
    ) -> Changes {
        let of =
            |object: &ObjectMeta| Problem::unreadable(object).unwrap_or_else(|| problem.clone());
        let user = |user: &MqttUser, before: Option<&MqttUserStatus>| {
            Some(user_status::rejected_status(user, before, &of(&user.metadata), now))
                .filter(|it| Some(it) != before)
        };
        let acl = |acl: &MqttAcl, before: Option<&MqttAclStatus>| {
            Some(acl_status::rejected_status(acl, before, &of(&acl.metadata), now))
                .filter(|it| Some(it) != before)
        };
        self.collect_changes(objects, now, user, acl, &|object, before| {
            Some(kinds::rejected_status(object, before, &of(object.metadata()), now))
        })
    }

    fn collect_changes(
        &mut self,
        objects: &Objects,
        now: Timestamp,
        user: impl Fn(&MqttUser, Option<&MqttUserStatus>) -> Option<MqttUserStatus>,
        acl: impl Fn(&MqttAcl, Option<&MqttAclStatus>) -> Option<MqttAclStatus>,
        integration: NextStatus<'_>,
    ) -> Changes {
        self.users.retain(objects.all_users());
        self.acls.retain(objects.all_acls());
        self.declared.retain(objects.integrations().iter());
        let users = objects.users.iter().filter(|user| user.metadata.deletion_timestamp.is_none());
        let users = users.filter_map(|object| {
            let before = self.users.latest_status(&object.metadata, object.status.as_ref());
            Some(Change::new(object, before, user(object, before)?))
        });
        let acls = objects.acls.iter().filter(|acl| acl.metadata.deletion_timestamp.is_none());
        let acls = acls.filter_map(|object| {
            let before = self.acls.latest_status(&object.metadata, object.status.as_ref());
            Some(Change::new(object, before, acl(object, before)?))
        });
        let declared = objects.integrations().iter().filter_map(|object| {
            let shown = object.status();
            let before = self.declared.latest_status(object.metadata(), shown.as_ref());
            let after = integration(object, before).filter(|after| Some(after) != before)?;
            Some(Change::new(object, before, after))
        });
        let rejected_users = objects.rejected.users.iter().filter_map(|(object, problem)| {
            let before = self.users.latest_status(&object.metadata, object.status.as_ref());
            let after = user_status::rejected_status(object, before, problem, now);
            (Some(&after) != before).then(|| Change::new(object, before, after))
        });
        let rejected_acls = objects.rejected.acls.iter().filter_map(|(object, problem)| {
            let before = self.acls.latest_status(&object.metadata, object.status.as_ref());
            let after = acl_status::rejected_status(object, before, problem, now);
            (Some(&after) != before).then(|| Change::new(object, before, after))
        });
        Changes {
            acls: acls.chain(rejected_acls.take(BATCH)).collect(),
            users: select_batch(users.chain(rejected_users)),
            declared: declared.collect(),
        }
    }

    /// Writes statuses and emits Events. Returns the number written.
    pub(super) async fn write(
        &mut self,
        scope: &Scope,
        cluster: Option<&MqttCluster>,
        mut changes: Changes,
    ) -> usize {
        let mut written = vec![write_all(scope, changes.acls, &mut self.acls).await];
        // Targets get their statuses before the objects that reference them.
        for kind in DECLARED.iter() {
            let of_kind: Vec<_> =
                changes.declared.extract_if(.., |it| it.object.kind() == kind.name()).collect();
            let wanted = of_kind.len();
            let (count, news) = write_all(scope, of_kind, &mut self.declared).await;
            if count < wanted {
                self.failed_at = Some(Instant::now());
            }
            written.push((count, news));
        }
        written.push(write_all(scope, changes.users, &mut self.users).await);
        let count = written.iter().map(|(count, _)| count).sum();
        let said = written.into_iter().flat_map(|(_, news)| news).collect();
        self.events.publish(scope, cluster, said).await;
        count
    }
}

/// The statuses that differ.
#[derive(Debug)]
pub(super) struct Changes {
    users: Vec<Change<Arc<MqttUser>, MqttUserStatus>>,
    acls: Vec<Change<Arc<MqttAcl>, MqttAclStatus>>,
    declared: Vec<Change<Object, Status>>,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn len(&self) -> usize {
        self.users.len() + self.acls.len() + self.declared.len()
    }
}

/// Selects a batch. Objects that already have a status come first, because users are waiting to see
/// their edits.
fn select_batch<K, S>(changes: impl Iterator<Item = Change<K, S>>) -> Vec<Change<K, S>> {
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
    object: K,
    after: S,
    event: Option<operator_core::events::StatusEvent>,
    /// Whether the object had no status.
    is_first: bool,
}

impl<K: Clone, S> Change<K, S>
where
    for<'a> StatusView<'a>: From<&'a S>,
{
    fn new(object: &K, before: Option<&S>, after: S) -> Self {
        let before = before.map(StatusView::from).unwrap_or_default();
        let event = event_for_change(before, StatusView::from(&after));
        Self { object: object.clone(), after, event, is_first: before.is_empty() }
    }
}

/// A status write. It returns an object reference for the Event.
type Write<'a> = BoxFuture<'a, Result<ObjectReference, Error>>;

/// An object whose status is written.
trait Subject {
    fn head(&self) -> &ObjectMeta;
    fn write<'a>(&'a self, scope: &'a Scope, status: &'a (impl Serialize + Sync)) -> Write<'a>;
}

impl<K: Namespaced> Subject for Arc<K> {
    fn head(&self) -> &ObjectMeta {
        self.meta()
    }

    fn write<'a>(&'a self, scope: &'a Scope, status: &'a (impl Serialize + Sync)) -> Write<'a> {
        write_status(scope, &**self, status).map(|done| done.map(|()| self.object_ref(&()))).boxed()
    }
}

impl Subject for Object {
    fn head(&self) -> &ObjectMeta {
        self.metadata()
    }

    fn write<'a>(&'a self, scope: &'a Scope, status: &'a (impl Serialize + Sync)) -> Write<'a> {
        let typed = each_declared!(K => self.downcast::<K>().map(|it| it.write(scope, status)));
        typed.into_iter().flatten().next().expect("the caches contain only declared kinds")
    }
}

/// Writes statuses. Returns the number written, and their Events.
async fn write_all<K, S>(
    scope: &Scope,
    changes: Vec<Change<K, S>>,
    written: &mut Written<S>,
) -> (usize, Vec<ObjectChange>)
where
    K: Subject,
    S: Serialize + Sync,
{
    let writes = changes.into_iter().map(|change| async move {
        match change.object.write(scope, &change.after).await {
            Ok(reference) => Some((change, reference)),
            Err(error) => {
                tracing::warn!(error = error.causes(), "cannot write a status");
                None
            }
        }
    });
    let mut writes = futures::stream::iter(writes).buffer_unordered(WRITES_AT_ONCE);
    let (mut count, mut said) = (0, Vec::new());
    while let Some(change) = writes.next().await {
        let Some((Change { object, after, event, .. }, reference)) = change else { continue };
        count += 1;
        said.extend(event.map(|event| (reference, event)));
        let ObjectMeta { uid, resource_version, .. } = object.head();
        written.0.extend(uid.clone().map(|uid| (uid, (resource_version.clone(), after))));
    }
    (count, said)
}
