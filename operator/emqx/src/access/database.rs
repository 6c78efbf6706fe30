//! Translates the PostgreSQL, MySQL and Redis authenticators, and the SQL authorisers.

use operator_migration::Difference::{Different, LostAccess, Unsupported, Wider};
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
            let algorithm = setting.get("password_hash_algorithm");
            if is_weak {
                plan.remark(Different, Password::WEAK_ADVICE, &algorithm);
            }
            Some(scheme)
        }
    };
    let key = if backend == "redis" { "cmd" } else { "query" };
    let Some(query) = with_parameter(setting.required_text(key)?, backend) else {
        return Ok(Err("Select the user by ${username} alone"));
    };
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
        if !setting.get("password").is_set() {
            let text =
                "The cluster does not start until the Secrets of these databases have a password";
            plan.report.entry_for(LostAccess, text, setting.describe());
        }
        (fields["query"], fields["firstRow"]) = (json!(query), json!(true));
    }
    if query.contains("clientid_override") {
        let text = "Dunlin cannot replace a client ID, so it rejects the users that have a clientid_override";
        plan.report.entry_for(Unsupported, text, setting.get(key).describe());
    }
    // EMQX queries the database at each login, so a deleted user is rejected at once.
    Ok(Ok(json!({backend: fields, "hashScheme": scheme, "emqxFields": names, "cache": "0s"})))
}

/// The query in the provider's syntax, if it selects by the username alone.
fn with_parameter(query: &str, backend: &str) -> Option<String> {
    let parameter = match backend {
        "redis" => "{username}",
        "mysql" => "?",
        _ => "$1",
    };
    let query =
        query.replace("'${username}'", "${username}").replace("\"${username}\"", "${username}");
    let query = query.trim().trim_end_matches(';').replace("${username}", parameter);
    Some(query).filter(|it| it.contains(parameter) && !it.contains("${"))
}

/// Makes an authoriser's query the `aclQuery` of the only identity provider, which must use the same
/// database. Returns whether that is possible.
pub(super) fn add_authorizer(
    source: &Source<'_>,
    setting: &Setting<'_>,
    plan: &mut Plan<'_>,
) -> Result<bool, Error> {
    let Some(backend @ ("postgresql" | "mysql")) = setting.get("type").text().ok().flatten() else {
        return Ok(false);
    };
    // Without the column `permission`, each row would grant its topic.
    let rules = with_parameter(setting.required_text("query")?, backend)
        .filter(|it| it.contains("permission") || it.contains('*'));
    let is_same = |other: &Setting<'_>| {
        ["server", "database", "username"]
            .iter()
            .all(|key| setting.get(key).text().ok() == other.get(key).text().ok())
    };
    let authenticators = source.config.root().get("authentication").items();
    let Some([provider]) = plan.spec["authentication"].as_array_mut().map(Vec::as_mut_slice) else {
        return Ok(false);
    };
    let is_free = provider[backend].is_object() && provider[backend]["aclQuery"].is_null();
    if rules.is_none() || !is_free || authenticators.len() != 1 || !is_same(&authenticators[0]) {
        return Ok(false);
    }
    provider[backend]["aclQuery"] = json!(rules);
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
