//! Metrics for the length and age of session queues.

use std::time::{Duration, Instant};

use broker_core::state::{OldestQueued, QueueAges};
use broker_process::poison_free_lock::lock;

use super::Metrics;
use super::exposition::{Kind, Page, Written};

/// Minimum sampling interval. A sample reads every session, so frequent scrapes share one.
const SAMPLE_EVERY: Duration = Duration::from_secs(5);

/// The samples of earlier scrapes.
pub(super) struct Sampler {
    started: Instant,
    ages: QueueAges,
    oldest: OldestQueued,
    next: Duration,
}

impl Default for Sampler {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            ages: QueueAges::default(),
            oldest: OldestQueued::default(),
            next: Duration::ZERO,
        }
    }
}

impl Metrics {
    pub(super) fn write_queue_ages(&self, page: &mut Page) -> Written {
        let mut sampler = lock(&self.sampler);
        let now = sampler.started.elapsed();
        if now >= sampler.next {
            sampler.oldest = sampler.ages.sample(&self.parts.raft.state(), now);
            sampler.next = now + SAMPLE_EVERY;
        }
        let (limits, state, (messages, bytes)) =
            (self.parts.raft.session_limits(), self.parts.raft.state(), sampler.ages.longest);
        let percent = |used: u64, limit: u64| used.saturating_mul(100) / limit.max(1);
        let session = percent(messages, limits.messages_max).max(percent(bytes, limits.bytes_max));
        let messages_total_max = self.parts.config.sessions.queued_messages_total_max;
        let total = percent(state.queued_messages(), messages_total_max)
            .max(percent(state.queue_use().bytes, limits.bytes_total_max));
        page.family(
            Kind::Gauge,
            "durable_queue_used_percent",
            "Use of the queue limits by the fullest durable session, and by all sessions.",
            "limit",
            &[("session", session), ("total", total)],
        )?;
        let workers = self.worker_readings();
        let fullest =
            |at: usize| workers.iter().map(|it| it.engine.queue_used_percent[at]).fold(0, u64::max);
        page.family(
            Kind::Gauge,
            "memory_queue_used_percent",
            "Use of the queue limits by the fullest in-memory session, and by the fullest worker.",
            "limit",
            &[("session", fullest(0)), ("total", fullest(1))],
        )?;
        let OldestQueued { connected, offline } = sampler.oldest;
        page.family(
            Kind::Gauge,
            "durable_queue_age_seconds",
            "Lower bound on the age of the oldest message queued for a durable session.",
            "client",
            &[("connected", connected.as_secs()), ("away", offline.as_secs())],
        )
    }
}
