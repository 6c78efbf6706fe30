//! Watches the ConfigMaps that a cluster's objects reference. IO.
//!
//! Each has its own watch, so they need no label, and the operator reads no other ConfigMap.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube_runtime::WatchStreamExt as _;
use kube_runtime::watcher::{Event, watcher};
use operator_core::kinds::{ConfigMapData, Object, config_map_data};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::super::cache::watch_config;
use super::super::error::format_watch_error;

/// How long a reconcile waits for new watches. An unread ConfigMap then counts as missing.
const FIRST_READ_WITHIN: Duration = Duration::from_secs(5);

/// The watches by the ConfigMaps' names. A watch ends when it is dropped.
#[derive(Default)]
pub(super) struct ConfigMaps(HashMap<String, Watched>);

struct Watched {
    data: watch::Receiver<Option<ConfigMapData>>,
    _task: JoinSet<()>,
}

impl ConfigMaps {
    /// Watches exactly the ConfigMaps that `objects` reference. Each change notifies `wake`.
    pub(super) async fn watch_referenced(
        &mut self,
        api: Api<ConfigMap>,
        objects: &[Object],
        wake: &Arc<Notify>,
    ) {
        let mut names = BTreeSet::from_iter(objects.iter().flat_map(|object| object.config_maps()));
        self.0.retain(|name, _| names.remove(name.as_str()));
        let mut unread = Vec::new();
        for name in names {
            let ((sender, data), mut task) = (watch::channel(None), JoinSet::new());
            task.spawn(watch_config_map(api.clone(), name.to_owned(), sender, Arc::clone(wake)));
            unread.push(data.clone());
            self.0.insert(name.to_owned(), Watched { data, _task: task });
        }
        let deadline = Instant::now() + FIRST_READ_WITHIN;
        for mut data in unread {
            let _ = timeout_at(deadline, data.changed()).await;
        }
    }

    /// The entries of a ConfigMap as it was last seen.
    pub(super) fn get(&self, name: &str) -> Option<ConfigMapData> {
        self.0.get(name)?.data.borrow().clone()
    }
}

async fn watch_config_map(
    api: Api<ConfigMap>,
    name: String,
    data: watch::Sender<Option<ConfigMapData>>,
    wake: Arc<Notify>,
) {
    // Valid ConfigMap names contain no selector syntax.
    if name.contains([',', '=', '!', '\\']) {
        return;
    }
    let config = watch_config().fields(&format!("metadata.name={name}"));
    let (mut events, mut listed) = (watcher(api, config).default_backoff().boxed(), None);
    let tell = |map: Option<ConfigMap>| {
        data.send_replace(map.map(config_map_data));
        wake.notify_one();
    };
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init) => listed = None,
            Ok(Event::InitApply(map)) => listed = Some(map),
            Ok(Event::InitDone) => tell(listed.take()),
            Ok(Event::Apply(map)) => tell(Some(map)),
            Ok(Event::Delete(_)) => tell(None),
            Err(error) => {
                let error = format_watch_error(&error);
                tracing::warn!(kind = "ConfigMap", name, error, "watch failed; retrying");
            }
        }
    }
}
