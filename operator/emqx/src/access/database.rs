//! Translates the PostgreSQL, MySQL and Redis authenticators.

use operator_migration::Difference::{Different, Wider};
use operator_migration::{Error, Password, Plan};
use serde_json::json;

use super::authentication::Provider;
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
        plan.note(Different, "Redis users are read by their field names. is_superuser is ignored: grant those users an MqttAcl", &setting.get("cmd"));
    } else {
        let superusers = selects_superuser(&query)
            .then(|| format!("SELECT is_superuser FROM ({query}) AS login"));
        if superusers.is_some() {
            let text = "A text column is_superuser also counts as true if it is a word such as yes. Check its values";
            plan.report.about(Different, text, setting.get(key).describe());
        } else if query.contains('*') {
            let text = "These queries grant no superuser access. If the table has is_superuser, select it by name and import again";
            plan.report.about(Different, text, setting.get(key).describe());
        }
        (fields["query"], fields["firstRow"], fields["superuserQuery"]) =
            (json!(query), json!(true), json!(superusers));
    }
    // EMQX queries the database at each login, so a deleted user is rejected at once.
    Ok(Ok(json!({backend: fields, "hashScheme": scheme, "cache": "0s"})))
}

/// Whether the query's result has the column `is_superuser`.
fn selects_superuser(query: &str) -> bool {
    let mut depth = 0;
    let outer = query.to_ascii_lowercase().replace(
        |it| {
            depth += i32::from(it == '(') - i32::from(it == ')');
            depth > 0
        },
        " ",
    );
    let outer = outer.replace(',', " , ");
    let words = outer.split(|it: char| !it.is_alphanumeric() && !"_,".contains(it));
    let words = Vec::from_iter(words.filter(|it| !it.is_empty()).take_while(|it| *it != "from"));
    words.split(|it| *it == ",").any(|column| column.last() == Some(&"is_superuser"))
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
