//! Validation and compilation of integrations: rules, sinks and bridges. Pure.
//!
//! The broker, operator and plugin all validate rules with [`Rule::compile`]. A rule's actions
//! render each row as a [`Publication`] or [`Request`], treating message content strictly as data.

mod dry_run;
mod http;
mod kafka;
mod publish;
mod record;
mod redis;
mod request;
mod rule;
mod sample_run;
mod statement;
mod templates;
mod trace_context;

pub use dry_run::RowPreview;
pub use http::HttpRequest;
pub use kafka::KafkaRecord;
pub use publish::{Publication, PublishTemplate};
pub use record::{BridgeRecord, RuleRecord, SinkRecord, StreamRecord};
pub use request::{Request, RequestTemplate};
pub use rule::{Action, Rule, check};
pub use sample_run::{DryRunAction, DryRunRow, Outcome, RuleDryRun, SampleError};
pub use statement::SqlRequest;
pub use trace_context::{TRACE_HEADERS, trace_context};
