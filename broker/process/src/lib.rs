//! Process-wide utilities: logging, locks, critical task supervision and file helpers.

pub mod atomic_file;
pub mod blocking;
pub mod critical_tasks;
pub mod latency;
pub mod logging;
pub mod poison_free_lock;
pub mod text_file;
pub mod wake_batching;
pub mod wall_clock;
