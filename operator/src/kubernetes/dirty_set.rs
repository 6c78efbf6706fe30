//! The set of clusters that need a reconcile, which coalesces bursts of changes. IO.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::scope::ClusterKey;

/// Clusters that need a reconcile. Clones share one set, which is bounded by the number of
/// referenced clusters.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirtySet {
    keys: Arc<Mutex<BTreeSet<ClusterKey>>>,
    notify: Arc<Notify>,
}

impl DirtySet {
    /// Marks a cluster as changed.
    pub(crate) fn mark(&self, key: ClusterKey) {
        self.keys.lock().insert(key);
        self.notify.notify_one();
    }

    /// Waits for a changed cluster and removes it from the set. One reader at a time.
    pub(crate) async fn next(&self) -> ClusterKey {
        loop {
            let first = self.keys.lock().pop_first();
            match first {
                Some(key) => return key,
                None => self.notify.notified().await,
            }
        }
    }

    /// An endless stream of changed clusters. After the first, changes are batched for `pause`, so
    /// a burst neither causes one reconcile each nor postpones them indefinitely.
    pub(crate) fn into_stream(
        self,
        pause: Duration,
    ) -> impl Stream<Item = ClusterKey> + Send + 'static {
        let batches = futures::stream::unfold(self, move |set| async move {
            let first = set.next().await;
            tokio::time::sleep(pause).await;
            let mut batch = std::mem::take(&mut *set.keys.lock());
            batch.insert(first);
            Some((futures::stream::iter(batch), set))
        });
        batches.flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_burst_of_changes_is_coalesced_into_one() {
        let set = DirtySet::default();
        let key = |name: &str| ClusterKey { namespace: "iot".into(), name: name.into() };
        for _ in 0..1000 {
            set.mark(key("a"));
        }
        set.mark(key("b"));
        assert_eq!(set.next().await, key("a"));
        assert_eq!(set.next().await, key("b"));
        let empty = tokio::time::timeout(std::time::Duration::from_millis(1), set.next()).await;
        assert!(empty.is_err());
    }
}
