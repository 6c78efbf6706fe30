//! Payload schemas: formats, versions and message validation.
//!
//! [`Schema::compile`] compiles one spec. [`Schemas`] contains a broker's schemas and returns a
//! topic's [`Checks`], which produce a [`SchemaReport`]. See `docs/reference/schemas.md`.

mod asyncapi;
mod avro;
mod avro_protobuf_helpers;
mod checks;
mod client_behaviour;
mod codecs;
mod compatibility;
mod divert;
pub mod dry_run;
mod format;
mod infer;
mod inline_files;
mod json;
mod outcome;
mod owned_message;
mod protobuf;
mod record;
mod schema;
mod schemas;
mod sparkplug;

pub use asyncapi::asyncapi;
pub use checks::{CheckInput, CheckResults, Checks};
pub use client_behaviour::PublishHistory;
pub use codecs::DecodedPayload;
pub use format::{CompileError, ValidationError};
pub use infer::infer;
pub use inline_files::inline_file;
pub use json::bundle::{SchemaFiles, bundle};
pub use outcome::{Disposition, Failure, Passed, SchemaReport, outcome_of};
pub use owned_message::{
    FAILURE_PROPERTY, ORIGINAL_TOPIC_PROPERTY, OwnedMessage, is_reserved_property,
};
pub use record::SchemaRecord;
pub use schema::{Schema, SchemaError, format_name, format_of};
pub use schemas::Schemas;
