//! Schema validation of published messages, with per-schema statistics. Pure.
//!
//! This crate connects `broker-core` and `broker-schema`, which are independent. Each thread has
//! its own [`SchemaValidator`], and all threads share one [`ValidationStats`].

mod batch_births;
mod convert;
mod stats;
mod validator;

#[cfg(test)]
mod tests;

pub use stats::ValidationStats;
pub use validator::{SchemaValidator, ValidatorContext};
