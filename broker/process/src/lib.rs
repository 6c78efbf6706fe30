//! What all threads of a broker use: the log, locks, vital threads, small files.

pub mod atomic_file;
pub mod blocking;
pub mod latency;
pub mod sync;
pub mod telemetry;
pub mod text_file;
pub mod vital;
pub mod wakes;
