//! Translates the authentication chain to built-in users and identity providers.

use broker_config::TemplatePurpose;
use data_encoding::BASE64;
use operator_migration::Difference::{Different, LostAccess, Unsupported, Wider};
use operator_migration::{Error, Plan, Setting, is_variable};
use serde_json::{Value, json};

use super::user_file::is_user_file;
use super::users;
use super::{database, http};
use crate::listeners::Listeners;
use crate::remote::Remote;
use crate::units::duration_millis;
use crate::{Source, is_enabled, report_disabled};

/// A provider's fields, or what to do instead.
pub(super) type Provider = Result<Value, &'static str>;

/// Returns the superusers of the built-in database, if it is used.
pub(super) fn import_authentication(
    source: &Source<'_>,
    files: &[String],
    listeners: &Listeners,
    plan: &mut Plan<'_>,
) -> Result<Option<Vec<String>>, Error> {
    let root = source.config.root();
    let chain = enabled_authenticators(&root, plan)?;
    add_open_access(source, listeners, chain.is_empty() && files.is_empty(), plan)?;
    let mut files = files.to_vec();
    files.extend(
        source
            .input
            .main
            .clone()
            .filter(|name| source.input.text(name).is_ok_and(|it| is_user_file(&it))),
    );
    let mut superusers = None;
    // An earlier authenticator may reject a client that a later one accepts.
    let (mut is_first, mut lacks_earlier) = (true, false);
    for (number, setting) in (1..).zip(&chain) {
        let (mechanism, backend) = (
            setting.get("mechanism").text_or("password_based")?,
            setting.get("backend").text_or("jwt")?,
        );
        let is_built_in = (mechanism, backend) == ("password_based", "built_in_database");
        if (lacks_earlier || is_built_in && !is_first)
            && !plan.may_omit_limit(
                "the rejections of an earlier authenticator",
                "these later ones are",
                setting.describe(),
            )
        {
            plan.remark(Unsupported, "These authenticators are omitted", setting);
            superusers = superusers.or(is_built_in.then(Vec::new));
            continue;
        }
        if setting.get("precondition").text()?.is_some_and(|it| !it.is_empty()) {
            plan.remark(
                Wider,
                "An identity provider has no precondition. Limit it to listeners instead",
                &setting.get("precondition"),
            );
        }
        // SCRAM and Kerberos decide only about clients that ask for them.
        let can_reject = !["scram", "gssapi"].contains(&mechanism);
        is_first &= !can_reject;
        if is_built_in {
            superusers = Some(users::import_users(source, setting, &mut files, plan)?);
            lacks_earlier |= plan.has_omitted_users;
            continue;
        }
        let name = format!("{}-{number}", backend.replace('_', "-"));
        let remote = Remote { source, setting, name: &name };
        let provider = translate_provider(&remote, [mechanism, backend], listeners, plan)?;
        // Dunlin passes on a token of another issuer, where EMQX rejects it.
        let passes_on = |it: &Value| it["jwt"]["issuer"].as_str().is_some_and(|it| it != "*");
        lacks_earlier |= can_reject && provider.as_ref().ok().is_none_or(passes_on);
        add_provider(provider, &name, setting, listeners, plan);
    }
    if superusers.is_none()
        && chain.is_empty()
        && (!files.is_empty() || !source.is_complete && source.tables.is_some())
    {
        plan.report.add(Different, "The input has no authenticator, so hashes are read as SHA-256 with a salt prefix. For another scheme, add emqx.conf");
        superusers =
            Some(users::import_users(source, &root.get("authentication"), &mut files, plan)?);
    }
    report_unused_users(source, &files, superusers.is_some(), plan);
    report_passwordless(&chain, listeners, plan);
    Ok(superusers)
}

/// Reports the clients that Dunlin and EMQX treat differently when they send no password.
fn report_passwordless(chain: &[Setting<'_>], listeners: &Listeners, plan: &mut Plan<'_>) {
    if !listeners.open.is_empty() && !plan.users().is_empty() {
        let text =
            "A client that sends an MqttUser's name needs its password on open listeners too";
        plan.report.add(Different, text);
    }
    for setting in chain.iter().skip(1).filter(|it| it.get("backend").mentions("http")) {
        let text = "These services also get clients without a password, which an earlier authenticator may reject in EMQX. Check that they deny an empty password";
        plan.report.entry_for(Different, text, setting.describe());
    }
}

fn report_unused_users(
    source: &Source<'_>,
    files: &[String],
    has_database: bool,
    plan: &mut Plan<'_>,
) {
    for name in users::user_files(source).filter(|name| files.iter().all(|it| it != name)) {
        let text = "These user files were not read. If EMQX has their users, add each with --users";
        plan.report.entry_for(Unsupported, text, name);
    }
    let exported = source.table_file("emqx_authn_mnesia");
    for name in files.iter().chain(&exported).filter(|_| !has_database) {
        plan.report.entry_for(
            Unsupported,
            "No authenticator uses the built-in database, so any users in these files are omitted",
            name,
        );
    }
}

fn enabled_authenticators<'a>(
    root: &Setting<'a>,
    plan: &mut Plan<'_>,
) -> Result<Vec<Setting<'a>>, Error> {
    let mut chain = Vec::new();
    for authenticator in root.get("authentication").items() {
        match is_enabled(&authenticator)? {
            true => chain.push(authenticator),
            false => report_disabled(&authenticator, plan),
        }
    }
    Ok(chain)
}

