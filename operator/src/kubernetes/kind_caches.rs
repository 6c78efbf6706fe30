//! The caches of the declared kinds. IO.
//!
//! Nothing waits for them, because their CRDs or the operator's rights may not be installed yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kube::ResourceExt as _;
use kube::runtime::reflector::Store;
use operator_api::each_declared;
use operator_api::kinds::{Kind, Namespaced};
use operator_core::kinds::{AnyObject as _, Declared, Object};

use super::cache::{Change, Seen, Watches};
use super::rights::Rights;
use super::scope::ClusterKey;

/// One cache for each kind.
#[derive(Clone)]
pub(crate) struct KindCaches(Vec<Arc<dyn AnyCache>>);

impl KindCaches {
    /// Starts the watches.
    pub(super) fn watch(watches: &mut Watches, rights: &Arc<Rights>) -> Self {
        Self(each_declared!(K => watch::<K>(watches, rights)).into())
    }

    /// The objects of a cluster that are not being deleted; `None` until each kind was listed.
    pub(super) fn of(&self, key: &ClusterKey) -> Option<Vec<Object>> {
        Some(self.0.iter().map(|cache| cache.of(key)).collect::<Option<Vec<_>>>()?.concat())
    }

    /// The number of objects of each kind.
    pub(super) fn counts(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.0.iter().map(|cache| cache.count())
    }
}

trait AnyCache: Send + Sync {
    fn of(&self, key: &ClusterKey) -> Option<Vec<Object>>;
    fn count(&self) -> (&'static str, usize);
}

struct Cache<K: Declared> {
    store: Store<K>,
    is_listed: Arc<AtomicBool>,
}

fn watch<K: Declared>(watches: &mut Watches, rights: &Arc<Rights>) -> Arc<dyn AnyCache> {
    let is_listed = Arc::new(AtomicBool::new(false));
    let listed = Arc::clone(&is_listed);
    let key = |it: &K| Some(ClusterKey { namespace: it.namespace()?, name: it.cluster().into() });
    let store =
        watch_dependents(watches, rights, key, move || listed.store(true, Ordering::Release));
    Arc::new(Cache { store, is_listed })
}

/// Caches a kind whose objects name a cluster. Each edit wakes the worker of that cluster.
pub(super) fn watch_dependents<K: Namespaced>(
    watches: &mut Watches,
    rights: &Arc<Rights>,
    cluster: fn(&K) -> Option<ClusterKey>,
    on_listed: impl Fn() + Send + 'static,
) -> Store<K> {
    let (rights, seen) = (Arc::clone(rights), Seen::new());
    watches.cache(None, move |change: &Change<'_, K>| {
        let (Change::Seen(object) | Change::Gone(object)) = change else {
            on_listed();
            return rights.wake_known();
        };
        if seen.is_news(change)
            && let Some(key) = cluster(object)
        {
            rights.wake(&key);
        }
    })
}

impl<K: Declared> AnyCache for Cache<K> {
    fn of(&self, key: &ClusterKey) -> Option<Vec<Object>> {
        self.is_listed.load(Ordering::Acquire).then(|| {
            let here = self.store.state_filter(|object| {
                let metadata = object.meta();
                metadata.namespace.as_ref() == Some(&key.namespace)
                    && metadata.deletion_timestamp.is_none()
                    && object.cluster() == key.name
            });
            here.iter().map(|object| object.share()).collect()
        })
    }

    fn count(&self) -> (&'static str, usize) {
        (Kind::of::<K>().name(), self.store.len())
    }
}
