//! Process-wide utilities: logging, locks, critical task supervision and file helpers.

pub mod atomic_file;
pub mod blocking;
pub mod critical;
pub mod date;
pub mod latency;
pub mod sync;
pub mod telemetry;
pub mod text_file;
pub mod wake_batching;
