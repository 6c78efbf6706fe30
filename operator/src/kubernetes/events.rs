//! Publishes Kubernetes Events. IO; a failed write is only logged.

use k8s_openapi::api::core::v1::{ObjectReference, Secret};
use kube::Resource;
use kube::runtime::events::{Event, EventType};
use operator_api::MqttCluster;
use operator_core::cluster::ValidatedCluster;
use operator_core::events::StatusEvent;
use operator_pki::IssueReason;

use super::error::format_error;
use super::scope::Scope;

/// The longest note that Kubernetes accepts, in bytes.
const NOTE_LENGTH_MAX: usize = 1024;

/// Publishes a Normal Event. `related` is a second affected object.
///
/// Events with the same object, reason and related object are merged for a few minutes, and keep
/// the first note. So set `related` to keep Events about different objects apart.
pub(super) async fn publish_normal(
    scope: &Scope,
    object: &impl Resource<DynamicType = ()>,
    related: Option<ObjectReference>,
    reason: &str,
    note: &str,
) {
    let event = event(EventType::Normal, related, reason, note);
    publish(scope, &object.object_ref(&()), event).await;
}

/// Publishes a Warning Event; `related` as for [`publish_normal`].
pub(super) async fn publish_warning(
    scope: &Scope,
    object: &impl Resource<DynamicType = ()>,
    related: Option<ObjectReference>,
    reason: &str,
    note: &str,
) {
    let event = event(EventType::Warning, related, reason, note);
    publish(scope, &object.object_ref(&()), event).await;
}

/// Publishes the Event for a status change.
pub(super) async fn publish_status_event(
    scope: &Scope,
    reference: &ObjectReference,
    news: &StatusEvent,
) {
    let type_ = if news.is_problem { EventType::Warning } else { EventType::Normal };
    publish(scope, reference, event(type_, None, &news.reason, &news.note)).await;
}

/// Publishes the Event for an issued certificate.
pub(super) async fn certificate_issued(
    scope: &Scope,
    cluster: &ValidatedCluster,
    secret: &str,
    reason: &IssueReason,
) {
    let related = reference::<Secret>(&cluster.namespace, secret);
    let note = format!("issued the certificate in Secret {secret}: {reason}");
    let event = event(EventType::Normal, Some(related), "CertificateIssued", &note);
    // Keep the initial issue and a replacement as separate Events.
    let event = Event { action: reason.as_str().to_owned(), ..event };
    publish(scope, &cluster_reference(cluster), event).await;
}

/// Publishes the Event for a CA rotation step.
pub(super) async fn ca_rotation_step(
    scope: &Scope,
    cluster: &ValidatedCluster,
    news: &operator_pki::RotationEvent,
) {
    let note = news.to_string();
    tracing::info!(namespace = cluster.namespace, name = cluster.name, "{note}");
    let event = event(EventType::Normal, None, news.reason(), &note);
    // The same step for other CAs is another Event.
    let action = format!("Rotate {:.8}", super::apply::digest(&note.into()));
    publish(scope, &cluster_reference(cluster), Event { action, ..event }).await;
}

/// Publishes a Warning about a cluster. Each note is a separate Event.
pub(super) async fn cluster_warning(
    scope: &Scope,
    cluster: &MqttCluster,
    reason: &str,
    note: &str,
) {
    let action = format!("Report {:.8}", super::apply::digest(&note.into()));
    let event = Event { action, ..event(EventType::Warning, None, reason, note) };
    publish(scope, &cluster.object_ref(&()), event).await;
}

/// Publishes the Event for data whose definition was removed.
pub(super) async fn data_orphaned(scope: &Scope, cluster: &ValidatedCluster, note: &str) {
    let event = event(EventType::Warning, None, "DataOrphaned", note);
    // Each orphan has its own Event.
    let action = format!("Orphan {:.8}", super::apply::digest(&note.into()));
    publish(scope, &cluster_reference(cluster), Event { action, ..event }).await;
}

/// Publishes one Event for a batch of replaced credentials, which starts with `user`.
pub(super) async fn credentials_replaced(
    scope: &Scope,
    cluster: &ValidatedCluster,
    user: &str,
    note: &str,
) {
    let related = reference::<operator_api::MqttUser>(&cluster.namespace, user);
    let event = event(EventType::Warning, Some(related), "CredentialsReplaced", note);
    publish(scope, &cluster_reference(cluster), event).await;
}

/// Publishes the Event for a batch of restored credentials.
pub(super) async fn credentials_restored(scope: &Scope, cluster: &ValidatedCluster, note: &str) {
    let event = event(EventType::Normal, None, "CredentialsRestored", note);
    let action = format!("Restore {:.8}", super::apply::digest(&note.into()));
    publish(scope, &cluster_reference(cluster), Event { action, ..event }).await;
}

fn cluster_reference(cluster: &ValidatedCluster) -> ObjectReference {
    ObjectReference {
        uid: Some(cluster.uid.clone()),
        ..reference::<MqttCluster>(&cluster.namespace, &cluster.name)
    }
}

/// A reference to an Event's related object.
pub(super) fn reference<K>(namespace: &str, name: &str) -> ObjectReference
where
    K: Resource<DynamicType = ()>,
{
    ObjectReference {
        api_version: Some(K::api_version(&()).into_owned()),
        kind: Some(K::kind(&()).into_owned()),
        name: Some(name.to_owned()),
        namespace: Some(namespace.to_owned()),
        ..ObjectReference::default()
    }
}

fn event(type_: EventType, related: Option<ObjectReference>, reason: &str, note: &str) -> Event {
    let end = (0..=note.len().min(NOTE_LENGTH_MAX)).rev().find(|at| note.is_char_boundary(*at));
    Event {
        type_,
        reason: reason.to_owned(),
        note: Some(note[..end.unwrap_or(0)].to_owned()),
        action: "Reconcile".into(),
        secondary: related,
    }
}

async fn publish(scope: &Scope, regarding: &ObjectReference, event: Event) {
    if let Err(error) = scope.recorder.publish(&event, regarding).await {
        let error = format_error(&error);
        tracing::warn!(reason = event.reason, error, "could not write an Event");
    }
}
