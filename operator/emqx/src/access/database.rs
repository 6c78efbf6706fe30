//! Translates the PostgreSQL, MySQL and Redis authenticators.

use operator_migration::Difference::{Different, Unsupported, Wider};
use operator_migration::{Error, Password, Plan, Setting};
use serde_json::json;

use super::authentication::Provider;
use super::users::Scheme;
use crate::remote::Remote;
use crate::{Source, is_enabled};

/// The fields that EMQX reads. Dunlin knows more, such as `username`, which renames the client.
const FIELDS: [&str; 5] =
    ["password_hash", "password", "salt", "is_superuser", "clientid_override"];

pub(super) fn database_provider(
    remote: &Remote<'_>,
    backend: &str,
    plan: &mut Plan<'_>,
) -> Result<Provider, Error> {
    let setting = remote.setting;
    let scheme = match Scheme::from_authenticator(setting)? {
        Scheme::Plain(_) => return Ok(Err("Hash the passwords in the database")),
        Scheme::Bcrypt => None,
        Scheme::Hex(scheme, is_weak) => {
            if is_weak {
                plan.remark(
                    Different,
                    Password::WEAK_ADVICE,
                    &setting.get("password_hash_algorithm"),
                );
            }
            Some(scheme)
        }
    };
    let (key, parameter) = match backend {
        "redis" => ("cmd", "{username}"),
        "mysql" => ("query", "?"),
        _ => ("query", "$1"),
    };
    let query = with_parameter(setting.required_text(key)?, parameter);
    if query.contains("${") || !query.contains(parameter) {
        return Ok(Err("Select the user by ${username} alone"));
    }
    let mut names = Vec::from(FIELDS);
    let mut fields;
    if backend == "redis" {
        fields = remote.redis_connection(setting, plan)?;
        let mut words = query.split_whitespace().skip(1).map(|it| it.trim_matches(['"', '\'']));
        let key = words.next().unwrap_or_default();
        names.retain(|name| words.clone().any(|it| it == *name));
        if !names.iter().any(|it| it.starts_with("password")) {
            return Ok(Err("Read the field password_hash or password with HMGET"));
        }
        fields["key"] = json!(key);
        if key.contains("mqtt_user:") && !has_acl_hashes(remote, key)? {
            let text = "Dunlin also applies the mqtt_acl: hash beside each user, which this EMQX does not read. Delete any such hashes";
            plan.remark(Wider, text, &setting.get("cmd"));
        }
    } else {
        fields = remote.sql_connection(plan)?;
        (fields["query"], fields["firstRow"]) = (json!(query), json!(true));
    }
    if query.contains("clientid_override") {
        let text = "Dunlin cannot replace a client ID, so it rejects the users that have a clientid_override";
        plan.report.entry_for(Unsupported, text, setting.get(key).describe());
    }
    // EMQX queries the database at each login, so a deleted user is rejected at once.
    Ok(Ok(json!({backend: fields, "hashScheme": scheme, "emqxFields": names, "cache": "0s"})))
}

fn with_parameter(query: &str, parameter: &str) -> String {
    let query =
        query.replace("'${username}'", "${username}").replace("\"${username}\"", "${username}");
    query.trim().trim_end_matches(';').replace("${username}", parameter)
}

/// Makes the only identity provider return the rows of a PostgreSQL authoriser as each login's ACL.
/// Returns whether that is possible. MySQL does not keep the order of aggregated rows.
pub(super) fn add_authorizer(
    source: &Source<'_>,
    setting: &Setting<'_>,
    plan: &mut Plan<'_>,
) -> Result<bool, Error> {
    if setting.get("type").text().ok().flatten() != Some("postgresql") {
        return Ok(false);
    }
    let rules = with_parameter(setting.required_text("query")?, "$1");
    let is_same = |other: &Setting<'_>| {
        ["server", "database", "username"]
            .iter()
            .all(|key| setting.get(key).text().ok() == other.get(key).text().ok())
    };
    let authenticators = source.config.root().get("authentication").items();
    let Some([provider]) = plan.spec["authentication"].as_array_mut().map(Vec::as_mut_slice) else {
        return Ok(false);
    };
    let Some(login) = provider["postgresql"]["query"].as_str() else { return Ok(false) };
    if rules.contains("${")
        || login.contains(" AS acl FROM ")
        || authenticators.len() != 1
        || !is_same(&authenticators[0])
    {
        return Ok(false);
    }
    // EMQX ignores other columns, such as those of `SELECT *`.
    let fields = ["permission", "action", "topic", "qos", "retain"]
        .map(|it| format!("'{it}', to_json(rule)->'{it}'"))
        .join(", ");
    let query = format!(
        "SELECT login.*, (SELECT json_agg(json_build_object({fields}))::text FROM ({rules}\n) rule) AS acl FROM ({login}\n) login"
    );
    provider["postgresql"]["query"] = query.into();
    provider["emqxFields"].as_array_mut().into_iter().for_each(|names| names.push("acl".into()));
    let text = "The rules of these authorisers are read with each login and revalidation, not for each topic. Their Deny rules come first, and their Allow rules last";
    plan.remark(Different, text, setting);
    Ok(true)
}

/// Whether a Redis authoriser reads the hash that Dunlin reads beside each user's `key`.
fn has_acl_hashes(remote: &Remote<'_>, key: &str) -> Result<bool, Error> {
    let hash = key.replace("mqtt_user:", "mqtt_acl:").replace("{username}", "${username}");
    for source in remote.source.config.root().get("authorization.sources").items() {
        let mut is_same = is_enabled(&source)?
            && source.required_text("type")? == "redis"
            && source.get("cmd").text_or("")?.split_whitespace().nth(1) == Some(&hash);
        for (key, default) in [("server", ""), ("servers", ""), ("database", "0")] {
            let [own, other] = [&source, remote.setting].map(|it| it.get(key));
            is_same = is_same && own.text_or(default).ok() == other.text_or(default).ok();
        }
        if is_same {
            return Ok(true);
        }
    }
    Ok(false)
}
