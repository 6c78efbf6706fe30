//! Translates a rule's action, and its connector to an MqttSink.

use broker_sql::Query;
use operator_migration::Difference::Different;
use operator_migration::Error;
use serde_json::{Map, Value, json};

use super::{Endpoint, Integrations, MQTT_ACTION, find_endpoint, normalize_template, publish_spec};
use crate::is_enabled;
use crate::remote::{Remote, TUNING_ADVICE};

impl Integrations<'_, '_> {
    /// The action with the ID `TYPE:NAME`; `None` if it has no equivalent.
    pub(super) fn translate_action(
        &mut self,
        id: &str,
        query: &Query,
    ) -> Result<Option<Value>, Error> {
        let Some(endpoint) = find_endpoint(&self.source.config.root(), "actions", id)? else {
            return Ok(None);
        };
        if !is_enabled(&endpoint.setting)? || !is_enabled(&endpoint.connector)? {
            return Ok(None);
        }
        let Endpoint { kind, name, parameters, .. } = &endpoint;
        let text = |key: &str| {
            Ok::<_, Error>(
                parameters.get(key).text()?.filter(|it| !it.is_empty()).map(normalize_template),
            )
        };
        let mut action = match *kind {
            "mqtt" => {
                let mut action = publish_spec(
                    &parameters.get("egress.remote").or(parameters.clone()),
                    query,
                    MQTT_ACTION,
                )?;
                action["name"] = json!(name);
                if endpoint.connector.get("proto_ver").text_or("v4")? == "v5" {
                    let text = "These actions forward messages without their MQTT 5 properties. To keep those, add the topics to the MqttBridge instead";
                    self.plan.report.entry_for(Different, text, endpoint.setting.describe());
                }
                self.add_bridge(name, &endpoint, Value::Null)?;
                return Ok(Some(json!({"bridge": action})));
            }
            "pgsql" | "timescale" | "matrix" | "mysql" => json!({"statement": text("sql")?}),
            "kafka_producer" => {
                json!({"topic": text("topic")?, "key": text("message.key")?.filter(|key| key != "${clientid}"), "value": text("message.value")?.filter(|it| it != "${.}")})
            }
            "redis" => {
                let words = parameters.get("command_template").items();
                json!({"command": words.iter().map(|word| word.text_or("").map(normalize_template)).collect::<Result<Vec<_>, _>>()?})
            }
            "http" => return self.http_action(&endpoint).map(Some),
            _ => return Ok(None),
        };
        action["name"] = json!(name);
        let remote = Remote { source: self.source, setting: &endpoint.connector, name };
        let sink = match *kind {
            "mysql" => json!({"mysql": remote.sql_connection(self.plan)?}),
            "redis" => {
                json!({"redis": remote.redis_connection(&remote.setting.get("parameters").or(remote.setting.clone()), self.plan)?})
            }
            "kafka_producer" => json!({"kafka": self.kafka_connection(&remote)?}),
            _ => json!({"postgresql": remote.sql_connection(self.plan)?}),
        };
        self.plan.add_object("MqttSink", name, sink, endpoint.connector.describe());
        self.plan.report_unused(Different, TUNING_ADVICE, &endpoint.setting.get("resource_opts"));
        Ok(Some(json!({"sink": action})))
    }

    fn kafka_connection(&mut self, remote: &Remote<'_>) -> Result<Value, Error> {
        let login = remote.setting.get("authentication");
        let mechanism = match login.get("mechanism").text_or("plain")? {
            "scram_sha_256" => "ScramSha256",
            "scram_sha_512" => "ScramSha512",
            _ => "Plain",
        };
        Ok(json!({
            "address": remote.setting.required_text("bootstrap_hosts")?.replace(' ', ""),
            "mechanism": mechanism,
            "credentialsSecretRef": remote.credentials_ref(&login, None, self.plan)?,
            "tls": remote.tls_spec(false, self.plan)?,
        }))
    }

    /// Each action has its own sink, which keeps its constant headers and parameters in Secrets.
    fn http_action(
        &mut self,
        Endpoint { name, setting, connector, parameters, .. }: &Endpoint<'_>,
    ) -> Result<Value, Error> {
        let name = match setting.path() == connector.path() {
            true => name.clone(),
            false => operator_migration::object_name(
                setting.path().trim_start_matches("actions.").replace('.', "-").as_str(),
            ),
        };
        let url = connector.required_text("url")?;
        let (origin, path, query) = split_target(url, parameters.get("path").text_or("")?);
        if path.contains("${") {
            let text = "Values in the paths of these actions are percent-encoded, so a topic is one segment, such as a%2Fb. Check that the service decodes it";
            self.plan.report.entry_for(Different, text, setting.describe());
        }
        let mut headers = Map::new();
        for (key, value) in
            [connector, parameters].into_iter().flat_map(|it| it.get("headers").members())
        {
            headers.insert(key.to_ascii_lowercase(), normalize_template(value.text_or("")?).into());
        }
        // The action's content type decides how its body is escaped.
        let (templated, constant): (Map<_, _>, Map<_, _>) =
            headers.into_iter().partition(|(key, value)| {
                key == "content-type" || value.as_str().is_some_and(|it| it.contains("${"))
            });
        let remote = Remote { source: self.source, setting: connector, name: &name };
        let constant = constant.iter().filter_map(|(key, value)| {
            remote.header_entry(key, value.as_str()?.to_owned(), self.plan)
        });
        let mut sink = json!({"url": origin, "headers": Vec::from_iter(constant), "tls": remote.tls_spec(url.starts_with("https:"), self.plan)?});
        if !query.is_empty() {
            let secret = self.plan.add_secret(&format!("{name}-query"), [("query", query.into())]);
            sink["querySecretRef"] = json!({"name": secret});
        }
        self.plan.add_object("MqttSink", &name, json!({"http": sink}), connector.describe());
        let text = "The path, body, templated parameters and templated headers of these actions are in their MqttRules. Move any token to a Secret in the MqttSink's headers";
        self.plan.report.entry_for(Different, text, setting.describe());
        self.plan.report_unused(Different, TUNING_ADVICE, &setting.get("resource_opts"));
        Ok(json!({"sink": {
            "name": name,
            "method": parameters.get("method").text_or("post")?.to_ascii_uppercase(),
            "path": normalize_template(&path),
            "body": parameters.get("body").text()?.filter(|it| !it.is_empty()).map(normalize_template),
            "headers": templated,
        }}))
    }
}

/// Splits an action's URL into the origin, the path with the templated parameters, and the constant
/// parameters, which may contain a token.
fn split_target<'a>(url: &'a str, suffix: &str) -> (&'a str, String, String) {
    let (url, query) = url.split_once('?').unwrap_or((url, ""));
    let (suffix, more) = suffix.split_once('?').unwrap_or((suffix, ""));
    let (origin, base) =
        url.split_at(url.match_indices('/').nth(2).map_or(url.len(), |(at, _)| at));
    let mut path = match suffix {
        "" => base.to_owned(),
        path => format!("{}/{}", base.trim_end_matches('/'), path.trim_start_matches('/')),
    };
    let is_constant =
        |pair: &&str| pair.chars().all(|it| it.is_ascii_graphic() && !"\"#<>{".contains(it));
    let pairs = more.split('&').chain(query.split('&')).filter(|pair| !pair.is_empty());
    let (constant, templated): (Vec<_>, Vec<_>) = pairs.partition(is_constant);
    if !templated.is_empty() {
        path = format!("{path}?{}", templated.join("&"));
    }
    (origin, path, constant.join("&"))
}
