//! Resource usage against limits, for `GET /v1/status`.

use std::sync::Arc;

use broker_admin_api::{Fill, Usage};
use broker_config::Config;
use broker_core::budget::Load;

use super::{AdminContext, AdminParts};
use broker_cluster::inter_thread::{Admission, ListenerCounters, MemoryCounters};

/// The active limits and their counters.
pub(super) struct Gauges {
    pub(super) config: Arc<Config>,
    listeners: Vec<(String, Arc<ListenerCounters>)>,
    admission: Arc<Admission>,
    memory: Arc<MemoryCounters>,
}

impl Gauges {
    pub(super) fn of(parts: &AdminParts) -> Self {
        Self {
            config: Arc::clone(&parts.config),
            listeners: parts.listeners.clone(),
            admission: Arc::clone(&parts.admission),
            memory: Arc::clone(&parts.memory),
        }
    }

    fn connections(&self) -> Fill {
        let listeners = self.listeners.iter().filter_map(|(name, counters)| {
            let listener = self.config.listeners.iter().find(|listener| listener.name == *name)?;
            Some(Fill { used: counters.connections(), max: listener.limits.connections.into() })
        });
        let max = self.admission.limits().connections;
        fullest(listeners.chain([Fill { used: self.admission.read().open, max }]))
    }

    /// The size is read each time, because a volume can grow.
    fn disk(&self, is_low: bool) -> Fill {
        let Ok(disk) = rustix::fs::statvfs(&self.config.data_dir) else { return Fill::default() };
        let used = disk.f_blocks.saturating_sub(disk.f_bfree).saturating_mul(disk.f_frsize);
        let max = used.saturating_add(disk.f_bavail.saturating_mul(disk.f_frsize));
        Fill { used: if is_low { max } else { used }, max }
    }
}

/// What the in-memory sessions count towards their total limit.
pub(super) fn in_memory_load(context: &AdminContext) -> Load {
    let engines = context.workers.iter().map(|worker| worker.counters.read().engine);
    engines.fold(Load::default(), |sum, it| {
        sum + Load { count: it.queued_messages, bytes: it.charged_bytes }
    })
}

/// Compares each counter with its limit.
pub(super) fn read_usage(context: &AdminContext) -> Usage {
    let (gauges, raft) = (&context.gauges, &context.raft);
    let Config { sessions, retained, .. } = &*gauges.config;
    let (durable, kept) = (raft.state().totals(), raft.retained().totals());
    let Load { count: messages, bytes } = in_memory_load(context);
    let fill = |used, max| Fill { used, max };
    let memory = gauges.memory.read();
    let is_disk_low = *raft.watch_disk_low().borrow();
    Usage {
        connections: gauges.connections(),
        sessions: Fill { used: durable.sessions, max: sessions.durable_max },
        queued_messages: fill(messages.max(durable.messages), sessions.queued_messages_total_max),
        queued_bytes: fullest([
            fill(bytes, sessions.queued_bytes_total_max),
            fill(raft.state().queue_use().bytes, sessions.durable_bytes_max),
        ]),
        retained_messages: Fill { used: kept.messages, max: retained.messages_max },
        retained_bytes: fill(kept.bytes, retained.bytes_max),
        memory: Fill { used: memory.resident, max: memory.budget },
        disk: gauges.disk(is_disk_low),
    }
}

fn fullest(fills: impl IntoIterator<Item = Fill>) -> Fill {
    fills.into_iter().max_by_key(|fill| (fill.percent(), fill.used)).unwrap_or_default()
}
