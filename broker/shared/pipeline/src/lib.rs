//! Rules, sinks and bridges as checked records. Pure.
//!
//! The broker, the operator and the plugin all check a rule with [`Rule::compile`]. Its actions turn
//! a row into a [`Publication`] or a [`Request`], in which text from a message stays text.

mod http;
mod kafka;
mod publish;
mod record;
mod redis;
mod request;
mod rule;
mod sample;
mod statement;
mod templates;
mod trial;

pub use http::HttpRequest;
pub use kafka::KafkaRecord;
pub use publish::{Publication, PublishTemplate};
pub use record::{BridgeRecord, RuleRecord, SinkRecord, StreamRecord};
pub use request::{Request, RequestTemplate};
pub use rule::{Action, Rule, check};
pub use sample::{Outcome, SampleError, Trial, TriedAction, TriedRow};
pub use statement::SqlRequest;
pub use trial::TrialRow;
