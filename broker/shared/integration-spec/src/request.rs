//! Requests and request templates of the `sink` action, for each sink type.

use broker_config::{SinkAction, SinkKind};
use broker_sql::{EvalError, Query, Row, Value};

use crate::http::{HttpRequest, HttpTemplate};
use crate::kafka::{KafkaRecord, KafkaTemplate};
use crate::redis::CommandTemplate;
use crate::statement::{SqlRequest, Statement};
use crate::templates::{KeyError, Named, require};

/// The request that a sink sends for one row.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// For PostgreSQL and MySQL.
    Sql(SqlRequest),
    /// For Redis: the command and its arguments.
    Redis(Vec<Vec<u8>>),
    /// For Kafka.
    Kafka(KafkaRecord),
    /// For a web service.
    Http(HttpRequest),
}

impl Request {
    /// Whether the target runs user code, so the request's content can cause a timeout. For a plain
    /// data store, partial timeouts mean that a partition is down.
    pub const fn runs_code(&self) -> bool {
        matches!(self, Self::Sql(_) | Self::Http(_))
    }

    /// Adds a [trace context](crate::trace_context()) to the headers, unless the action sets its own.
    pub fn add_trace_context(&mut self, context: &[(&str, &str)]) {
        if let Self::Http(HttpRequest { headers, .. }) | Self::Kafka(KafkaRecord { headers, .. }) =
            self
            && !headers.iter().any(|(name, _)| crate::TRACE_HEADERS.contains(&&**name))
        {
            headers.extend(context.iter().map(|&(name, value)| (name.into(), value.into())));
        }
    }

    /// The approximate data size, used for the batch size limit.
    pub fn bytes(&self) -> usize {
        let headers = |all: &Named<Vec<u8>>| -> usize {
            all.iter().map(|(name, value)| name.len() + value.len()).sum()
        };
        match self {
            Self::Sql(sql) => sql.parameters.iter().map(value_bytes).sum(),
            Self::Redis(words) => words.iter().map(Vec::len).sum(),
            Self::Kafka(record) => {
                record.key.as_ref().map_or(0, Vec::len)
                    + headers(&record.headers)
                    + record.value.len()
            }
            Self::Http(http) => http.path.len() + headers(&http.headers) + http.body.len(),
        }
    }
}

fn value_bytes(value: &Value) -> usize {
    8 + match value {
        Value::Text(text) | Value::Big(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(items) => items.iter().map(value_bytes).sum(),
        Value::Map(map) => map.iter().map(|(key, value)| key.len() + value_bytes(value)).sum(),
        _ => 0,
    }
}

/// Renders a [`Request`] from a row.
#[derive(Clone, Debug)]
pub struct RequestTemplate(Target);

#[derive(Clone, Debug)]
enum Target {
    Sql(Statement),
    Redis(CommandTemplate),
    Kafka(Box<KafkaTemplate>),
    Http(Box<HttpTemplate>),
}

impl RequestTemplate {
    pub(crate) fn compile(
        query: &Query,
        action: &SinkAction,
        kind: SinkKind,
    ) -> Result<Self, KeyError> {
        if let Some(key) = unsupported_key(action, kind) {
            let advice = format!(
                "remove it: a sink of type {} supports only {}",
                kind.name(),
                supported_keys(kind).join(", ")
            );
            return Err(KeyError::new(key, advice));
        }
        Ok(Self(match kind {
            SinkKind::Postgresql | SinkKind::Mysql => {
                let text = action.statement.as_deref().unwrap_or_default();
                require(
                    !text.is_empty(),
                    "statement",
                    "specify a statement, such as INSERT INTO t VALUES (${id})",
                )?;
                Target::Sql(Statement::compile(query, text, kind == SinkKind::Mysql)?)
            }
            SinkKind::Redis => Target::Redis(CommandTemplate::compile(query, &action.command)?),
            SinkKind::Kafka => Target::Kafka(KafkaTemplate::compile(query, action)?.into()),
            SinkKind::Http => Target::Http(HttpTemplate::compile(query, action)?.into()),
        }))
    }

    /// Renders the request for a row. The publisher's `client_id` is the default Kafka key.
    ///
    /// # Errors
    /// A value is missing, or is invalid for its placeholder.
    pub fn render(&self, row: &Row, client_id: &str) -> Result<Request, EvalError> {
        match &self.0 {
            Target::Sql(statement) => statement.render(row).map(Request::Sql),
            Target::Redis(command) => command.render(row).map(Request::Redis),
            Target::Kafka(record) => record.render(row, client_id).map(Request::Kafka),
            Target::Http(http) => http.render(row).map(Request::Http),
        }
    }

    /// The SQL statement shared by all requests; `None` for non-SQL sinks.
    pub fn statement(&self) -> Option<&str> {
        match &self.0 {
            Target::Sql(statement) => Some(&statement.text),
            _ => None,
        }
    }
}

fn supported_keys(kind: SinkKind) -> &'static [&'static str] {
    match kind {
        SinkKind::Postgresql | SinkKind::Mysql => &["statement"],
        SinkKind::Redis => &["command"],
        SinkKind::Kafka => &["topic", "key", "value", "headers"],
        SinkKind::Http => &["method", "path", "body", "headers"],
    }
}

/// The first key of the action that this sink type does not support.
pub(crate) fn unsupported_key(action: &SinkAction, kind: SinkKind) -> Option<&'static str> {
    let SinkAction { name: _, statement, command, topic, key, value, method, path, body, headers } =
        action;
    let given = [
        ("statement", statement.is_some()),
        ("command", !command.is_empty()),
        ("topic", topic.is_some()),
        ("key", key.is_some()),
        ("value", value.is_some()),
        ("method", method.is_some()),
        ("path", path.is_some()),
        ("body", body.is_some()),
        ("headers", !headers.is_empty()),
    ];
    given
        .into_iter()
        .find(|(key, is_given)| *is_given && !supported_keys(kind).contains(key))
        .map(|(key, _)| key)
}
