//! Dry runs of a rule, with previews of the requests that its actions would send.

use broker_config::{EntryError, RuleSpec, SinkAction, SinkKind};
use broker_sql::{Context, EvalError, Message, Query, Row};

use crate::publish::Publication;
use crate::request::{Request, RequestTemplate, unsupported_key};
use crate::rule::{Action, Rule};
use crate::templates::Named;

/// One result row of a dry run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowPreview {
    /// The row as JSON.
    pub row: String,
    /// For each action, a short preview of its request, or why it rejects the row.
    pub actions: Vec<Result<String, EvalError>>,
}

impl Rule {
    /// Like [`Rule::compile`], but the name and actions are optional and targets need not exist. An
    /// unknown sink's type is inferred from the action's keys.
    ///
    /// # Errors
    /// The first invalid key.
    pub fn compile_for_dry_run(
        spec: &RuleSpec,
        sink: impl Fn(&str) -> Option<SinkKind>,
    ) -> Result<Self, EntryError> {
        if !spec.name.is_empty() && !spec.actions.is_empty() {
            spec.validate()?;
        }
        Self::build(
            spec,
            &|action| sink(&action.name).or_else(|| infer_sink_kind(spec, action)),
            &|_| true,
        )
    }

    /// Evaluates the rule on a message, ignoring the topic filters.
    ///
    /// # Errors
    /// The query fails on this message, which would become a dead letter.
    pub fn dry_run(
        &self,
        message: &Message,
        context: &Context,
    ) -> Result<Vec<RowPreview>, EvalError> {
        let show = |row: &Row| {
            let actions = self.actions.iter().map(|action| match action {
                Action::Republish(template) | Action::Bridge { template, .. } => {
                    template.render(row).map(preview_publication)
                }
                Action::Sink { template, .. } => {
                    template.render(row, message.client_id).map(preview_request)
                }
            });
            RowPreview { row: row.to_json(), actions: actions.collect() }
        };
        Ok(self.query.run(message, context)?.iter().map(show).collect())
    }
}

/// Infers the sink type: one for which the action compiles, or else one that supports its keys.
fn infer_sink_kind(spec: &RuleSpec, action: &SinkAction) -> Option<SinkKind> {
    use SinkKind::{Http, Kafka, Mysql, Postgresql, Redis};
    let query = Query::parse(&spec.sql).ok()?;
    [Http, Postgresql, Mysql, Redis, Kafka].into_iter().min_by_key(|kind| {
        (
            RequestTemplate::compile(&query, action, *kind).is_err(),
            unsupported_key(action, *kind).is_some(),
        )
    })
}

fn preview_publication(message: Publication) -> String {
    let retain = if message.retain { ", retained" } else { "" };
    let head = format!("topic {}, QoS {}{retain}", message.topic, message.qos);
    format_preview(head, &message.user_properties, &message.payload)
}

fn preview_request(request: Request) -> String {
    match request {
        Request::Sql(sql) => {
            let values: Vec<_> = sql.parameters.iter().map(|value| value.to_json()).collect();
            format!("{}\nparameters: {}", sql.statement, values.join(", "))
        }
        Request::Redis(words) => {
            words.iter().map(|word| format!("{:?}", printable(word))).collect::<Vec<_>>().join(" ")
        }
        Request::Kafka(record) => {
            let key =
                record.key.map_or("no key".to_owned(), |key| format!("key {}", printable(&key)));
            format_preview(format!("topic {}, {key}", record.topic), &record.headers, &record.value)
        }
        Request::Http(http) => {
            let head = format!("{} {}", http.method.as_str(), http.path);
            format_preview(head.trim_end().to_owned(), &http.headers, &http.body)
        }
    }
}

fn format_preview(head: String, headers: &Named<impl AsRef<[u8]>>, body: &[u8]) -> String {
    let mut lines = vec![head];
    lines.extend(
        headers.iter().map(|(name, value)| format!("{name}: {}", printable(value.as_ref()))),
    );
    lines.extend((!body.is_empty()).then(|| printable(body)));
    lines.join("\n")
}

/// Returns printable text unchanged, and escapes other bytes.
fn printable(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(|c: char| c.is_control() && c != '\n') => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}
