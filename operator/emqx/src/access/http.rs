//! Translates the request of an HTTP authenticator or authoriser.

use std::cell::Cell;
use std::convert::Infallible;

use broker_config::{TemplatePurpose, replace_placeholders};
use operator_migration::Difference::Different;
use operator_migration::{Error, NodeValue, Plan, Setting};
use serde_json::{Map, Value, json};

use super::providers;
use crate::remote::{Remote, is_literal};

const ATTRIBUTES: &str = "client_attrs.";
/// EMQX's placeholders that Dunlin does not always fill.
const MISSING: [&str; 4] = ["cert_pem", "listener", ATTRIBUTES, "extra."];

/// Adapts the placeholders of one request.
struct Adapter {
    purpose: TemplatePurpose,
    /// Whether clients have the same attributes as in EMQX.
    has_attributes: bool,
    lacks_placeholder: Cell<bool>,
    has_unknown_placeholder: Cell<bool>,
    has_literal: Cell<bool>,
}

impl Adapter {
    fn translate_text(&self, text: &str) -> String {
        let adapted = replace_placeholders(text, |name| {
            let name = name.trim_start_matches('.');
            let is_filled = self.purpose.has_placeholder(name)
                && (self.has_attributes || !name.starts_with(ATTRIBUTES));
            Ok::<_, Infallible>(match name {
                name if name == "$" || is_filled => format!("${{{name}}}"),
                "zone" => "default".to_owned(),
                "mountpoint" => String::new(),
                name => {
                    self.lacks_placeholder.set(
                        self.lacks_placeholder.get()
                            || MISSING.iter().any(|it| name.starts_with(it)),
                    );
                    self.has_unknown_placeholder.set(true);
                    format!("${{$}}{{{name}}}")
                }
            })
        });
        adapted.unwrap_or_default()
    }

    fn report_differences(&self, service: &Setting<'_>, plan: &mut Plan<'_>) {
        let text = "If one of these services fails, Dunlin rejects or disconnects the client instead of asking the next source";
        plan.report.entry_for(Different, text, service.describe());
        if self.has_unknown_placeholder.get() {
            let text = "These services receive an unknown ${…} as it is, as from EMQX. If a script replaces it before EMQX starts, write its value and import again";
            plan.report.entry_for(Different, text, service.describe());
        }
    }

    fn translate_json(&self, setting: &Setting<'_>) -> Result<Value, Error> {
        Ok(match setting.value() {
            Some(NodeValue::List(_)) => setting
                .items()
                .iter()
                .map(|it| self.translate_json(it))
                .collect::<Result<_, _>>()?,
            Some(NodeValue::Map(_)) | None => {
                let members = setting
                    .members()
                    .into_iter()
                    .map(|(key, it)| Ok((self.translate_text(key), self.translate_json(&it)?)));
                members.collect::<Result<Map<_, _>, Error>>()?.into()
            }
            Some(_) => {
                let text = setting.text_or("")?;
                self.has_literal.set(self.has_literal.get() || is_literal(text));
                self.translate_text(text).into()
            }
        })
    }
}

/// Whether a URL's authority has a login, or a placeholder that could add one.
pub(super) fn has_userinfo(url: &str) -> bool {
    url.split('/').nth(2).is_some_and(|authority| authority.contains(['@', '$']))
}

/// The request as an `httpTemplate`; `None` if it needs a value that Dunlin cannot send.
pub(super) fn request_template(
    remote: &Remote<'_>,
    purpose: TemplatePurpose,
    plan: &mut Plan<'_>,
) -> Result<Option<Value>, Error> {
    let setting = remote.setting;
    let adapter = Adapter {
        purpose,
        has_attributes: providers::reads_attributes(plan)
            && remote.source.mqtt_setting("client_attrs_init").items().is_empty(),
        lacks_placeholder: Cell::new(false),
        has_unknown_placeholder: Cell::new(false),
        has_literal: Cell::new(false),
    };
    let url = adapter.translate_text(setting.required_text("url")?);
    let body = match adapter.translate_json(&setting.get("body"))? {
        body @ Value::Object(_) => body.to_string(),
        _ => return Err(setting.get("body").error("must be an object")),
    };
    let mut headers = Vec::new();
    for (name, value) in setting.get("headers").members() {
        headers.push((name, adapter.translate_text(value.text_or("")?)));
    }
    if adapter.lacks_placeholder.get() || has_userinfo(&url) {
        return Ok(None);
    }
    if plan.has_unseen_certificates
        && ["cert_common_name}", "cert_subject}"].iter().any(|it| setting.mentions(it))
        && !plan.may_omit_limit(
            "decisions about optional or proxied client certificates",
            "these services are",
            setting.describe(),
        )
    {
        return Ok(None);
    }
    if matches!(purpose, TemplatePurpose::Authorization) && setting.mentions("username}") {
        plan.username_restrictions.push(setting.describe());
    }
    let method = setting.get("method").parse_with("get or post", |it| {
        [("get", "Get"), ("post", "Post")].into_iter().find(|(own, _)| *own == it)
    })?;
    let headers = Vec::from_iter(
        headers.into_iter().filter_map(|(name, value)| remote.header_entry(name, value, plan)),
    );
    let mut template = json!({
        "method": method.map_or("Post", |(_, method)| method),
        "url": url,
        "headers": headers,
        "tls": remote.tls_spec(url.starts_with("https:"), plan)?,
    });
    if let Some((base, query)) = url.split_once('?')
        && query
            .split('&')
            .any(|pair| is_literal(pair.split_once('=').map_or(pair, |(_, value)| value)))
    {
        template["url"] = base.into();
        template["querySecretRef"] =
            json!({"name": plan.add_secret(remote.name, [("query", query.into())])});
    }
    match adapter.has_literal.get() {
        true => {
            template["bodySecretRef"] =
                json!({"name": plan.add_secret(remote.name, [("body", body.into())])})
        }
        false => template["body"] = body.into(),
    }
    adapter.report_differences(setting, plan);
    Ok(Some(template))
}
