//! Converts mosquitto-go-auth backends to `spec.authentication`. Credentials are written to a
//! Secret, never to the report.

use std::collections::BTreeMap;
use std::path::Path;

use broker_config::{
    HttpSource, JwtSource, LdapSource, RawProvider, RedisSource, RemoteTls, Secret, SqlSource,
    TlsMode,
};
use broker_policy::{PasswordHash, Record};
use operator_core::user::SecretData;
use serde_json::{Value, json};

use super::Files;
use crate::Difference::{Gap, Note};
use crate::{Error, Report};

/// The entries of `spec.authentication`, and their Secrets.
#[derive(Default)]
pub(super) struct Providers {
    pub(super) entries: Vec<Value>,
    pub(super) secrets: BTreeMap<String, SecretData>,
}

/// Reports the providers that a cluster does not support, and returns the others.
pub(super) fn importable_providers(
    mut sources: Vec<RawProvider>,
    report: &mut Report,
) -> Vec<RawProvider> {
    sources.retain(|source| {
        let sql = source.postgresql.as_ref().or(source.mysql.as_ref());
        let why = if source.file.is_some() {
            "The users in go-auth's password file become MqttUsers, which no web service authorises. Grant their permissions in an MqttAcl"
        } else if source.jwt.as_ref().is_some_and(|jwt| jwt.service.is_none()) {
            "A cluster does not look up a token's user in a database. Add a jwt provider to \
             spec.authentication, and grant its groups permissions"
        } else if sql.is_some_and(|sql| sql.address.starts_with('/')) {
            "A cluster cannot connect to a Unix socket. Set a host for these go-auth backends, and \
             import again"
        } else {
            return true;
        };
        report.entry_for(Gap, why, &source.name);
        false
    });
    sources
}

pub(super) fn convert_providers(
    sources: &[RawProvider],
    cluster: &str,
    files: &mut dyn Files,
    report: &mut Report,
) -> Result<Providers, Error> {
    let mut out = Providers::default();
    for source in sources {
        let name = format!("{cluster}-source-{}", source.name);
        let mut own = Converter { name, secret: SecretData::new(), files, report };
        out.entries.push(json!({
            "name": source.name,
            "cache": source.cache_seconds.map(|seconds| format!("{seconds}s")),
            "timeout": source.timeout_milliseconds.map(|millis| format!("{}s", millis / 1_000)),
            "continueOnRefusal": source.continue_on_refusal,
            "postgresql": source.postgresql.as_ref().map(|sql| own.convert_sql(sql)).transpose()?,
            "mysql": source.mysql.as_ref().map(|sql| own.convert_sql(sql)).transpose()?,
            "redis": source.redis.as_ref().map(|redis| own.convert_redis(redis)).transpose()?,
            "http": source.http.as_ref().map(|http| own.convert_http(http)).transpose()?,
            "jwt": source.jwt.as_ref().map(|jwt| own.convert_jwt(jwt)).transpose()?,
            "ldap": source.ldap.as_ref().map(|ldap| own.convert_ldap(ldap)).transpose()?,
        }));
        out.secrets.extend((!own.secret.is_empty()).then_some((own.name, own.secret)));
        report.imported.push(format!("identity provider: {}", source.name));
    }
    Ok(out)
}

/// Converts one identity provider, and collects the data for its Secret.
struct Converter<'a> {
    /// The name of the Secret.
    name: String,
    secret: SecretData,
    files: &'a mut dyn Files,
    report: &'a mut Report,
}

