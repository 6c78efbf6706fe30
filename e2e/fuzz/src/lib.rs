//! Fuzz targets for the broker's pure crates, and a coverage-guided runner for stable Rust.
//!
//! A target takes bytes and asserts properties, so it detects wrong results as well as crashes and
//! hangs. The runner mutates corpus inputs, keeps those that add coverage, and writes the first
//! failing input to a file. `make fuzz` builds it with coverage instrumentation; without that (as
//! in `cargo test`) mutation is unguided.

pub mod allocation;
mod coverage;
mod mutate;
mod random;
mod run;
mod shrink;
pub mod targets;

pub use coverage::is_instrumented;
pub use random::Random;
pub use run::{Failure, Limits, Report, RunError, replay, run};
pub use targets::{TARGETS, Target};
