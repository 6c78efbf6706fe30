//! Schema validation of published messages, with per-schema statistics. Pure.
//!
//! This crate connects `broker-core` and `broker-schema`, which are independent. Each thread has
//! its own [`SchemaGate`], and all threads share one [`Tallies`].

mod convert;
mod schema_gate;
mod tallies;

#[cfg(test)]
mod tests;

pub use schema_gate::{SchemaGate, Site};
pub use tallies::Tallies;
