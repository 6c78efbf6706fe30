//! Validation of `[[authentication]]`. Pure.

use std::num::NonZeroU32;
use std::time::Duration;

use serde_json::{Map, Value};

use super::{
    HttpAuthorization, HttpSource, HttpTemplate, JwtSource, LdapSource, ProviderConfig,
    ProviderKind, RawProvider, RedisSource, SqlSource, TemplatePurpose,
};
use crate::listener::{Authentication, Listener};
use crate::name::is_dns_label;
use crate::outbound_connection::{RemoteTls, Secret, scheme_and_host};
use crate::validate_helpers::{Checked, EntryError, KeyError, Table};

/// Maximum identity providers per broker.
pub const SOURCES_MAX: usize = 16;

/// The name of the provider for Kubernetes ServiceAccount tokens, whose users the policy restricts.
pub const SERVICE_ACCOUNT_PROVIDER: &str = "kubernetes.io";
const DAY_SECONDS: u32 = 86_400;
const KIND: &str = "authentication";

pub(crate) fn validate_providers(
    raw: &[RawProvider],
    listeners: &[Listener],
) -> Result<Vec<ProviderConfig>, EntryError> {
    let mut sources = Vec::new();
    for raw in raw {
        sources.push(
            validate_provider(raw, &sources, listeners)
                .map_err(|error| error.for_entry(KIND, &raw.name))?,
        );
    }
    Ok(sources)
}

/// Validates a provider against the preceding providers and the listeners.
fn validate_provider(
    raw: &RawProvider,
    earlier: &[ProviderConfig],
    listeners: &[Listener],
) -> Result<ProviderConfig, KeyError> {
    let table = Table::default();
    let advice = format!("specify at most {SOURCES_MAX} identity providers");
    table.require(earlier.len() < SOURCES_MAX, "name", &advice)?;
    table.require(
        earlier.iter().all(|s| s.name != raw.name),
        "name",
        "must be unique among identity providers",
    )?;
    for name in &raw.listeners {
        let exists = listeners.iter().any(|listener| listener.name == *name);
        table.require(exists, "listeners", &format!("remove {name:?}: no such listener"))?;
    }
    let source = ProviderConfig::try_from(raw.clone())?;
    let takes_certificates =
        |it: &Listener| it.allows(Authentication::X509) && it.uses_provider(&source);
    table.require(
        raw.certificates.is_none() || listeners.iter().any(takes_certificates),
        "certificates",
        "add \"x509\" to the authentication of a TLS listener that uses this provider",
    )?;
    Ok(source)
}

impl TryFrom<RawProvider> for ProviderConfig {
    type Error = KeyError;

