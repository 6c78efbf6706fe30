//! Translates rules with their actions, and MQTT sources.

mod actions;
mod bridges;
mod guards;

use std::collections::BTreeSet;

use broker_config::replace_placeholders;
use broker_sql::{Event, Query, Template};
use operator_migration::Difference::{Different, Translated, Unsupported};
use operator_migration::{Error, NodeValue, Plan, Setting, object_name};
use serde_json::{Value, json};

use crate::{Source, is_enabled, report_disabled};

/// An action or source, with its connection. Before EMQX 5.4, a *bridge* has both.
struct Endpoint<'a> {
    kind: &'a str,
    /// The name of its MqttSink or MqttBridge.
    name: String,
    setting: Setting<'a>,
    connector: Setting<'a>,
    parameters: Setting<'a>,
}

struct Integrations<'a, 'p> {
    source: &'a Source<'a>,
    plan: &'a mut Plan<'p>,
    /// The sources that already have a bridge.
    bridged: BTreeSet<String>,
}

/// Finds `TYPE:NAME` in the section `actions` or `sources`, or among the bridges.
fn find_endpoint<'a>(
    root: &Setting<'a>,
    section: &str,
    id: &'a str,
) -> Result<Option<Endpoint<'a>>, Error> {
    let Some((kind, name)) = id.split_once(':') else { return Ok(None) };
    let aliases = match kind {
        "http" | "webhook" => ["http", "webhook"],
        "kafka" | "kafka_producer" => ["kafka_producer", "kafka"],
        _ => [kind; 2],
    };
    let find = |section: &str, name: &str| {
        aliases
            .into_iter()
            .map(|kind| root.get(section).member(kind).member(name))
            .find(Setting::is_set)
    };
    let kind = if kind.starts_with("redis") { "redis" } else { aliases[0] };
    let Some(setting) = find(section, name) else {
        return Ok(find("bridges", name).map(|setting| {
            let parameters = setting.get("kafka").or(setting.clone());
            Endpoint {
                kind,
                name: object_name(&format!("{kind}-{name}")),
                connector: setting.clone(),
                parameters,
                setting,
            }
        }));
    };
    let name = setting.required_text("connector")?;
    Ok(find("connectors", name).map(|connector| {
        let parameters = setting.get("parameters").or(setting.get("kafka"));
        Endpoint {
            kind,
            name: object_name(&format!("{kind}-{name}")),
            connector,
            parameters,
            setting,
        }
    }))
}

/// EMQX also accepts a dot before a field's name.
fn normalize_template(text: &str) -> String {
    text.replace("${.}", "\0").replace("${.", "${").replace('\0', "${.}")
}

/// EMQX sends a message's `id` as a string, and `SELECT *` has a number.
fn with_text_id(sql: &str) -> String {
    let words = Vec::from_iter(sql.split_whitespace().take(3)).join(" ");
    match words.eq_ignore_ascii_case("select * from") {
        true => sql.replacen('*', "*, str(id) AS id", 1),
        false => sql.to_owned(),
    }
}

/// Whether the rule selects the fields of a template.
fn selects_fields(query: &Query, text: &str) -> bool {
    Template::parse(text).is_ok_and(|template| query.check_template(&template).is_ok())
}

/// Whether a condition may use the client's username, itself or through an alias.
fn tests_username(sql: &str) -> bool {
    let sql = sql.to_ascii_lowercase();
    let words = sql.split(|it: char| !it.is_alphanumeric() && !"._".contains(it));
    let words = Vec::from_iter(words.filter(|it| !it.is_empty()));
    let is_username = |word: &&str| ["username", "from_username"].contains(word);
    let start = words.iter().position(|word| ["where", "incase"].contains(word));
    let (columns, conditions) = words.split_at(start.unwrap_or(words.len()));
    let is_tested =
        |part: &[&str]| is_username(&part[0]) && part[1] == "as" && conditions.contains(&part[2]);
    conditions.iter().any(is_username) || columns.windows(3).any(is_tested)
}

/// Whether a topic template can match the rule's own filters, judged by one topic of each.
fn reads_own_output(query: &Query, template: &str) -> bool {
    query.filters().iter().any(|filter| {
        let value =
            |name| if name == "topic" { filter.replace(['+', '#'], "x") } else { "x".into() };
        replace_placeholders(template, |name| Ok::<_, ()>(value(name)))
            .is_ok_and(|it| query.matches_topic(&it))
    })
}

fn reads_source(rule: &Setting<'_>) -> bool {
    rule.get("sql").mentions("$bridges/")
}

