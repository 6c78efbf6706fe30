//! The connection settings that authenticators, authorisers and connectors share.

use operator_migration::Difference::{Different, Unsupported};
use operator_migration::{Error, Plan, Setting};
use serde_json::{Value, json};

use crate::{Source, verifies_peer};

pub(crate) const TUNING_ADVICE: &str = "Dunlin tunes its own connections, retries and queues";
/// Settings that only tune a connection.
const TUNING: [&str; 12] = [
    "pool_size",
    "pool_type",
    "enable_pipelining",
    "connect_timeout",
    "max_retries",
    "retry_interval",
    "max_inactive",
    "query_timeout",
    "auto_reconnect",
    "resource_opts",
    "ssl",
    "disable_prepared_statements",
];
/// Headers that carry no secret.
const PLAIN_HEADERS: [&str; 5] =
    ["accept", "content-type", "cache-control", "user-agent", "x-request-source"];

/// A server that EMQX connects to.
pub(crate) struct Remote<'a> {
    pub(crate) source: &'a Source<'a>,
    pub(crate) setting: &'a Setting<'a>,
    /// Names its Secrets.
    pub(crate) name: &'a str,
}

/// Whether a template's text could be a secret, because it is more than a placeholder.
pub(crate) fn is_literal(text: &str) -> bool {
    !(text.is_empty() || text.starts_with("${") && text.find('}') == Some(text.len() - 1))
}

impl Remote<'_> {
    /// The field `tls`. `is_required`: the URL has a scheme with TLS.
    pub(crate) fn tls_spec(&self, is_required: bool, plan: &mut Plan<'_>) -> Result<Value, Error> {
        let ssl = self.setting.get("ssl");
        let mut tls = json!({"mode": "Disable"});
        if ssl.get("enable").flag(false)? || is_required {
            let verifies = verifies_peer(&ssl)?;
            tls["mode"] = json!(if verifies { "VerifyFull" } else { "Require" });
            let text = "Dunlin sends and verifies the host name of the address. Connect by a name that the certificate has";
            plan.report_unused(Different, text, &ssl.get("server_name_indication"));
            let [ca, certificate, key] =
                ["cacertfile", "certfile", "keyfile"].map(|key| ssl.get(key));
            if let Some(pem) = self.source.read_pem(&ca)?.filter(|_| verifies) {
                tls["caSecretRef"] = json!({"name": plan.add_secret(&format!("{}-ca", self.name), [("ca.crt", pem.into())])});
            }
            if let (Some(certificate), Some(key)) =
                (self.source.read_pem(&certificate)?, self.source.read_pem(&key)?)
            {
                let values = [("tls.crt", certificate.into()), ("tls.key", key.into())];
                tls["certificateSecretRef"] =
                    json!({"name": plan.add_secret(&format!("{}-tls", self.name), values)});
            }
            for (setting, field) in [(ca, "caSecretRef"), (certificate, "certificateSecretRef")] {
                if setting.is_set() && tls[field].is_null() && (verifies || field != "caSecretRef")
                {
                    plan.remark(
                        Unsupported,
                        "These certificates are not in the input. Add them, and import again",
                        &setting,
                    );
                }
            }
        }
        for key in TUNING {
            plan.report_unused(Different, TUNING_ADVICE, &self.setting.get(key));
        }
        let address =
            self.setting.get("url").or(self.setting.get("server")).or(self.setting.get("endpoint"));
        if self.setting.get("server").text_or("")?.contains("${") {
            return Err(address.error("has a variable: replace it with its value"));
        }
        if address.is_set() {
            plan.report.entry_for(Different, "These addresses are in the manifests. Check that the brokers' pods can reach them, and that no URL contains a token", address.describe());
        }
        Ok(tls)
    }

    /// The field `credentialsSecretRef`, from `username` and `password` in `from`.
    pub(crate) fn credentials_ref(
        &self,
        from: &Setting<'_>,
        default_user: Option<&str>,
        plan: &mut Plan<'_>,
    ) -> Result<Value, Error> {
        let username =
            self.source.read_secret(&from.get("username"))?.or(default_user.map(Into::into));
        let values =
            [("username", username), ("password", self.source.read_secret(&from.get("password"))?)];
        let values =
            Vec::from_iter(values.into_iter().filter_map(|(key, value)| Some((key, value?))));
        Ok(if values.is_empty() {
            Value::Null
        } else {
            json!({"name": plan.add_secret(self.name, values)})
        })
    }

    /// The connection fields of PostgreSQL or MySQL.
    pub(crate) fn sql_connection(&self, plan: &mut Plan<'_>) -> Result<Value, Error> {
        Ok(json!({
            "address": self.setting.required_text("server")?,
            "database": self.setting.required_text("database")?,
            "credentialsSecretRef": self.credentials_ref(self.setting, Some("root"), plan)?,
            "tls": self.tls_spec(false, plan)?,
        }))
    }

    /// The connection fields of Redis, which are in `from`.
    pub(crate) fn redis_connection(
        &self,
        from: &Setting<'_>,
        plan: &mut Plan<'_>,
    ) -> Result<Value, Error> {
        let kind = from.get("redis_type").text_or("single")?;
        Ok(json!({
            "address": from.required_text(if kind == "single" { "server" } else { "servers" })?.replace(' ', ""),
            "cluster": kind == "cluster",
            "sentinel": from.get("sentinel").text()?.filter(|_| kind == "sentinel").map(|name| json!({"primary": name})),
            "database": from.get("database").number()?,
            "credentialsSecretRef": self.credentials_ref(from, None, plan)?,
            "tls": self.tls_spec(false, plan)?,
        }))
    }

    /// One entry of `headers`, with its value in a Secret unless it is harmless.
    pub(crate) fn header_entry(
        &self,
        name: &str,
        value: String,
        plan: &mut Plan<'_>,
    ) -> Option<Value> {
        let name = name.to_ascii_lowercase();
        if ["connection", "keep-alive", "content-length"].contains(&name.as_str())
            || value.is_empty()
        {
            return None;
        }
        Some(match PLAIN_HEADERS.contains(&name.as_str()) || !is_literal(&value) {
            true => json!({"name": name, "value": value}),
            false => {
                let secret = plan
                    .add_secret(&format!("{}-headers", self.name), [(name.as_str(), value.into())]);
                json!({"name": name, "secretRef": {"name": secret, "key": name}})
            }
        })
    }
}
