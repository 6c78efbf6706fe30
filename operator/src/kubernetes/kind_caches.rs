//! The caches of MqttSinks, MqttRules and MqttBridges. IO.
//!
//! Nothing waits for them, because their CRDs or the operator's rights may not be installed yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kube::ResourceExt as _;
use kube::runtime::reflector::Store;
use operator_api::{Integration, MqttBridge, MqttRule, MqttSink};

use super::cache::{Cached, Change, Seen, Watches};
use super::rights::Rights;
use super::scope::ClusterKey;

/// The three caches.
#[derive(Clone)]
pub(crate) struct KindCaches {
    sinks: Cache<MqttSink>,
    bridges: Cache<MqttBridge>,
    rules: Cache<MqttRule>,
}

impl KindCaches {
    /// Starts the watches. Each edit wakes the worker of its cluster.
    pub(super) fn watch(watches: &mut Watches, rights: &Arc<Rights>) -> Self {
        Self {
            sinks: Cache::watch(watches, rights, Integration::Sink),
            bridges: Cache::watch(watches, rights, Integration::Bridge),
            rules: Cache::watch(watches, rights, Integration::Rule),
        }
    }

    /// The objects of a cluster that are not being deleted; `None` until each kind was listed.
    pub(super) fn of(&self, key: &ClusterKey) -> Option<Vec<Integration>> {
        Some([self.sinks.of(key)?, self.bridges.of(key)?, self.rules.of(key)?].concat())
    }

    /// The number of objects of each kind.
    pub(super) fn counts(&self) -> [(&'static str, usize); 3] {
        [
            ("MqttSink", self.sinks.store.len()),
            ("MqttBridge", self.bridges.store.len()),
            ("MqttRule", self.rules.store.len()),
        ]
    }
}

#[derive(Clone)]
struct Cache<K: Cached> {
    store: Store<K>,
    is_listed: Arc<AtomicBool>,
    wrap: fn(Arc<K>) -> Integration,
}

impl<K: Cached> Cache<K> {
    fn watch(watches: &mut Watches, rights: &Arc<Rights>, wrap: fn(Arc<K>) -> Integration) -> Self {
        let is_listed = Arc::new(AtomicBool::new(false));
        let (listed, rights, seen) = (Arc::clone(&is_listed), Arc::clone(rights), Seen::new());
        let store = watches.cache(None, move |change: &Change<'_, K>| {
            let (Change::Seen(object) | Change::Gone(object)) = change else {
                listed.store(true, Ordering::Release);
                return rights.wake_known();
            };
            if seen.is_news(change)
                && let Some(namespace) = object.namespace()
            {
                let name = wrap(Arc::new(K::clone(object))).cluster().to_owned();
                rights.wake(&ClusterKey { namespace, name });
            }
        });
        Self { store, is_listed, wrap }
    }

    fn of(&self, key: &ClusterKey) -> Option<Vec<Integration>> {
        self.is_listed.load(Ordering::Acquire).then(|| {
            let here = self.store.state_filter(|object| {
                let metadata = object.meta();
                metadata.namespace.as_ref() == Some(&key.namespace)
                    && metadata.deletion_timestamp.is_none()
            });
            here.into_iter().map(self.wrap).filter(|object| object.cluster() == key.name).collect()
        })
    }
}
