//! Tests that compile `broker.toml` text into records and requests.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

mod actions;
mod files;
mod statements;

use broker_config::{RuleSpec, SinkKind};
use broker_integration_spec::{Action, Request, Rule};
use broker_sql::{Context, Message};

/// A rule with one action, written in TOML.
fn spec(action: &str) -> RuleSpec {
    let sql = r#"SELECT payload.v AS v, payload.v AS new_topic, qos, topic FROM "a/#""#;
    toml::from_str(&format!("name = 'r'\nsql = '{sql}'\n[[actions]]\n{action}")).unwrap()
}

/// Each sink has the name of its type, and the only bridge is `up`.
fn compile(spec: &RuleSpec) -> Result<Rule, String> {
    use SinkKind::{Http, Kafka, Mysql, Postgresql, Redis};
    let sink = |name: &str| {
        [Postgresql, Mysql, Redis, Kafka, Http].into_iter().find(|kind| kind.name() == name)
    };
    Rule::compile(spec, sink, |name| name == "up").map_err(|error| error.to_string())
}

fn message(payload: &str) -> Message<'_> {
    Message {
        id: 7,
        topic: "a/b",
        payload: payload.as_bytes(),
        qos: 2,
        client_id: "pump",
        ..Message::default()
    }
}

/// A payload whose field `v` is this text.
fn with(text: &str) -> String {
    serde_json::json!({ "v": text }).to_string()
}

fn request(rule: &Rule, payload: &str) -> Request {
    let rows = rule.query.run(&message(payload), &Context::default()).unwrap();
    let Action::Sink { template, .. } = &rule.actions[0] else { panic!("no sink") };
    template.render(&rows[0], "pump").unwrap()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, String>, part: &str) {
    assert!(result.as_ref().is_err_and(|error| error.contains(part)), "{part}: {result:?}");
}
