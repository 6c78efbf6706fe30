//! Route for integration definitions. Fields are allowlisted, so new secrets cannot leak.

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{
    DefinedAction, IntegrationDefinition, IntegrationKind, IntegrationName, Reason, path,
};
use broker_config::{ActionSpec, BridgeTopic, Direction, SinkSpec, SinkTarget};
use broker_integration_spec::{BridgeRecord, RuleRecord, SinkRecord};
use broker_records::RecordKey;

use super::access_control::{View, with_view};
use super::api_error::ApiError;
use super::route_definition::{Answer, Call, Route, post};
use super::rule_dry_run::{self, with_rule};

pub(super) fn routes() -> Vec<Route> {
    vec![post(Viewer, path::INTEGRATIONS_READ, read, "Returns an integration's definition.")]
}

async fn read(Call(context, _, body): Call<IntegrationName>) -> Answer<IntegrationDefinition> {
    let IntegrationName { kind, name } = body;
    let missing = format!("there is no {} {name:?} that this broker can read", kind.as_str());
    let found = with_view(&context, move |view| Ok(build_definition(&view, kind, &name))).await?;
    let mut definition = found.ok_or_else(|| ApiError::new(Reason::NotFound, missing))?;
    if let Some(sql) = definition.sql.clone() {
        let from =
            with_rule(sql, |rule| rule.map(|rule| rule_dry_run::from_clause(&rule)).ok()).await?;
        definition.topics = from.unwrap_or_default().concat();
    }
    Ok(Json(definition))
}

fn build_definition(
    view: &View,
    kind: IntegrationKind,
    name: &str,
) -> Option<IntegrationDefinition> {
    let empty = |key: RecordKey| {
        let (sql, topics, actions, target, dead_letter_topic) = Default::default();
        let source = view.source(&key)?;
        Some(IntegrationDefinition { source, sql, topics, actions, target, dead_letter_topic })
    };
    Some(match kind {
        IntegrationKind::Rule => {
            let RuleRecord(rule) = view.policy.get(name)?;
            IntegrationDefinition {
                actions: rule.actions.iter().map(describe_action).collect(),
                dead_letter_topic: Some(rule.dead_letter_topic()),
                sql: Some(rule.sql),
                ..empty(RecordKey::of::<RuleRecord>(name))?
            }
        }
        IntegrationKind::Sink => {
            let SinkRecord(sink) = view.policy.get(name)?;
            let target = describe_target(&sink);
            IntegrationDefinition { target, ..empty(RecordKey::of::<SinkRecord>(name))? }
        }
        IntegrationKind::Bridge => {
            let BridgeRecord(bridge) = view.policy.get(name)?;
            IntegrationDefinition {
                topics: bridge.topics.iter().map(describe_mapping).collect(),
                target: Some(hosts(&bridge.remote.addresses)),
                dead_letter_topic: Some(bridge.dead_letter_topic()),
                ..empty(RecordKey::of::<BridgeRecord>(name))?
            }
        }
        IntegrationKind::Schema
        | IntegrationKind::Extension
        | IntegrationKind::Stream
        | IntegrationKind::Unknown => {
            return None;
        }
    })
}

fn describe_action(action: &ActionSpec) -> DefinedAction {
    let uses = |kind, name: &String| Some(IntegrationName { kind, name: name.clone() });
    let (text, uses) = match action {
        ActionSpec::Republish(to) => (format!("publish to {}", to.topic), None),
        ActionSpec::Sink(to) => {
            (format!("write to the sink {}", to.name), uses(IntegrationKind::Sink, &to.name))
        }
        ActionSpec::Bridge(to) => (
            format!("publish to {} over the bridge {}", to.topic, to.name),
            uses(IntegrationKind::Bridge, &to.name),
        ),
    };
    DefinedAction { text, uses }
}

fn describe_mapping(topic: &BridgeTopic) -> String {
    let (local, remote) = (topic.local_filter(), topic.remote_filter());
    let direction = match topic.direction {
        Direction::Out => "out",
        Direction::In => "in",
        Direction::Both => "both",
    };
    let there = if local == remote { String::new() } else { format!(" (remote: {remote})") };
    format!("{direction}: {local}{there}")
}

fn describe_target(sink: &SinkSpec) -> Option<String> {
    let place = match sink.target()? {
        SinkTarget::Postgresql(sql) | SinkTarget::Mysql(sql) => {
            format!("{}, database {}", hosts([&sql.address]), sql.database)
        }
        SinkTarget::Redis(redis) => hosts(redis.addresses()),
        SinkTarget::Kafka(kafka) => hosts(&kafka.addresses),
        SinkTarget::Http(http) => hosts([&http.url]),
    };
    Some(format!("{} at {place}", sink.kind()?.name()))
}

/// Scheme, host and port of each address. A webhook's path or query is often its only secret.
fn hosts(addresses: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let host = |address: &str| {
        let (scheme, rest) = address.split_at(address.find("://").map_or(0, |at| at + 3));
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        format!("{scheme}{}", authority.rsplit('@').next().unwrap_or_default())
    };
    Vec::from_iter(addresses.into_iter().map(|address| host(address.as_ref()))).join(", ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_displayed_address_omits_credentials_path_and_query() {
        let all = ["https://me:secret@hooks.example:8443/secret", "wss://a?secret", "db:5432"];
        assert_eq!(super::hosts(all), "https://hooks.example:8443, wss://a, db:5432");
    }
}