    fn try_from(raw: RawProvider) -> Result<Self, KeyError> {
        let table = Table::default();
        let advice = "use 1 to 63 lower-case letters, digits and \"-\" between them";
        let is_named = is_dns_label(&raw.name) || raw.name == SERVICE_ACCOUNT_PROVIDER;
        table.require(is_named, "name", advice)?;
        table.check_range("cache_seconds", raw.cache_seconds, 0, DAY_SECONDS)?;
        table.check_range("refusal_cache_seconds", raw.refusal_cache_seconds, 0, DAY_SECONDS)?;
        table.check_range("grace_seconds", raw.grace_seconds, 0, 7 * DAY_SECONDS)?;
        table.check_range("cache_entries_max", raw.cache_entries_max, 1, 10_000_000)?;
        table.check_range("timeout_milliseconds", raw.timeout_milliseconds, 1, 60_000)?;
        table.check_range("requests_max", raw.requests_max, 1, 4_096)?;
        let is_group = |group: &String| !group.is_empty() && !group.contains(char::is_control);
        table.require(
            raw.groups.iter().all(is_group),
            "groups",
            "names must be printable and not empty",
        )?;
        let kinds = [
            raw.jwt.map(ProviderKind::Jwt),
            raw.http.map(ProviderKind::Http),
            raw.postgresql.map(ProviderKind::Postgresql),
            raw.mysql.map(ProviderKind::Mysql),
            raw.redis.map(ProviderKind::Redis),
            raw.ldap.map(ProviderKind::Ldap),
            raw.certificates.map(ProviderKind::Certificates),
            raw.file.map(ProviderKind::File),
            raw.http_template.map(ProviderKind::HttpTemplate),
            raw.accept_all.then_some(ProviderKind::AcceptAll),
        ];
        let mut kinds = kinds.into_iter().flatten();
        let (Some(kind), None) = (kinds.next(), kinds.next()) else {
            let advice = "set exactly one of jwt, http, postgresql, mysql, redis, ldap, certificates, file, http_template and accept_all";
            return Err(KeyError::new("its kind", advice));
        };
        table.subtable(kind.name()).check_kind(&kind)?;
        table.check_hash_scheme(raw.hash_scheme.as_deref(), &kind)?;
        table.check_emqx_fields(&raw.emqx_fields, &kind)?;
        raw.authorization.iter().try_for_each(|it| table.check_authorization(it, &kind))?;
        let cache = raw.cache_seconds.unwrap_or(60);
        Ok(Self {
            name: raw.name,
            cache: Duration::from_secs(cache.into()),
            refusal_cache: Duration::from_secs(
                raw.refusal_cache_seconds.unwrap_or(cache.min(10)).into(),
            ),
            grace: Duration::from_secs(raw.grace_seconds.unwrap_or(3_600).into()),
            cache_entries_max: raw.cache_entries_max.unwrap_or(100_000),
            timeout: Duration::from_millis(raw.timeout_milliseconds.unwrap_or(5_000).into()),
            requests_max: raw.requests_max.unwrap_or(32),
            groups: raw.groups,
            listeners: raw.listeners,
            continue_on_refusal: raw.continue_on_refusal,
            kind,
            hash_scheme: raw.hash_scheme,
            emqx_fields: raw.emqx_fields,
            authorization: raw.authorization,
        })
    }
}

impl Table {
    /// Requires the username placeholder; without it every user would get the same result.
    fn require_user(&self, key: &'static str, text: Option<&str>, placeholder: &str) -> Checked {
        let advice = format!("write {placeholder} for the username, without quotes");
        let has_it =
            |text: &str| text.replace(&format!("'{placeholder}'"), "").contains(placeholder);
        self.require(text.is_none_or(has_it), key, &advice)
    }

    fn check_connections(&self, max: Option<u16>, tls: &RemoteTls) -> Checked {
        self.check_range("connections_max", max, 1, 256)?;
        self.check_tls(tls)
    }

    fn check_kind(&self, kind: &ProviderKind) -> Checked {
        match kind {
            ProviderKind::Jwt(jwt) => self.check_jwt(jwt),
            ProviderKind::Http(http) => self.check_http(http),
            ProviderKind::HttpTemplate(http) => {
                self.check_template(http, TemplatePurpose::Authentication)
            }
            ProviderKind::AcceptAll => Ok(()),
            ProviderKind::Postgresql(sql) => self.check_sql(sql, Some(&sql.query), "$1"),
            ProviderKind::Mysql(sql) => self.check_sql(sql, Some(&sql.query), "?"),
            ProviderKind::Redis(redis) => self.check_redis(redis),
            ProviderKind::Ldap(ldap) => self.check_ldap(ldap),
            ProviderKind::File(file) => {
                self.require(
                    !file.path.as_os_str().is_empty(),
                    "path",
                    "specify the password file",
                )?;
                file.superuser
                    .iter()
                    .try_for_each(|http| self.subtable("superuser").check_http(http))
            }
            ProviderKind::Certificates(ca) => {
                let advice =
                    ca.identity.as_ref().and_then(|it| it.validation_error(ca.username_from));
                self.require(advice.is_none(), "identity", advice.unwrap_or_default())?;
                ca.revocation.check(&self.subtable("revocation"), ca.crl_file.is_some())?;
                self.require(
                    !ca.ca_file.as_os_str().is_empty(),
                    "ca_file",
                    "specify the CA's PEM file",
                )
            }
        }
    }

