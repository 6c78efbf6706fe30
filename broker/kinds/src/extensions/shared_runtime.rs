//! The runtime shared by all extensions: the thread pool and the host services for guests.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use broker_admin_api::{ExtensionLevel, ExtensionLine};
use broker_cluster::feeds::Feeds;
use broker_cluster::inter_thread::{Clock, ReadinessGate};
use broker_cluster::raft::RaftGroup;
use broker_config::{Config, ExtensionLimits};
use broker_core::cluster_state::RetainedStore;
use broker_core::codec::DecodeLimits;
use broker_core::state::ReplicatedState;
use broker_extension::HostEnv;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, mpsc};

use super::Disconnection;
use super::memory_budget::MemoryBudget;
use super::publisher::PublishQueue;
use crate::STACK_BYTES;

/// Maximum threads for slow calls. There is one per two workers, leaving workers most cores.
const THREADS_MAX: usize = 8;

/// The broker in which extensions run.
#[derive(Clone)]
pub struct ExtensionEnv {
    /// The configuration.
    pub config: Arc<Config>,
    /// The broker's name.
    pub name: String,
    /// The number of worker threads.
    pub workers: usize,
    /// The memory of the process in bytes, if it is known.
    pub budget: Option<u64>,
    /// The broker's clock.
    pub clock: Clock,
    /// The Raft group.
    pub raft: RaftGroup,
    /// The integration queues.
    pub feeds: Feeds,
    /// Open while the broker accepts clients.
    pub gate: ReadinessGate,
}

pub(super) struct Platform {
    pub(super) env: ExtensionEnv,
    pub(super) threads: Handle,
    pub(super) publish_queue: PublishQueue,
    pub(super) memory: MemoryBudget,
    pub(super) disconnects: mpsc::Sender<Disconnection>,
    /// Serialises dry runs, because each needs its own instance and thread.
    pub(super) dry_run_lock: Arc<Mutex<()>>,
    retained: Arc<RetainedStore>,
    state: Arc<ReplicatedState>,
    /// The last time that a guest has read.
    last_ns: AtomicU64,
}

impl Platform {
    /// Starts the threads. They end with the process.
    pub(super) fn start(
        env: ExtensionEnv,
        disconnects: mpsc::Sender<Disconnection>,
    ) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads((env.workers / 2).clamp(1, THREADS_MAX))
            .thread_name("extension")
            // Schema validation of extension messages runs on these threads.
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .build()?;
        let threads = Box::leak(Box::new(runtime)).handle().clone();
        let publish_queue = PublishQueue::start(&threads, env.feeds.clone());
        let (state, last_ns) = (env.raft.state(), AtomicU64::new(0));
        let (retained, dry_run_lock) = (env.raft.retained(), Arc::default());
        Ok(Self {
            memory: MemoryBudget::new(env.budget),
            env,
            threads,
            publish_queue,
            disconnects,
            dry_run_lock,
            retained,
            state,
            last_ns,
        })
    }

    /// The limits for messages that extensions publish.
    pub(super) fn limits(&self) -> DecodeLimits {
        let mqtt = &self.env.config.mqtt;
        DecodeLimits {
            packet_bytes_max: mqtt.packet_bytes_max as usize,
            topic_levels_max: mqtt.topic_levels_max as usize,
            ..DecodeLimits::default()
        }
    }
}

/// An extension's instance limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Instances {
    pub(super) total: usize,
    /// The part of the total that is always left for slow calls.
    pub(super) pooled: usize,
    /// Whether each worker may keep one between calls. Otherwise it borrows one for each call.
    pub(super) workers_keep: bool,
}

/// Allows `limits.concurrency` instances within a quarter of `budget`, and one more per worker
/// within half of it. Whether the extension loads does not depend on the number of workers.
pub(super) fn instance_limits(
    limits: &ExtensionLimits,
    workers: usize,
    budget: Option<u64>,
) -> Result<Instances, String> {
    let fit = budget.map_or(usize::MAX, |bytes| (bytes / u64::from(limits.memory_bytes)) as usize);
    let pooled = (fit / 4).min(limits.concurrency as usize);
    if pooled == 0 {
        return Err(format!(
            "an instance of {} MiB doesn't fit into a quarter of the broker's memory: lower the \
             extension's memory limit, or give the broker more memory",
            limits.memory_bytes >> 20
        ));
    }
    let total = (pooled + workers).min(fit / 2);
    Ok(Instances { total, pooled, workers_keep: total == pooled + workers })
}

impl HostEnv for Platform {
    fn broker(&self) -> &str {
        &self.env.name
    }

    fn is_leader(&self) -> bool {
        self.env.raft.leadership().borrow().leader == Some(self.env.raft.node_id())
    }

    fn now_ns(&self) -> u64 {
        // Guests also measure durations with it, so it must not follow a date that jumps back.
        let (time, (monotonic, nanos)) = (self.state.time(), self.env.clock.precise_now());
        let millis = time.id_millis(time.at(monotonic)).0;
        let now = millis.saturating_mul(1_000_000).saturating_add(nanos);
        // While drift is corrected, a millisecond repeats.
        let later = |last: u64| if last / 1_000_000 == millis { last.max(now) } else { now };
        let last = self.last_ns.try_update(Relaxed, Relaxed, |last| Some(later(last)));
        last.map_or(now, later)
    }

    fn random(&self, bytes: &mut [u8]) -> bool {
        SystemRandom::new().fill(bytes).is_ok()
    }

    fn retained(&self, topic: &str) -> Option<Vec<u8>> {
        let message = self.retained.message(topic)?;
        let publish =
            message.as_publish().filter(|_| message.expires_at() > self.env.raft.now())?;
        Some(publish.payload.to_vec())
    }

    fn log(&self, extension: &str, ExtensionLine { level, text, .. }: &ExtensionLine) {
        match level {
            ExtensionLevel::Debug => {
                tracing::debug!(extension, text, "extension log")
            }
            ExtensionLevel::Info => tracing::info!(extension, text, "extension log"),
            // An extension's error is not a broker error, so cap the level.
            _ => tracing::warn!(extension, text, "extension log"),
        }
    }
}

#[test]
fn instances_use_at_most_half_of_the_memory_with_any_number_of_workers() {
    let of =
        |workers, mib: u64| instance_limits(&ExtensionLimits::DEFAULT, workers, Some(mib << 20));
    for (workers, mib, total, pooled, workers_keep) in [
        (2, 4_096, 10, 8, true),
        (32, 4_096, 40, 8, true),
        (2, 256, 6, 4, true),
        (32, 256, 8, 4, false),
        (1, 64, 2, 1, true),
        (32, 64, 2, 1, false),
    ] {
        assert_eq!(of(workers, mib), Ok(Instances { total, pooled, workers_keep }));
    }
    assert!(of(1, 63).unwrap_err().starts_with("an instance of 16 MiB doesn't fit"));
}
