//! Storage tests: persistence across crashes and disk faults.

mod backup;
pub(crate) mod damage_matrix;
pub(crate) mod damaged_segments;
mod durable;
mod failed_sync;
mod full_disk;
mod identity;
mod kill;
mod lost_entries;
mod queues_on_disk;
mod recovery;
mod released;
mod torn_log;