    fn check_jwt(&self, jwt: &JwtSource) -> Checked {
        let given = [jwt.jwks_url.is_some(), jwt.keys_file.is_some(), jwt.secret.is_some()];
        let advice = "set at most one of jwks_url, keys_file and secret";
        self.require(given.iter().filter(|given| **given).count() <= 1, "jwks_url", advice)?;
        self.require(jwt.secret != Some("".into()), "secret", "must not be empty")?;
        if let Some(service) = &jwt.service {
            let table = self.subtable("service");
            table.check_http(service)?;
            let advice = "remove it, because the client's token is sent instead";
            table.require(service.bearer_token.is_none(), "bearer_token", advice)?;
            let has_database = jwt.postgresql.is_some() || jwt.mysql.is_some();
            self.require(!has_database, "service", "set either a service or a database")?;
        }
        if jwt.trusts_service() {
            let advice = "remove it, or configure keys for token verification";
            self.require(jwt.audience.is_none(), "audience", advice)?;
        } else if jwt.keys_file.is_none() && jwt.secret.is_none() {
            self.require(
                jwt.issuer.is_some(),
                "issuer",
                "specify the issuer, or set keys_file or secret",
            )?;
            let advice = "specify the audience, so that tokens for other applications are rejected";
            self.require(jwt.audience.is_some(), "audience", advice)?;
            match &jwt.jwks_url {
                Some(url) => self.check_url("jwks_url", Some(url), &jwt.tls)?,
                None => self.check_url("issuer", jwt.issuer.as_deref(), &jwt.tls)?,
            }
        }
        self.require(
            jwt.username_claim.as_deref() != Some(""),
            "username_claim",
            "must not be empty",
        )?;
        self.check_range("leeway_seconds", jwt.leeway_seconds, 0, 600)?;
        self.check_range("keys_refresh_seconds", jwt.keys_refresh_seconds, 1, DAY_SECONDS)?;
        self.require(
            jwt.postgresql.is_none() || jwt.mysql.is_none(),
            "mysql",
            "set only one database",
        )?;
        for (name, sql, placeholder) in
            [("postgresql", &jwt.postgresql, "$1"), ("mysql", &jwt.mysql, "?")]
        {
            if let Some(sql) = sql {
                let query = Some(sql.query.as_str()).filter(|query| !query.is_empty());
                self.subtable(name).check_sql(sql, query, placeholder)?;
            }
        }
        self.check_connections(None, &jwt.tls)
    }

    fn check_http(&self, http: &HttpSource) -> Checked {
        self.check_url("url", Some(&http.url), &http.tls)?;
        self.check_url("superuser_url", http.superuser_url.as_deref(), &http.tls)?;
        self.check_url("acl_url", http.acl_url.as_deref(), &http.tls)?;
        self.check_headers(http.headers.keys())?;
        self.check_connections(None, &http.tls)
    }

    fn check_template(&self, template: &HttpTemplate, purpose: TemplatePurpose) -> Checked {
        let (origin, _) = template.split_url();
        self.require(!origin.contains('$'), "url", "use placeholders only in the path and query")?;
        self.check_url("url", Some(origin), &template.tls)?;
        self.check_headers(template.headers.keys())?;
        fn text(secret: &Secret) -> Option<&str> {
            if let Secret::Text(text) = secret { Some(text.as_str()) } else { None }
        }
        let body = template.body.as_ref().and_then(text);
        let is_object = |body| serde_json::from_str::<Map<String, Value>>(body).is_ok();
        self.require(body.is_none_or(is_object), "body", "must be a JSON object")?;
        let headers = template.headers.values().map(|value| ("headers", text(value)));
        let query = template.query.as_ref().and_then(text);
        let parts = [("url", Some(&*template.url)), ("query", query), ("body", body)];
        for (key, part) in parts.into_iter().chain(headers) {
            if let Err(name) = purpose.render(part.unwrap_or_default(), |_| String::new()) {
                return self.require(
                    false,
                    key,
                    &format!("remove the unknown placeholder ${{{name}}}"),
                );
            }
        }
        self.check_tls(&template.tls)
    }

    fn check_authorization(&self, service: &HttpAuthorization, kind: &ProviderKind) -> Checked {
        let has_own = match kind {
            ProviderKind::Http(http) => http.acl_url.is_some(),
            ProviderKind::Jwt(jwt) => jwt.service.as_ref().is_some_and(|it| it.acl_url.is_some()),
            ProviderKind::File(file) => file.superuser.is_some(),
            ProviderKind::Postgresql(sql) | ProviderKind::Mysql(sql) => sql.acl_query.is_some(),
            ProviderKind::Redis(redis) => redis.acls,
            ProviderKind::Ldap(ldap) => ldap.acl_topic_attribute.is_some(),
            _ => false,
        };
        self.require(
            !has_own,
            "authorization",
            "remove it, or the provider's mosquitto-go-auth ACL settings",
        )?;
        let table = self.subtable("authorization");
        table.check_range("cache_seconds", service.cache_seconds, 0, DAY_SECONDS)?;
        table.subtable("request").check_template(&service.request, TemplatePurpose::Authorization)
    }