/// What to do if the SQL quotes a client ID that the same messages do not have in Dunlin.
fn tests_other_client_id(sql: &str, root: &Setting<'_>) -> Option<&'static str> {
    let rules = root.get("rule_engine.rules");
    sql.split('\'').find_map(|id| match id {
        "http_api" => Some("Messages of the publish API have the client ID #http: replace http_api"),
        _ if reads_source(&rules.member(id)) => {
            Some("A source's rule becomes an MqttBridge: replace the rule's ID with the bridge's client ID")
        }
        _ => None,
    })
}

/// The defaults of an action's payload, QoS and RETAIN flag. An empty payload means the whole row.
type Defaults = [&'static str; 3];
const REPUBLISH: Defaults = ["${payload}", "${qos}", "${retain}"];
const MQTT_ACTION: Defaults = ["", "1", "false"];

/// The message of a republish or MQTT action.
fn publish_spec(
    parameters: &Setting<'_>,
    query: &Query,
    [payload, qos, retain]: Defaults,
) -> Result<Value, Error> {
    let payload = normalize_template(parameters.get("payload").text_or(payload)?);
    let mut message = json!({
        "topic": normalize_template(parameters.required_text("topic")?),
        "payload": (!payload.is_empty() && (parameters.get("payload").is_set() || selects_fields(query, &payload))).then_some(payload),
    });
    // If a row's fields depend on the message, a missing `retain` would make it a dead letter.
    let may_lack_retain = selects_fields(query, "${_unselected}") && !query.has_alias("retain");
    for (key, default, unselected) in [("qos", qos, json!(0)), ("retain", retain, json!(false))] {
        let text = normalize_template(parameters.get(key).text_or(default)?);
        match serde_json::from_str::<Value>(&text) {
            Ok(value) => message[key] = value,
            Err(_) if may_lack_retain && key == "retain" && text == default => {
                message[key] = unselected
            }
            Err(_) if selects_fields(query, &text) => message[format!("{key}From")] = text.into(),
            Err(_) => message[key] = unselected,
        }
    }
    Ok(message)
}

pub(crate) fn import_integrations(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let root = source.config.root();
    let mut integrations = Integrations { source, plan, bridged: BTreeSet::new() };
    for (id, rule) in root.get("rule_engine.rules").members() {
        if !is_enabled(&rule)? {
            report_disabled(&rule, integrations.plan);
        } else if let Err(advice) =
            integrations.translate_rule(id, &rule).unwrap_or_else(|error| Err(error.to_string()))
        {
            integrations.plan.remark(
                Unsupported,
                &format!("These rules are omitted. {advice}"),
                &rule,
            );
        }
    }
    report_renamed_rules(&root.get("rule_engine.rules"), integrations.plan);
    for (kind, bridges) in root.get("bridges").members() {
        for (name, bridge) in bridges.members() {
            integrations.add_ruleless_bridge(&format!("{kind}:{name}"), &bridge)?;
        }
    }
    for section in ["connectors", "actions", "sources", "bridges"] {
        let text = "No imported rule uses these settings of connectors, actions and sources. Check the MqttSinks and MqttBridges";
        plan.report_unused(Unsupported, text, &root.get(section));
    }
    Ok(())
}

/// A rule republishes with its ID as the client ID, which another rule may test.
fn report_renamed_rules(rules: &Setting<'_>, plan: &mut Plan<'_>) {
    for (_, rule) in rules.members() {
        let Some(NodeValue::Text(sql)) = rule.get("sql").value() else { continue };
        let is_rule = |id: &&str| rules.member(id).is_set() && !reads_source(&rules.member(id));
        for id in sql.split('\'').filter(is_rule).filter(|id| object_name(id) != *id) {
            let text = format!(
                "These rules refer to a rule that is now named {}. Change their SQL",
                object_name(id)
            );
            plan.report.entry_for(Different, &text, rule.describe());
        }
    }
}

/// Reports the messages that a rule handles in EMQX, but not in Dunlin.
fn report_missed(query: &Query, actions: &[Value], rule: &Setting<'_>, plan: &mut Plan<'_>) {
    let reads = |events: &[Event]| events.iter().any(|it| query.events().contains(it));
    let mut topics =
        actions.iter().flat_map(|it| [&it["republish"]["topic"], &it["bridge"]["topic"]]);
    let losses = [
        (
            reads(&[Event::Dropped, Event::DeliveryDropped]),
            "These rules get no event for a dropped will, delayed message or output of a rule, or when a shared subscription is full. To keep undelivered messages, use a stream",
        ),
        (
            reads(&[Event::Dropped, Event::DeliveryDropped, Event::Delivered, Event::Acked]),
            "The events of these rules omit payloads over 64 KiB. To keep those, select the messages' topics",
        ),
        (
            query.matches_topic("$events/message_dropped")
                && query.matches_topic("$events/client_connected")
                && !reads(&[Event::Acked]),
            "A wildcard does not select $events/message_delivered or $events/message_acked. Add them to FROM in these rules",
        ),
        (
            query.filters().iter().any(|it| it.starts_with('$'))
                && topics.any(|it| it.as_str().is_some_and(|it| it.starts_with("${"))),
            "A placeholder cannot start a topic with $, so these rules turn such messages into dead letters. Write the first level into the action's topic, or use an MqttBridge's topics",
        ),
    ];
    for (_, text) in losses.into_iter().filter(|(applies, _)| *applies) {
        plan.report.entry_for(Different, text, rule.describe());
    }
}

impl Integrations<'_, '_> {
    /// The inner error says why the rule is omitted.
    fn translate_rule(
        &mut self,
        id: &str,
        rule: &Setting<'_>,
    ) -> Result<Result<(), String>, Error> {
        let (sql, listed) = (rule.required_text("sql")?, rule.get("actions").items());
        for key in ["name", "description", "metadata"] {
            self.plan.report_unused(Translated, "Descriptions, which are omitted", &rule.get(key));
        }
        if reads_source(rule) {
            return self.add_inbound_rule(sql, &listed);
        }
        let query = match Query::parse(sql) {
            Ok(query) => query,
            Err(error) => return Ok(Err(format!("Correct the SQL: {error}"))),
        };
        if rule.mentions("client_attrs") {
            return Ok(Err(
                "Rules have no client attributes: use the topic, username or payload".to_owned()
            ));
        }
        if let Some(advice) = tests_other_client_id(sql, &self.source.config.root()) {
            return Ok(Err(advice.to_owned()));
        }
        let guarded = match guards::add_guard_conditions(sql, &query) {
            Ok(guarded) => guarded,
            Err(advice) => return Ok(Err(advice)),
        };
        let mut actions = Vec::new();
        for action in &listed {
            let translated = match action.value() {
                Some(NodeValue::Map(_)) if action.required_text("function")? == "republish" => {
                    Some(self.republish_action(rule, action, &query)?)
                }
                Some(NodeValue::Map(_)) => None,
                _ => self.translate_action(action.text_or("")?, &query)?,
            };
            match translated {
                Some(translated) => actions.push(translated),
                None => {
                    let text = "These actions are omitted: they are disabled, missing, or of a type that Dunlin lacks. Use an HTTP or Kafka sink instead";
                    self.plan.remark(Unsupported, text, action);
                }
            }
        }
        if actions.is_empty() {
            return Ok(Err("None of their actions is supported".to_owned()));
        }
        report_missed(&query, &actions, rule, self.plan);
        let sends_all = actions
            .iter()
            .any(|it| it["sink"]["method"].is_string() && it["sink"]["body"].is_null());
        let guarded =
            if sends_all && !sql.contains("$events/") { with_text_id(&guarded) } else { guarded };
        if tests_username(sql) {
            self.plan.username_restrictions.push(rule.describe());
            let text = "These rules test the username. A message of the publish API has its API key as its username, and none in EMQX";
            self.plan.report.entry_for(Different, text, rule.describe());
        }
        self.plan.add_object(
            "MqttRule",
            &object_name(id),
            json!({"sql": guarded, "actions": actions}),
            rule.describe(),
        );
        let text = "A message becomes a dead letter if it lacks a field of a template, or if a value within a topic has a slash and its name does not end in topic. Rules also run in parallel unless you set ordered. Try these rules with `kubectl mqtt rule test`";
        self.plan.report.entry_for(Different, text, rule.describe());
        Ok(Ok(()))
    }

    fn republish_action(
        &mut self,
        rule: &Setting<'_>,
        action: &Setting<'_>,
        query: &Query,
    ) -> Result<Value, Error> {
        let message = publish_spec(&action.get("args"), query, REPUBLISH)?;
        let topic = message["topic"].as_str().unwrap_or_default();
        if reads_own_output(query, topic) {
            let text = "These rules can match their own output, which EMQX skips and Dunlin republishes up to 8 times. Narrow FROM or WHERE";
            self.plan.report.entry_for(Different, text, rule.describe());
        }
        let text = "These actions republish without properties. List the User Properties in the MqttRule's republish.userProperties";
        for key in ["args.user_properties", "args.mqtt_properties"] {
            self.plan.report_unused(Unsupported, text, &action.get(key));
        }
        Ok(json!({"republish": message}))
    }

    /// A bridge of EMQX 5.3 and older can forward a topic without a rule.
    fn add_ruleless_bridge(&mut self, id: &str, bridge: &Setting<'_>) -> Result<(), Error> {
        if !is_enabled(bridge)? {
            return Ok(());
        }
        if let Some(topic) = bridge
            .get("local_topic")
            .or(bridge.get("egress.local.topic"))
            .text()?
            .filter(|it| !it.is_empty())
        {
            let sql = format!("SELECT * FROM \"{topic}\"");
            let query = Query::parse(&sql).ok().filter(|_| !topic.contains('"'));
            let sql =
                query.as_ref().and_then(|query| guards::add_guard_conditions(&sql, query).ok());
            let action =
                query.as_ref().map(|query| self.translate_action(id, query)).transpose()?.flatten();
            match query.zip(action) {
                Some((query, action)) => {
                    let actions = [action];
                    report_missed(&query, &actions, bridge, self.plan);
                    let spec = json!({"sql": sql, "actions": actions});
                    self.plan.add_object("MqttRule", &object_name(id), spec, bridge.describe());
                }
                None => self.plan.remark(
                    Unsupported,
                    "These bridges are omitted. Use an HTTP or Kafka sink instead",
                    bridge,
                ),
            }
        }
        let local = bridge.get("ingress.local");
        if local.get("topic").is_set()
            && let Err(advice) = self.add_inbound_bridge(id, &local)?
        {
            self.plan.remark(
                Unsupported,
                &format!("These sources are omitted. {advice}"),
                &bridge.get("ingress"),
            );
        }
        Ok(())
    }
}
