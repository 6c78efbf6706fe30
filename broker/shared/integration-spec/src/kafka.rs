//! Kafka record templates.

use std::sync::Arc;

use broker_config::SinkAction;
use broker_sql::{EvalError, Query, Row, Template};

use crate::templates::{
    KeyError, Named, WHOLE_ROW, compile_named, compile_template, render_example, render_named,
    require,
};

/// Kafka's internal topics start with two underscores.
const TOPIC_FORM: &str =
    "1 to 249 letters, digits, \".\", \"_\" and \"-\" that don't start with \"__\"";

/// A record to produce.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaRecord {
    /// A valid Kafka topic name.
    pub topic: String,
    /// Whether the topic has no placeholder, in which case a missing topic is a configuration
    /// error.
    pub is_topic_fixed: bool,
    /// The key; `None` if empty.
    pub key: Option<Vec<u8>>,
    /// The headers.
    pub headers: Vec<(Arc<str>, Vec<u8>)>,
    /// The value.
    pub value: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(crate) struct KafkaTemplate {
    topic: Template,
    key: Option<Template>,
    headers: Named<Template>,
    value: Template,
}

impl KafkaTemplate {
    pub(crate) fn compile(query: &Query, action: &SinkAction) -> Result<Self, KeyError> {
        let topic = compile_template(query, "topic", action.topic.as_deref().unwrap_or_default())?;
        require(
            is_valid_topic(&render_example(&topic)),
            "topic",
            format_args!("use {TOPIC_FORM}"),
        )?;
        Ok(Self {
            topic,
            key: action
                .key
                .as_deref()
                .map(|key| compile_template(query, "key", key))
                .transpose()?,
            headers: compile_named(query, "headers", &action.headers)?,
            value: compile_template(query, "value", action.value.as_deref().unwrap_or(WHOLE_ROW))?,
        })
    }

    pub(crate) fn render(&self, row: &Row, client_id: &str) -> Result<KafkaRecord, EvalError> {
        let topic =
            String::from_utf8(self.topic.render(row)?).ok().filter(|topic| is_valid_topic(topic));
        let key = self.key.as_ref().map_or_else(|| Ok(client_id.into()), |key| key.render(row))?;
        row.charge_retained(client_id.len())?;
        Ok(KafkaRecord {
            topic: topic
                .ok_or_else(|| EvalError::new(format!("a Kafka topic needs {TOPIC_FORM}")))?,
            is_topic_fixed: self.topic.constant().is_some(),
            key: (!key.is_empty()).then_some(key),
            headers: render_named(&self.headers, |_, value| value.render(row))?,
            value: self.value.render(row)?,
        })
    }
}

fn is_valid_topic(name: &str) -> bool {
    (1..=249).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
        && !matches!(name, "." | "..")
        && !name.starts_with("__")
}
