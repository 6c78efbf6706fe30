//! The caches of the declared kinds. IO.
//!
//! Nothing waits for them, because their CRDs or RBAC rules may not be installed yet.

use std::sync::Arc;

use kube::ResourceExt as _;
use kube::runtime::reflector::Store;
use operator_api::each_declared;
use operator_api::kinds::{Kind, Namespaced};
use operator_core::kinds::{AnyObject as _, Declared, Object};
use parking_lot::Mutex;

use super::access_control::AccessControl;
use super::cache::{Change, ChangeFilter, Watches};
use super::scope::ClusterKey;

/// One cache for each kind.
#[derive(Clone)]
pub(crate) struct KindCaches(Vec<Arc<dyn AnyCache>>);

impl KindCaches {
    /// Starts the watches.
    pub(super) fn watch(watches: &mut Watches, permissions: &Arc<AccessControl>) -> Self {
        Self(each_declared!(K => watch::<K>(watches, permissions)).into())
    }

    /// The objects of a cluster that are not being deleted, and the kinds that can't be listed. It
    /// is `None` until each kind was tried.
    pub(super) fn of(&self, key: &ClusterKey) -> Option<(Vec<Object>, Vec<&'static str>)> {
        let (mut objects, mut unlisted) = (Vec::new(), Vec::new());
        for cache in &self.0 {
            match cache.listing() {
                Listing::Awaited => return None,
                Listing::Failed => unlisted.push(cache.count().0),
                Listing::Done => objects.extend(cache.of(key)),
            }
        }
        Some((objects, unlisted))
    }

    /// The number of objects of each kind.
    pub(super) fn counts(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.0.iter().map(|cache| cache.count())
    }
}

/// The progress of a kind's initial list. It only advances.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Listing {
    Awaited,
    Failed,
    Done,
}

trait AnyCache: Send + Sync {
    fn listing(&self) -> Listing;
    fn of(&self, key: &ClusterKey) -> Vec<Object>;
    fn count(&self) -> (&'static str, usize);
}

struct Cache<K: Declared> {
    store: Store<K>,
    listing: Arc<Mutex<Listing>>,
}

fn watch<K: Declared>(
    watches: &mut Watches,
    permissions: &Arc<AccessControl>,
) -> Arc<dyn AnyCache> {
    let listing = Arc::new(Mutex::new(Listing::Awaited));
    let noted = Arc::clone(&listing);
    let key =
        |it: &K| Some(ClusterKey { namespace: it.namespace()?, name: it.inputs().cluster.into() });
    let store = watch_dependents(watches, permissions, key, move |now| {
        let mut noted = noted.lock();
        *noted = now.max(*noted);
    });
    Arc::new(Cache { store, listing })
}

/// Caches a kind whose objects reference a cluster. Each edit wakes that cluster's worker.
pub(super) fn watch_dependents<K: Namespaced>(
    watches: &mut Watches,
    permissions: &Arc<AccessControl>,
    cluster: fn(&K) -> Option<ClusterKey>,
    on_listed: impl Fn(Listing) + Send + 'static,
) -> Store<K> {
    let (permissions, seen) = (Arc::clone(permissions), ChangeFilter::new());
    watches.cache(None, move |change: &Change<'_, K>| {
        let (Change::Seen(object) | Change::Gone(object)) = change else {
            on_listed(if matches!(change, Change::Failed) {
                Listing::Failed
            } else {
                Listing::Done
            });
            return permissions.wake_all_workers();
        };
        if seen.is_relevant(change)
            && let Some(key) = cluster(object)
        {
            permissions.wake(&key);
        }
    })
}

impl<K: Declared> AnyCache for Cache<K> {
    fn listing(&self) -> Listing {
        *self.listing.lock()
    }

    fn of(&self, key: &ClusterKey) -> Vec<Object> {
        let here = self.store.state_filter(|object| {
            let metadata = object.meta();
            metadata.namespace.as_ref() == Some(&key.namespace)
                && metadata.deletion_timestamp.is_none()
                && object.inputs().cluster == key.name
        });
        here.iter().map(|object| object.share()).collect()
    }

    fn count(&self) -> (&'static str, usize) {
        (Kind::of::<K>().name(), self.store.len())
    }
}