fn add_provider(
    provider: Provider,
    name: &str,
    setting: &Setting<'_>,
    listeners: &Listeners,
    plan: &mut Plan<'_>,
) {
    match provider {
        Ok(mut provider) if !listeners.authenticated.is_empty() => {
            (provider["name"], provider["listeners"]) =
                (json!(name), json!(listeners.authenticated));
            plan.push_spec("authentication", provider);
        }
        Ok(_) => {
            plan.remark(Unsupported, "No imported listener uses these authenticators", setting)
        }
        Err(advice) => {
            let text = "These authenticators are omitted, so their clients cannot connect";
            plan.remark(Unsupported, &format!("{text}. {advice}"), setting);
            plan.report.entry_for(LostAccess, text, setting.describe());
        }
    }
}

/// Admits every client on the listeners where EMQX does.
fn add_open_access(
    source: &Source<'_>,
    listeners: &Listeners,
    has_no_chain: bool,
    plan: &mut Plan<'_>,
) -> Result<(), Error> {
    let root = source.config.root();
    // EMQX 5 ignores these keys of version 4, but their author meant to restrict access.
    let anonymous = root.get("allow_anonymous").or(root.get("mqtt.allow_anonymous"));
    let is_meant_closed = !anonymous.flag(true)?
        || ["auth", "listener"].iter().any(|key| root.get(key).is_set())
        || listeners.needs_username
        || users::user_files(source).next().is_some();
    let mut open = listeners.open.clone();
    if has_no_chain && source.is_complete && !is_meant_closed {
        open.extend(listeners.authenticated.clone());
    } else if has_no_chain {
        let text = "The input has no authenticator, but does not show that every client is welcome. Create MqttUsers, or add an identity provider with acceptAll";
        plan.report.add(Unsupported, text);
    }
    if !open.is_empty() {
        let text = "Any client can connect to these listeners, because the input has no authenticator for them. If you configured one in the dashboard, add cluster.hocon or an export, and import again";
        open.iter().for_each(|name| plan.report.entry_for(Different, text, name));
        plan.accept_all_clients(&open);
    }
    Ok(())
}

fn translate_provider(
    remote: &Remote<'_>,
    [mechanism, backend]: [&str; 2],
    listeners: &Listeners,
    plan: &mut Plan<'_>,
) -> Result<Provider, Error> {
    let setting = remote.setting;
    if listeners.needs_username
        && (mechanism == "jwt" || backend == "http")
        && !plan.may_omit_limit(
            "quick_deny_anonymous",
            "these authenticators are",
            setting.describe(),
        )
    {
        return Ok(Err("They could accept a client without a username"));
    }
    Ok(match (mechanism, backend) {
        ("jwt", _) => jwt_provider(remote, plan)?,
        ("password_based", "http") => {
            let timeout = duration_millis(&setting.get("request_timeout"))?
                .map(|it| format!("{}s", it.div_ceil(1_000).clamp(1, 60)));
            let template = http::request_template(remote, TemplatePurpose::Authentication, plan)?;
            // EMQX asks once per connection, so Dunlin revalidates as rarely as it can.
            template
                .map(|it| json!({"httpTemplate": it, "timeout": timeout, "cache": "24h"}))
                .ok_or("Remove the placeholders that Dunlin lacks, and any login from the URL")
        }
        ("password_based", "postgresql" | "mysql" | "redis") => {
            database::database_provider(remote, backend, plan)?
        }
        ("password_based", "ldap") => Err("Configure an ldap identity provider"),
        ("scram", _) => Err("Create MqttUsers with password.scram"),
        _ => Err(
            "Move the users to a supported identity provider, or put an HTTP service in front of them",
        ),
    })
}