impl Converter<'_> {
    fn convert_sql(&mut self, sql: &SqlSource) -> Result<Value, Error> {
        Ok(json!({
            "address": self.report_if_local(&sql.address),
            "database": sql.database,
            "credentialsSecretRef": self.store_credentials(&sql.username, &sql.password),
            "query": sql.query,
            "firstRow": sql.first_row,
            "superuserQuery": sql.superuser_query,
            "aclQuery": sql.acl_query,
            "saltEncoding": variant_name(sql.salt_encoding),
            "tls": self.convert_tls(&sql.tls)?,
        }))
    }

    fn convert_redis(&mut self, redis: &RedisSource) -> Result<Value, Error> {
        Ok(json!({
            "address": self.report_if_local(&redis.address),
            "cluster": redis.cluster,
            "database": redis.database,
            "credentialsSecretRef": self.store_credentials(&redis.username, &redis.password),
            "layout": variant_name(redis.layout),
            "superusers": redis.superusers,
            "acls": redis.acls,
            "saltEncoding": variant_name(redis.salt_encoding),
            "tls": self.convert_tls(&redis.tls)?,
        }))
    }

    fn convert_http(&mut self, http: &HttpSource) -> Result<Value, Error> {
        let headers =
            http.headers.iter().map(|(name, value)| json!({"name": name, "value": value}));
        Ok(json!({
            "url": self.report_if_local(&http.url),
            "superuserURL": http.superuser_url,
            "aclURL": http.acl_url,
            "request": variant_name(http.request),
            "response": variant_name(http.response),
            "headers": headers.collect::<Vec<_>>(),
            "tls": self.convert_tls(&http.tls)?,
        }))
    }

    fn convert_jwt(&mut self, jwt: &JwtSource) -> Result<Value, Error> {
        if let Some(Secret::Text(text)) = &jwt.secret {
            self.secret.insert("secret".to_owned(), text.as_str().into());
        }
        Ok(json!({
            "sharedSecretRef": jwt.secret.as_ref().map(|_| json!({"name": self.name})),
            "usernameClaim": jwt.username_claim,
            "groupsClaim": jwt.groups_claim,
            "tokenFrom": variant_name(jwt.token_from),
            "allowMissingExpiry": jwt.allow_missing_expiry,
            "leeway": jwt.leeway_seconds.map(|seconds| format!("{seconds}s")),
            "service": jwt.service.as_ref().map(|http| self.convert_http(http)).transpose()?,
        }))
    }

    fn convert_ldap(&mut self, ldap: &LdapSource) -> Result<Value, Error> {
        Ok(json!({
            "url": self.report_if_local(&ldap.url),
            "credentialsSecretRef": self.store_credentials(&ldap.bind_dn, &ldap.bind_password),
            "baseDN": ldap.base_dn,
            "userFilter": ldap.user_filter,
            "usernameAttribute": ldap.username_attribute,
            "groupBaseDN": ldap.group_base_dn,
            "groupFilter": ldap.group_filter,
            "groupNames": variant_name(ldap.group_names),
            "superuserFilter": ldap.superuser_filter,
            "aclTopicAttribute": ldap.acl_topic_attribute,
            "aclAccessAttribute": ldap.acl_access_attribute,
            "tls": self.convert_tls(&ldap.tls)?,
        }))
    }

    fn report_if_local<'a>(&mut self, address: &'a str) -> &'a str {
        if let Some(host) = local_host(address) {
            let text = "These servers were on Mosquitto's host. In spec.authentication, set addresses that pods can reach";
            self.report.entry_for(Gap, text, host);
        }
        address
    }

    fn store_credentials(
        &mut self,
        username: &Option<Secret>,
        password: &Option<Secret>,
    ) -> Option<Value> {
        username.as_ref().or(password.as_ref())?;
        self.secret.insert("password".to_owned(), Vec::new());
        for (key, value) in [("username", username), ("password", password)] {
            if let Some(Secret::Text(text)) = value {
                self.secret.insert(key.to_owned(), text.as_str().into());
            }
        }
        Some(json!({"name": self.name}))
    }

    fn convert_tls(&mut self, tls: &RemoteTls) -> Result<Value, Error> {
        let verifies = matches!(tls.mode, TlsMode::VerifyFull | TlsMode::VerifyCa);
        if !verifies {
            self.report.add(
                Note,
                "As in go-auth, some identity providers connect without verified \
                TLS. Check tls.mode in spec.authentication",
            );
        }
        self.store_file("tls.key", tls.key_file.as_deref())?;
        Ok(json!({
            "mode": variant_name(tls.mode),
            "caSecretRef": self.store_file("ca.crt", tls.ca_file.as_deref().filter(|_| verifies))?,
            "certificateSecretRef": self.store_file("tls.crt", tls.certificate_file.as_deref())?,
        }))
    }

    fn store_file(&mut self, key: &str, path: Option<&Path>) -> Result<Option<Value>, Error> {
        let Some(path) = path.map(Path::to_string_lossy) else { return Ok(None) };
        let text = self.files.read(&path).map_err(Error::for_file(&path))?;
        self.secret.insert(key.to_owned(), text.into());
        Ok(Some(json!({"name": self.name})))
    }
}

/// The host and port of an address on Mosquitto's own machine.
pub(super) fn local_host(address: &str) -> Option<&str> {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = rest.split(['/', '?']).next().unwrap_or_default();
    ["localhost", "127.", "[::1]"].iter().any(|local| host.starts_with(local)).then_some(host)
}

/// The resource's enums have the variants of the broker's.
pub(super) fn variant_name(value: impl std::fmt::Debug) -> String {
    format!("{value:?}")
}

/// The plugin's default hash is Mosquitto's `$7$` by another name. In that form it can be exported.
pub(super) fn convert_hashes(records: &mut [Record]) {
    for record in records {
        let Record::Client(client) = record else { continue };
        let Some(hash) = &mut client.password else { continue };
        if let Ok(same) = PasswordHash::parse(&hash.as_str().replacen("PBKDF2$sha512$", "$7$", 1)) {
            *hash = same;
        }
    }
}
