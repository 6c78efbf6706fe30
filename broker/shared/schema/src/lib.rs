//! Payload schemas: formats, versions and message validation.
//!
//! [`Schema::compile`] compiles one spec. [`Schemas`] contains a broker's schemas and returns a
//! topic's [`Checks`], which produce a [`Judgement`]. See `docs/reference/schemas.md`.

mod asyncapi;
mod avro;
mod behaviour;
mod binary;
mod checks;
mod codecs;
mod compatibility;
mod divert;
pub mod dry_run;
mod fill;
mod format;
mod infer;
mod json;
mod judgement;
mod made;
mod protobuf;
mod record;
mod schema;
mod schemas;
mod sparkplug;

pub use asyncapi::asyncapi;
pub use behaviour::Habits;
pub use checks::{Checks, Examination, Glance};
pub use codecs::Read;
pub use fill::fill;
pub use format::{Misfit, Mistake};
pub use infer::infer;
pub use judgement::{Failure, Judgement, Passed, Verdict, outcome_of};
pub use made::{FAILURE_PROPERTY, Made, ORIGINAL_TOPIC_PROPERTY, is_mark};
pub use record::SchemaRecord;
pub use schema::{Schema, SchemaError, format_name, format_of};
pub use schemas::Schemas;