/// The names and values of `verify_claims`, which is an object or an array.
fn verified_claims<'a>(given: &Setting<'a>) -> Result<Vec<(&'a str, &'a str)>, Error> {
    let mut claims = Vec::new();
    for entry in given.items() {
        match (entry.get("name").text()?, entry.get("value").text()?) {
            (Some(name), Some(value)) => claims.push((name, value)),
            _ => entry.members().iter().try_for_each(|(name, value)| {
                value.text_or("").map(|value| claims.push((name, value)))
            })?,
        }
    }
    Ok(claims)
}

fn jwt_provider(remote: &Remote<'_>, plan: &mut Plan<'_>) -> Result<Provider, Error> {
    let setting = remote.setting;
    let from = if setting.get("from").one_of(&["password", "username"])? == "username" {
        "Username"
    } else {
        "Password"
    };
    let mut jwt =
        json!({"groupsClaim": "", "allowMissingExpiry": true, "leeway": "0s", "tokenFrom": from});
    let given = setting.get("verify_claims");
    for (name, value) in verified_claims(&given)? {
        let (field, value) = match (name, value) {
            (_, "${username}") => ("usernameClaim", name),
            ("iss", _) if !value.contains("${") => ("issuer", value),
            ("aud", _) if !value.contains("${") => ("audience", value),
            _ => ("", ""),
        };
        if !field.is_empty() && jwt[field].is_null() {
            jwt[field] = json!(value);
        } else if !plan.may_drop_restrictions(
            [(true, "these verify_claims", given.clone())],
            "their authenticators are",
        ) {
            return Ok(Err("Verify only iss, aud and the username"));
        }
    }
    let claim = setting.get("acl_claim_name");
    let renamed =
        (claim.text_or("acl")? != "acl", "an ACL claim with another name than acl", claim);
    if !plan.may_drop_restrictions([renamed], "their authenticators are") {
        return Ok(Err("Name the claim acl"));
    }
    if let Err(advice) = add_jwt_keys(remote, &mut jwt, plan)? {
        return Ok(Err(advice));
    }
    let text = "A token's is_superuser is ignored: grant those users an MqttAcl. A token with an invalid signature is rejected, and not passed to later authenticators";
    plan.report.entry_for(Different, text, setting.describe());
    if jwt["audience"].as_str().is_some_and(|it| it != "*") {
        let text = "An access token without aud is accepted if its client_id is the audience";
        plan.report.entry_for(Different, text, setting.describe());
    }
    if jwt["usernameClaim"].is_null() {
        plan.report.entry_for(Different, "A token determines the username, so it needs the claim sub. Set usernameClaim for another", setting.describe());
    } else {
        let text = "A client whose username differs from its token's is not rejected, but gets the token's name and permissions";
        plan.report.entry_for(Different, text, given.describe());
    }
    Ok(Ok(json!({"jwt": jwt})))
}

/// Adds the keys that verify tokens. The inner error says what to do instead.
fn add_jwt_keys(
    remote: &Remote<'_>,
    jwt: &mut Value,
    plan: &mut Plan<'_>,
) -> Result<Result<(), &'static str>, Error> {
    let setting = remote.setting;
    if setting.get("use_jwks").flag(false)? {
        for field in ["issuer", "audience"] {
            if jwt[field].is_null() {
                jwt[field] = json!("*");
                let text = "As in EMQX, these also accept tokens that the same keys sign for other applications. Replace * in issuer and audience";
                plan.report.entry_for(Different, text, setting.describe());
            }
        }
        let url = setting.required_text("endpoint")?;
        if http::has_userinfo(url) {
            return Ok(Err("Remove the login from the JWKS URL"));
        }
        (jwt["jwksURL"], jwt["tls"]) =
            (json!(url), remote.tls_spec(url.starts_with("https:"), plan)?);
    } else if setting.get("algorithm").one_of(&["hmac-based", "public-key"])? == "hmac-based" {
        let secret = remote
            .source
            .read_secret(&setting.get("secret"))?
            .ok_or_else(|| setting.error("needs secret"))?;
        if is_variable(&secret) {
            return Ok(Err("The secret is a variable: replace it with its value"));
        }
        let secret = match setting.get("secret_base64_encoded").flag(false)? {
            true => {
                BASE64.decode(&secret).map_err(|_| setting.get("secret").error("must be Base64"))?
            }
            false => secret,
        };
        jwt["sharedSecretRef"] =
            json!({"name": plan.add_secret(remote.name, [("secret", secret)])});
    } else {
        let Some(pem) = remote.source.read_pem(&setting.get("public_key"))? else {
            return Ok(Err("Add the public key to the input"));
        };
        jwt["jwksSecretRef"] =
            json!({"name": plan.add_secret(remote.name, [("jwks.json", pem.into())])});
    }
    Ok(Ok(()))
}
