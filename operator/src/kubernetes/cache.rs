//! Object caches: one watch per kind, with unused fields pruned. IO.

use std::hash::Hash;

use futures::{FutureExt as _, StreamExt as _};
use kube::{Client, Resource, ResourceExt};
use kube_runtime::reflector::{self, Store, store};
use kube_runtime::watcher::{Config, Event};
use operator_api::kinds::Namespaced;
use operator_core::policy::Editor;
use tokio::task::JoinSet;

use super::error::{CRDS_MISSING, format_watch_error, is_crd_missing};
use super::watch::watch;

/// The annotation that kubectl writes, as large as the object itself.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The page size of list requests.
const PAGE: u32 = 500;
/// The watch timeout in seconds, after which the watch is resumed. A stalled watch is abandoned 5 s
/// later.
const WATCH_SECONDS: u32 = 54;

/// The settings of every watch.
pub(super) fn watch_config() -> Config {
    Config::default().page_size(PAGE).timeout(WATCH_SECONDS)
}

/// Starts watches of one namespace or of all.
pub(super) struct Watches {
    kube_client: Client,
    namespace: Option<String>,
    tasks: JoinSet<()>,
}

impl Watches {
    pub(super) fn new(kube_client: Client, namespace: Option<String>) -> Self {
        Self { kube_client, namespace, tasks: JoinSet::new() }
    }

    /// The tasks that update the caches. Dropping them stops the watches.
    pub(super) fn into_tasks(self) -> JoinSet<()> {
        self.tasks
    }

    /// Caches the objects that match a label selector. Calls `on_event` for each creation, update
    /// or deletion, after updating the cache.
    pub(super) fn cache<K, F>(&mut self, labels: Option<&str>, on_event: F) -> Store<K>
    where
        K: Namespaced,
        F: Fn(&Change<'_, K>) + Send + 'static,
    {
        self.cache_as(labels, K::clone, on_event)
    }

    /// Like [`Watches::cache`], but stores the result of `keep` for each object.
    pub(super) fn cache_as<K, P, F>(
        &mut self,
        labels: Option<&str>,
        mut keep: impl FnMut(&K) -> P + Send + 'static,
        on_event: F,
    ) -> Store<P>
    where
        K: Namespaced,
        P: reflector::Lookup<DynamicType = ()> + Clone + Send + Sync + 'static,
        F: Fn(&Change<'_, K>) + Send + 'static,
    {
        let mut config = watch_config();
        if let Some(labels) = labels {
            config = config.labels(labels);
        }
        let (reader, mut writer) = store();
        let kind = K::kind(&()).into_owned();
        let mut events = watch::<K>(&self.kube_client, self.namespace.as_deref(), config);
        let follow = async move {
            while let Some(event) = events.next().await {
                if event.is_err() && is_declared(&kind) {
                    on_event(&Change::Failed);
                }
                match event {
                    Ok(event) => {
                        let event = event.modify(strip_unused_fields);
                        writer.apply_watcher_event(&map_event(&event, &mut keep));
                        notify(&event, &on_event);
                    }
                    Err(error) if is_crd_missing::<K>(&error) && is_optional(&kind) => {
                        tracing::info!(kind, "this kind is disabled until the CRDs are upgraded");
                    }
                    Err(error) if is_crd_missing::<K>(&error) => {
                        tracing::warn!(kind, "{CRDS_MISSING}");
                    }
                    Err(error) => {
                        let error = format_watch_error(&error);
                        tracing::warn!(kind, error, "watch failed; retrying");
                    }
                }
            }
        };
        self.tasks.spawn(follow.boxed());
        reader
    }
}

/// Whether the operator still runs without the CRD of a kind.
fn is_optional(kind: &str) -> bool {
    kind == "MqttBackup" || is_declared(kind)
}

fn is_declared(kind: &str) -> bool {
    operator_core::kinds::Kind::named(kind).is_some()
}

/// Maps an event's object through `keep`.
fn map_event<K, P>(event: &Event<K>, keep: &mut impl FnMut(&K) -> P) -> Event<P> {
    match event {
        Event::Apply(object) => Event::Apply(keep(object)),
        Event::Delete(object) => Event::Delete(keep(object)),
        Event::Init => Event::Init,
        Event::InitApply(object) => Event::InitApply(keep(object)),
        Event::InitDone => Event::InitDone,
    }
}

/// A change to a cached object.
pub(super) enum Change<'a, K> {
    /// The object was created or updated.
    Seen(&'a K),
    /// The object was deleted.
    Gone(&'a K),
    /// All objects were relisted, so any known object may have been deleted.
    Relisted,
    /// The list or the watch of a declared kind has failed, and is tried again.
    Failed,
}

/// Translates a watch event for a callback.
fn notify<K>(event: &Event<K>, on_event: &impl Fn(&Change<'_, K>)) {
    match event {
        Event::Apply(object) | Event::InitApply(object) => on_event(&Change::Seen(object)),
        Event::Delete(object) => on_event(&Change::Gone(object)),
        Event::InitDone => on_event(&Change::Relisted),
        Event::Init => {}
    }
}

/// Removes unused fields, which account for most of an object's size.
fn strip_unused_fields<K: Namespaced>(object: &mut K) {
    if K::group(&()) == operator_api::GROUP {
        Editor::condense(object.meta_mut());
    } else {
        object.managed_fields_mut().clear();
    }
    object.annotations_mut().remove(LAST_APPLIED);
}

/// Tracks the relevant parts of each object, to filter out status-only changes.
pub(super) struct ChangeFilter<K> {
    known: parking_lot::Mutex<std::collections::HashMap<String, u64>>,
    _kind: std::marker::PhantomData<fn(K)>,
}

impl<K: Resource<DynamicType = ()>> ChangeFilter<K> {
    pub(super) fn new() -> Self {
        Self { known: parking_lot::Mutex::default(), _kind: std::marker::PhantomData }
    }

    /// Whether a change affects more than the status.
    pub(super) fn is_relevant(&self, change: &Change<'_, K>) -> bool {
        use std::hash::{DefaultHasher, Hasher as _};
        let mut known = self.known.lock();
        let key = |object: &K| {
            format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any())
        };
        match change {
            Change::Relisted => true,
            Change::Failed => false,
            Change::Gone(object) => {
                known.remove(&key(object));
                true
            }
            Change::Seen(object) => {
                let mut hasher = DefaultHasher::new();
                let metadata = object.meta();
                metadata.uid.hash(&mut hasher);
                metadata.generation.hash(&mut hasher);
                metadata.labels.hash(&mut hasher);
                metadata.finalizers.hash(&mut hasher);
                metadata.deletion_timestamp.is_some().hash(&mut hasher);
                let now = hasher.finish();
                known.insert(key(object), now) != Some(now)
            }
        }
    }
}
