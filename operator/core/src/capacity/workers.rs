//! The number of workers that suits a broker's resources. Pure.

use super::quantity::MIB;

/// The most workers of a broker. Source: `broker_cluster::inter_thread`.
const WORKERS_MAX: u64 = 32;
/// The part of a memory limit that each worker needs for its buffers and the messages it handles.
pub(super) const WORKER_MEMORY_BYTES: u64 = 128 * MIB;

/// One worker per core, rounded up, as far as the memory limit (in bytes) allows: 1 to 32.
pub(crate) fn worker_count(millicores: u64, memory_limit: Option<u64>) -> u64 {
    let fitting = memory_limit.map_or(WORKERS_MAX, |bytes| bytes / WORKER_MEMORY_BYTES);
    millicores.div_ceil(1000).min(fitting).clamp(1, WORKERS_MAX)
}
