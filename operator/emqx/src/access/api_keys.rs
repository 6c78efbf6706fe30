//! Turns API keys into users of the publish API.

use std::collections::BTreeMap;

use broker_core::types::ClientId;
use broker_policy::PasswordHash;
use data_encoding::HEXLOWER;
use operator_migration::Difference::{Different, Translated, Unsupported};
use operator_migration::{ClientCertificates, Error, Listener, Location, Password, Plan, User};
use serde_json::Value;

use super::users::is_file_current;
use crate::erlang::Term;
use crate::listeners::Listeners;
use crate::{Source, is_enabled};

const CANNOT_PUBLISH: &str = "These API keys cannot publish, so they are omitted. To read the cluster's state, use the admin API";

/// An API key, its secret, and where it is defined.
type ApiKey = (String, Result<Password, String>, Location);

/// Whether an exported key's role, scopes and namespace allow the publish API.
fn may_publish(extra: &Term) -> bool {
    let is_one_of = |key, words: &[&str]| {
        extra.get(key).is_none_or(|it| it.text().is_some_and(|it| words.contains(&it)))
    };
    let has_scope = |scopes: &Term| scopes.items().iter().any(|it| it.text() == Some("publish"));
    is_one_of("role", &["administrator", "publisher"])
        && is_one_of("namespace", &["global", "undefined"])
        && extra.get("scopes").is_none_or(has_scope)
}

/// The API keys that may publish.
fn api_keys(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<Vec<ApiKey>, Error> {
    let mut keys = Vec::new();
    for (row, at) in source.exported_rows("emqx_app")? {
        let [_, key, hash, enabled, extra, expiry, ..] = &row[..] else { continue };
        let has_expired = expiry.integer().is_some_and(|end| end <= plan.options.now.as_second());
        if !may_publish(extra) || has_expired || enabled.text() != Some("true") {
            plan.report_line(Unsupported, CANNOT_PUBLISH, &at);
        } else if let (Some(key), Some((salt, hash))) =
            (key.text(), hash.bytes().and_then(|it| it.split_at_checked(4)))
            && (expiry.integer().is_none()
                || plan.may_omit_limit("the expiry of an API key", "these keys are", &at))
        {
            // EMQX generates these secrets, so a fast hash is enough.
            let hash = PasswordHash::from_emqx("sha256:prefix", &HEXLOWER.encode(hash), salt);
            keys.push((
                key.to_owned(),
                hash.map(|it| Password::Hash(it, false)).map_err(|it| it.to_string()),
                at,
            ));
        }
    }
    let root = source.config.root();
    let setting = root.get("api_key.bootstrap_file").or(root.get("dashboard.bootstrap_users_file"));
    let Some(path) = setting.text()?.filter(|path| !path.is_empty()) else { return Ok(keys) };
    let Some(name) = source.find_file(path)? else {
        plan.remark(
            Unsupported,
            "The API keys are not in the input. Add the file if a backend publishes over HTTP",
            &setting,
        );
        return Ok(keys);
    };
    if !is_file_current(source, &name, "emqx_app", plan) {
        return Ok(keys);
    }
    keys.extend(read_key_file(&name, &source.input.text(&name)?, plan));
    Ok(keys)
}

/// EMQX stops at the first malformed line, and a later line of a key replaces an earlier one.
fn read_key_file(name: &str, text: &str, plan: &mut Plan<'_>) -> Vec<ApiKey> {
    let (mut keys, mut is_damaged) = (BTreeMap::new(), false);
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let (at, parts) =
            (Location::of_file(name).plus_lines(number), Vec::from_iter(line.trim().split(':')));
        is_damaged |= parts.contains(&"")
            || !matches!(parts[..], [_, _] | [_, _, "administrator" | "publisher" | "viewer"]);
        // This also applies to a malformed line, which a later version of EMQX may accept.
        if let Some((_, _, earlier)) = keys.remove(parts[0]) {
            let kind = if is_damaged { Unsupported } else { Translated };
            plan.report_line(kind, "Omitted, because a later line has the same API key", &earlier);
        }
        match parts[..] {
            [key, secret] | [key, secret, "administrator" | "publisher"] if !is_damaged => {
                keys.insert(key, (key.to_owned(), Ok(Password::Plain(secret.into())), at));
            }
            _ if !is_damaged => plan.report_line(Unsupported, CANNOT_PUBLISH, &at),
            _ => {
                let text = "These API keys are omitted, because EMQX stops at the first line that is not KEY:SECRET or KEY:SECRET:ROLE";
                plan.report_line(Unsupported, text, &at);
            }
        }
    }
    keys.into_values().collect()
}

/// Turns API keys into users that can only use the HTTP listener, and returns their names.
pub(super) fn import_api_keys(
    source: &Source<'_>,
    listeners: &Listeners,
    plan: &mut Plan<'_>,
) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    // MqttUsers can log in on every listener.
    let needs_certificates = !plan.users().is_empty() && !listeners.accepts_password_alone;
    for (key, password, at) in api_keys(source, plan)? {
        if plan.add_user(
            &key,
            User { password, client_id: Some(ClientId::HTTP.to_owned()), groups: Vec::new(), at },
        ) {
            names.push(key);
        }
    }
    if !names.is_empty() {
        for name in names.iter().filter(|_| !plan.spec["authentication"].is_null()) {
            let text = "These API keys are MqttUsers, so an MQTT client with the same username cannot connect. Rename such a key";
            plan.report.entry_for(Different, text, name);
        }
        let http = source.config.root().get("dashboard.listeners.http");
        let (bind, is_served) = (http.get("bind"), is_enabled(&http)?);
        let (host, port) =
            bind.text_or("18083")?.rsplit_once(':').unwrap_or(("", bind.text_or("18083")?));
        let Some(port) = port.parse().ok().filter(|port| is_served && *port > 0) else {
            let text = "The REST API has no plaintext port, so no listener is added for API keys. Add an https listener";
            plan.remark(Unsupported, text, &bind);
            return Ok(names);
        };
        let restriction = "client certificates for MQTT users of the publish API";
        if needs_certificates
            && !plan.may_omit_limit(restriction, "its listener is", bind.describe())
        {
            return Ok(names);
        }
        let certificates = ClientCertificates::Ignored;
        plan.add_listener(
            Listener {
                name: "api",
                protocol: "http",
                host,
                bind: bind.clone(),
                port,
                has_proxy: false,
                certificates,
                limits: Value::Null,
            },
            &bind,
        );
        plan.report.add(Different, "Of EMQX's REST API, only POST /api/v5/publish and /api/v5/publish/bulk exist. They also accept MqttUsers, within their ACLs, and API keys can publish on the other listeners too");
    }
    Ok(names)
}
