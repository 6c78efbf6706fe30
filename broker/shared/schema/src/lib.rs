//! Schemas of payloads: their formats, their versions, and the verdict on a message.
//!
//! [`Schema::compile`] checks one spec. [`Schemas`] holds all of a broker, and gives the [`Checks`] of a
//! topic. Those give the [`Judgement`] of a message. `docs/reference/schemas.md` has the rules.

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
