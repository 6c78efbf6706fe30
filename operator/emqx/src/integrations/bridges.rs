//! Translates MQTT connectors and sources to MqttBridges.

use operator_migration::Difference::Different;
use operator_migration::{Error, Setting, object_name};
use serde_json::{Value, json};

use super::{Endpoint, Integrations, find_endpoint, normalize_template};
use crate::is_enabled;
use crate::remote::Remote;
use crate::units::duration_millis;

const ONLY_FORWARDS: &str = "A bridge forwards a remote topic unchanged, under an optional prefix. Bridge it in, and write an MqttRule on the local topic";

impl Integrations<'_, '_> {
    pub(super) fn add_bridge(
        &mut self,
        name: &str,
        endpoint: &Endpoint<'_>,
        topics: Value,
    ) -> Result<(), Error> {
        let setting = &endpoint.connector;
        let remote = Remote { source: self.source, setting, name };
        let server = setting.required_text("server")?;
        let tls = remote.tls_spec(server.starts_with("mqtts://"), self.plan)?;
        let scheme = if tls["mode"] == "Disable" { "mqtt" } else { "mqtts" };
        let protocol = match setting.get("proto_ver").text_or("v4")? {
            "v3" => "V31",
            "v5" => "V5",
            _ => "V311",
        };
        let keep_alive = duration_millis(&setting.get("keepalive"))?
            .map(|it| format!("{}s", (it / 1_000).clamp(5, 65_535)));
        let remote = json!({
            "address": format!("{scheme}://{}", server.rsplit("://").next().unwrap_or(server)),
            "protocol": protocol,
            "credentialsSecretRef": remote.credentials_ref(setting, None, self.plan)?,
            "tls": tls,
            "keepAlive": keep_alive,
            "cleanStart": setting.get("clean_start").flag(true)?,
            "tryPrivate": (protocol != "V5").then_some(setting.get("bridge_mode").flag(false)?),
        });
        self.plan.add_object(
            "MqttBridge",
            name,
            json!({"remote": remote, "topics": topics, "notifications": "None"}),
            setting.describe(),
        );
        let text = "A bridge has one connection, with a new client ID. If the remote broker expects a certain one, set remote.clientID";
        self.plan.report.entry_for(Different, text, setting.describe());
        Ok(())
    }

    /// Translates a rule that republishes a source's messages unchanged.
    pub(super) fn add_inbound_rule(
        &mut self,
        sql: &str,
        actions: &[Setting<'_>],
    ) -> Result<Result<(), String>, Error> {
        let words: Vec<_> = sql.split_whitespace().collect();
        let ([select, "*", from, source], [action]) = (&words[..], actions) else {
            return Ok(Err(ONLY_FORWARDS.to_owned()));
        };
        match source.trim_matches(['"', '\'']).strip_prefix("$bridges/") {
            Some(id)
                if select.eq_ignore_ascii_case("select")
                    && from.eq_ignore_ascii_case("from")
                    && action.get("function").text()? == Some("republish") =>
            {
                self.add_inbound_bridge(id, &action.get("args"))
            }
            _ => Ok(Err(ONLY_FORWARDS.to_owned())),
        }
    }

    /// Subscribes to a source's topic, and publishes its messages as `local` describes.
    pub(super) fn add_inbound_bridge(
        &mut self,
        id: &str,
        local: &Setting<'_>,
    ) -> Result<Result<(), String>, Error> {
        let found = find_endpoint(&self.source.config.root(), "sources", id)?
            .filter(|it| it.kind == "mqtt");
        let Some(endpoint) = found else {
            return Ok(Err("Dunlin can only subscribe to MQTT brokers".to_owned()));
        };
        let remote = endpoint.parameters.get("ingress.remote").or(endpoint.parameters.clone());
        let (filter, topic) =
            (remote.required_text("topic")?, normalize_template(local.required_text("topic")?));
        if filter.starts_with("$exclusive/") {
            return Ok(Err("A bridge has no exclusive subscriptions: use a shared one".to_owned()));
        }
        let is_unchanged =
            ["${payload}", "${.payload}"].contains(&local.get("payload").text_or("${payload}")?);
        let Some(prefix) =
            topic.strip_suffix("${topic}").filter(|prefix| is_unchanged && !prefix.contains("${"))
        else {
            return Ok(Err(ONLY_FORWARDS.to_owned()));
        };
        let name = object_name(&format!("{id}-in").replace(':', "-"));
        if is_enabled(&endpoint.setting)? && is_enabled(&endpoint.connector)? {
            if !self.bridged.insert(name.clone()) {
                let advice =
                    "Their source already has a bridge. Write an MqttRule on its local topic";
                return Ok(Err(advice.to_owned()));
            }
            let qos = remote.get("qos").number()?.unwrap_or(1);
            let topics = json!([{"direction": "In", "filter": filter, "qos": qos, "localPrefix": (!prefix.is_empty()).then_some(prefix)}]);
            self.add_bridge(&name, &endpoint, topics)?;
        }
        Ok(Ok(()))
    }
}
