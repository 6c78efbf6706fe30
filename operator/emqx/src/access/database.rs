//! Translates the PostgreSQL, MySQL and Redis authenticators.

use std::collections::BTreeSet;

use operator_migration::Difference::{Different, Wider};
use operator_migration::{Error, Password, Plan, Setting};
use serde_json::{Value, json};

use super::authentication::Provider;
use super::login_query::{columns, selects_by_username, with_limit};
use super::users::Scheme;
use crate::is_enabled;
use crate::remote::Remote;

pub(super) fn provider(
    remote: &Remote<'_>,
    backend: &str,
    plan: &mut Plan<'_>,
) -> Result<Provider, Error> {
    let setting = remote.setting;
    let scheme = match Scheme::of(setting)? {
        Scheme::Plain(_) => return Ok(Err("Hash the passwords in the database")),
        Scheme::Bcrypt => None,
        Scheme::Hex(scheme, is_weak) => {
            if is_weak {
                plan.note(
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
    let query = setting
        .required(key)?
        .replace("'${username}'", "${username}")
        .replace("\"${username}\"", "${username}");
    let query = query.trim().trim_end_matches(';').replace("${username}", parameter);
    if query.contains("${") || !query.contains(parameter) {
        return Ok(Err("Select the user by ${username} alone"));
    }
    let mut fields =
        if backend == "redis" { remote.redis(setting, plan)? } else { remote.sql(plan)? };
    if backend == "redis" {
        fields["key"] = json!(query.split_whitespace().nth(1));
        let key = query.split_whitespace().nth(1).unwrap_or_default();
        if key.contains("mqtt_user:") && !has_acl_hashes(remote, key)? {
            let text = "Dunlin also applies the mqtt_acl: hash beside each user, which this EMQX does not read. Delete any such hashes";
            plan.note(Wider, text, &setting.get("cmd"));
        }
        plan.note(Different, "Redis users are read by their field names, so a field username renames the client. is_superuser is ignored: grant those users an MqttAcl", &setting.get("cmd"));
    } else if !add_queries(&query, &setting.get(key), &mut fields, plan) {
        return Ok(Err("Select password_hash and salt by name, and no two columns of one name"));
    }
    // EMQX queries the database at each login, so a deleted user is rejected at once.
    Ok(Ok(json!({backend: fields, "hashScheme": scheme, "cache": "0s"})))
}

/// Sets the SQL of a provider. Returns whether it is kept.
///
/// Dunlin also reads columns that EMQX ignores, such as `username`, which renames the client.
fn add_queries(
    query: &str,
    setting: &Setting<'_>,
    fields: &mut Value,
    plan: &mut Plan<'_>,
) -> bool {
    let columns = columns(query);
    let has = |name: &&str| columns.iter().any(|it| it == name);
    let is_ambiguous = BTreeSet::from_iter(&columns).len() < columns.len();
    let select = |names: &str| format!("SELECT {names} FROM ({}\n) AS login", with_limit(query));
    let needed = Vec::from_iter(["password_hash", "password", "salt"].into_iter().filter(has));
    fields["query"] = json!(query);
    let has_others =
        columns.iter().any(|it| it != "is_superuser" && !needed.contains(&it.as_str()));
    // One of the others may be the salt, in a syntax that is not recognised.
    let may_miss_salt = has_others && !has(&"salt") && query.to_ascii_lowercase().contains("salt");
    if has(&"*") || needed.iter().all(|it| *it == "salt") || may_miss_salt {
        let text = "Dunlin reads every column of these queries that it knows, such as username, groups and acl. Select the columns by name, and import again";
        plan.report.about(Different, text, setting.describe());
        let restriction = "rules for the login name, if a column username replaces it";
        if !selects_by_username(query)
            && !plan.keeps_without(restriction, "these authenticators are", setting.describe())
        {
            return false;
        }
    } else if has_others {
        fields["query"] = json!(select(&needed.join(", ")));
    }
    if has(&"is_superuser") {
        let text = "is_superuser also counts as true if it is a BIT or a word such as yes, and an empty text rejects the login. Check its values";
        plan.report.about(Different, text, setting.describe());
        fields["superuserQuery"] = json!(select("is_superuser"));
    } else if has(&"*") || query.contains("is_superuser") {
        let text = "These queries grant no superuser access. If the table has is_superuser, select it by name and import again";
        plan.report.about(Different, text, setting.describe());
    }
    fields["firstRow"] = json!(true);
    // MySQL rejects a subquery with two columns of one name.
    !is_ambiguous || fields["query"] == query && fields["superuserQuery"].is_null()
}

/// Whether a Redis authoriser reads the hash that Dunlin reads beside each user's `key`.
fn has_acl_hashes(remote: &Remote<'_>, key: &str) -> Result<bool, Error> {
    let hash = key.replace("mqtt_user:", "mqtt_acl:").replace("{username}", "${username}");
    for source in remote.source.config.root().get("authorization.sources").items() {
        let mut is_same = is_enabled(&source)?
            && source.required("type")? == "redis"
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
