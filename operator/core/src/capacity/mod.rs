//! Capacity planning, queue limit checks and utilisation reporting. Pure.

mod amount;
mod figures;
mod fit;
mod fleet;
mod fullness;
mod manifest;
mod memory;
mod plan;

#[cfg(test)]
mod fit_test;
#[cfg(test)]
mod plan_test;

pub use amount::Bytes;
pub use figures::{Figures, FiguresError, Source};
pub use fit::{QUEUES_FIT, queue_warning, queues_fit, queues_fit_in};
pub(crate) use fit::{memory_limit, start_minutes, stream_disk};
pub use fleet::{Fleet, FleetError};
pub use fullness::fullness;
pub use memory::Memory;
pub use plan::{Bottleneck, Plan, Size, plan};

/// The percentage of its memory budget at which a broker applies backpressure to publishers.
/// Source: `broker_core::memory_budget`.
const USABLE_PERCENT: u64 = 70;