    fn require_database(&self, key: &'static str, kind: &ProviderKind) -> Checked {
        let is_database = matches!(kind.name(), "postgresql" | "mysql" | "redis");
        self.require(is_database, key, "remove it: only postgresql, mysql and redis use it")
    }

    fn check_emqx_fields(&self, fields: &[String], kind: &ProviderKind) -> Checked {
        const HASHES: [&str; 2] = ["password_hash", "password"];
        const OTHERS: [&str; 4] = ["salt", "is_superuser", "clientid_override", "acl"];
        if fields.is_empty() {
            return Ok(());
        }
        self.require_database("emqx_fields", kind)?;
        let is_hash = |name: &String| HASHES.contains(&name.as_str());
        let is_valid = fields.iter().any(is_hash)
            && fields.iter().all(|name| is_hash(name) || OTHERS.contains(&name.as_str()));
        let advice = format!("list {}, and any of {}", HASHES.join(" or "), OTHERS.join(", "));
        self.require(is_valid, "emqx_fields", &advice)
    }

    fn check_hash_scheme(&self, scheme: Option<&str>, kind: &ProviderKind) -> Checked {
        const DIGESTS: [&str; 8] =
            ["md4", "md5", "ripemd160", "sha", "sha224", "sha256", "sha384", "sha512"];
        let Some(scheme) = scheme else { return Ok(()) };
        self.require_database("hash_scheme", kind)?;
        let is_valid = scheme.split_once(':').is_some_and(|(digest, mode)| {
            DIGESTS.contains(&digest)
                && (["prefix", "suffix", "none"].contains(&mode)
                    || mode.parse::<NonZeroU32>().is_ok())
        });
        let advice = format!(
            "write one of {}, a colon, and prefix, suffix, none or the PBKDF2 iterations",
            DIGESTS.join(", ")
        );
        self.require(is_valid, "hash_scheme", &advice)
    }

    fn check_sql(&self, sql: &SqlSource, query: Option<&str>, placeholder: &str) -> Checked {
        self.check_database(&sql.address, &sql.database, sql.username.as_ref())?;
        self.require_user("query", query, placeholder)?;
        self.require_user("superuser_query", sql.superuser_query.as_deref(), placeholder)?;
        self.require_user("acl_query", sql.acl_query.as_deref(), placeholder)?;
        self.check_connections(sql.connections_max, &sql.tls)
    }

    fn check_redis(&self, redis: &RedisSource) -> Checked {
        self.check_redis_servers(&redis.servers())?;
        self.require_user("key", redis.key.as_deref(), "{username}")?;
        self.check_connections(redis.connections_max, &redis.tls)
    }

    fn check_ldap(&self, ldap: &LdapSource) -> Checked {
        let is_url = matches!(scheme_and_host(&ldap.url), Some(("ldap" | "ldaps", _)));
        self.require(is_url, "url", "must be ldaps://host or ldap://host")?;
        self.require(!ldap.base_dn.is_empty(), "base_dn", "specify the base DN for user searches")?;
        let is_pair = ldap.bind_dn.is_some() == ldap.bind_password.is_some();
        self.require(is_pair, "bind_dn", "set both bind_dn and bind_password, or neither")?;
        self.require_user("user_filter", ldap.user_filter.as_deref(), "{username}")?;
        self.require_user("superuser_filter", ldap.superuser_filter.as_deref(), "{username}")?;
        let finds_groups = match &ldap.group_filter {
            Some(filter) => filter.contains("{dn}") || filter.contains("{username}"),
            None => ldap.acl_topic_attribute.is_none(),
        };
        self.require(finds_groups, "group_filter", "specify a filter with {dn} or {username}")?;
        self.check_connections(ldap.connections_max, &ldap.tls)
    }
}
