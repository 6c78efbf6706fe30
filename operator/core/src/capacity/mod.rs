//! Capacity planning, queue limit checks and utilisation reporting. Pure.

mod costs;
mod fleet;
mod manifest;
mod memory;
mod plan;
mod quantity;
mod queue_limits;
mod utilisation;
mod workers;

#[cfg(test)]
mod plan_test;
#[cfg(test)]
mod queue_limits_test;

pub use costs::{CostsError, MeasuredCosts, Source};
pub use fleet::{Fleet, FleetError};
pub use memory::Memory;
pub use plan::{Bottleneck, Plan, Size, plan};
pub use quantity::Bytes;
pub use queue_limits::{QUEUES_FIT, queue_warning, queues_fit, queues_fit_in_pod};
pub(crate) use queue_limits::{memory_limit, startup_minutes, stream_disk};
pub use utilisation::utilisation_summary;
pub(crate) use workers::worker_count;

/// The percentage of its memory budget at which a broker applies backpressure to publishers.
/// Source: `broker_core::memory_budget`.
const USABLE_PERCENT: u64 = 70;
