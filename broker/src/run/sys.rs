//! Starts `$SYS` publishing on the main thread.

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_config::Config;

use super::Broker;
use crate::sys::{SysParts, SysTree, run};
use crate::worker::WorkerShared;
use broker_cluster::inter_thread::ListenerCounters;

/// Overlays the `$SYS` values on the workers' retained messages; `None` if disabled.
pub(super) fn attach_sys_tree(config: &Config, shared: &mut WorkerShared) -> Option<Arc<SysTree>> {
    if config.sys.interval_seconds == 0 {
        return None;
    }
    let tree = Arc::new(SysTree::new(Arc::clone(&shared.retained)));
    shared.retained = Arc::clone(&tree) as _;
    Some(tree)
}

/// Starts publishing the values, if enabled.
pub(super) fn start(
    broker: &mut Broker,
    config: &Config,
    tree: Option<Arc<SysTree>>,
    version: &'static str,
    started: Instant,
    listeners: Vec<Arc<ListenerCounters>>,
) {
    let Some(tree) = tree else { return };
    broker.tasks.spawn(run(SysParts {
        interval: Duration::from_secs(config.sys.interval_seconds.into()),
        version,
        started,
        raft: broker.cluster.raft.clone(),
        totals: broker.cluster.totals.clone(),
        is_member: config.cluster.is_some(),
        workers: broker.workers.handles(),
        listeners,
        tree,
    }));
}
