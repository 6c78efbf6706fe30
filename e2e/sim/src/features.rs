//! The features that a seed switches on. Pure.
//!
//! Each is chosen independently, as are the faults: a run without some reaches states that those
//! would prevent. Source: Groce et al., "Swarm Testing".

use crate::random::Random;
use crate::schemas::HookFault;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Features {
    /// One broker without a cluster, which has its own scenario.
    pub(crate) standalone: bool,
    /// Sessions are not durable.
    pub(crate) in_memory: bool,
    /// Tiny batches, so that a few sessions exercise batching.
    pub(crate) small_batches: bool,
    pub(crate) feeds: bool,
    /// Streams with live readers. They take about twice as long.
    pub(crate) streams: bool,
    /// A stream that is written before the faults, and read after them.
    pub(crate) archive: bool,
    /// After the faults, that stream fills disks of unequal size.
    pub(crate) small_disks: bool,
    pub(crate) schemas: bool,
    pub(crate) wills: bool,
    /// Messages expire, but only after the run.
    pub(crate) message_expiry: bool,
    /// The run waits for a session to expire, which is slow.
    pub(crate) session_expiry: bool,
    /// Clients compete for client IDs.
    pub(crate) takeovers: bool,
    /// Clients with clean sessions subscribe and leave all the time.
    pub(crate) visitors: bool,
    /// Session queues have `whenFull: Refuse`.
    pub(crate) refusing_queues: bool,
    /// The consumer group keeps the order of each topic.
    pub(crate) ordered_group: bool,
    /// It takes effect with `schemas`.
    pub(crate) hook_fault: Option<HookFault>,
    /// The device registry, with presence subscribers.
    pub(crate) devices: bool,
    /// Abandoned sessions fill the total queue limit.
    pub(crate) neighbours: bool,
    /// Retained values change so often that one is usually in transit.
    pub(crate) frequent_values: bool,
}

/// A message lifetime longer than any run, so that only a wrong clock reaches it.
pub(crate) const LIFETIME_SECONDS: u32 = 900;

impl Features {
    pub(crate) fn of(seed: u64) -> Self {
        let mut random = Random::new(seed, "features");
        if random.percent(8) {
            return Self { standalone: true, ..Self::default() };
        }
        let in_memory = random.percent(15);
        let archive = !in_memory && random.percent(60);
        Self {
            standalone: false,
            in_memory,
            small_batches: random.percent(20),
            feeds: !in_memory && random.percent(25),
            streams: !in_memory && random.percent(15),
            archive,
            small_disks: archive && random.percent(20),
            schemas: random.percent(35),
            wills: random.percent(35),
            message_expiry: random.percent(50),
            session_expiry: random.percent(25),
            takeovers: in_memory || random.percent(50),
            visitors: in_memory || random.percent(50),
            refusing_queues: !in_memory && random.percent(30),
            ordered_group: random.percent(40),
            hook_fault: [HookFault::Poison, HookFault::Paused, HookFault::NeverLoaded]
                .get(random.place(5))
                .copied(),
            devices: random.percent(50),
            neighbours: !in_memory && !archive && random.percent(60),
            frequent_values: random.percent(25),
        }
    }
}
