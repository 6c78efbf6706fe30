//! Renders `[[authentication]]` and `[control]` of the broker configuration. Pure.

use std::collections::BTreeMap;
use std::path::PathBuf;

use broker_config::{self as config, Secret};
use operator_api::cluster::{AuthenticationMethod, authentication as api};
use operator_api::remote::RemoteTls;
use operator_api::{SecretName, measure};

use super::secret_files::{Content, SecretFiles};
use super::{Problem, ProblemReason, ValidatedCluster};
use crate::enum_conversion::ToConfig;
use crate::policy::check_external_group;

pub(crate) const CERTIFICATE: Content = Content::Pem("CERTIFICATE");

/// Finds identity providers that no listener uses, and groups that no MqttAcl can refer to.
pub(super) fn check(cluster: &ValidatedCluster) -> Vec<Problem> {
    let mut problems = Vec::new();
    for source in &cluster.authentication {
        let mut note = |advice: String| {
            let message = format!("authentication {:?}: {advice}", source.name);
            problems.push(Problem::new(ProblemReason::InvalidValue, message));
        };
        let is_asked = cluster.listeners.iter().any(|listener| {
            (source.listeners.is_empty() || source.listeners.contains(&listener.name))
                && listener.authentication_methods().contains(&AuthenticationMethod::Password)
        });
        // The broker's own checks cover certificates.
        if !is_asked && source.certificates.is_none() {
            note(
                "no listener uses this identity provider: allow password on one of its listeners"
                    .into(),
            );
        }
        if let Some(spec) = source.certificates.as_ref().filter(|spec| spec.issuer_ref.is_some())
            && (spec.username_from != api::UsernameFrom::CommonName
                || spec.identity.is_some()
                || groups(source).next().is_some())
        {
            note(
                "with issuerRef it accepts only MqttUsers: remove identity, groups and usernameFrom".into(),
            );
        }
        if let Some(group) = groups(source).find(|group| group.starts_with('$')) {
            note(format!("groups that start with $ are reserved: rename {group:?}"));
        }
        groups(source).filter_map(|group| check_external_group(group).err()).for_each(note);
    }
    problems
}

/// `[control]`; `None` if no client could use it.
pub(super) fn control_config(
    cluster: &ValidatedCluster,
    files: &mut SecretFiles,
) -> Option<config::Control> {
    files.field = "policy.dynamicSecuritySecretRef".into();
    let document = cluster.policy.dynamic_security_secret_ref.as_ref();
    cluster.policy.has_dynamic_security().then(|| config::Control {
        initial_document: document
            .map(|at| files.add_ref(at, "dynamic-security.json", Content::Text)),
        ..config::Control::default()
    })
}

/// `[[authentication]]`. It refers to files and contains no secrets.
pub(super) fn provider_configs(
    cluster: &ValidatedCluster,
    files: &mut SecretFiles,
) -> Vec<config::RawProvider> {
    // First, so that no other provider receives a valid token.
    let accounts = super::service_accounts::provider(cluster, files);
    accounts
        .into_iter()
        .chain(cluster.authentication.iter().map(|spec| provider_config(spec, files)))
        .collect()
}

fn provider_config(spec: &api::IdentitySource, files: &mut SecretFiles) -> config::RawProvider {
    files.field = format!("authentication {:?}", spec.name);
    config::RawProvider {
        name: spec.name.clone(),
        cache_seconds: spec.cache.as_deref().map(parse_seconds),
        refusal_cache_seconds: spec.refusal_cache.as_deref().map(parse_seconds),
        grace_seconds: spec.grace.as_deref().map(parse_seconds),
        timeout_milliseconds: spec
            .timeout
            .as_deref()
            .map(|t| parse_seconds(t).saturating_mul(1000)),
        cache_entries_max: spec.cache_entries_max,
        requests_max: spec.requests_max,
        continue_on_refusal: spec.continue_on_refusal,
        groups: groups(spec).cloned().collect(),
        listeners: spec.listeners.clone(),
        jwt: spec.jwt.as_ref().map(|spec| jwt(spec, files)),
        http: spec.http.as_ref().map(|spec| http(spec, files)),
        postgresql: spec.postgresql.as_ref().map(|spec| sql(spec, files)),
        mysql: spec.mysql.as_ref().map(|spec| sql(spec, files)),
        redis: spec.redis.as_ref().map(|spec| redis(spec, files)),
        ldap: spec.ldap.as_ref().map(|spec| ldap(spec, files)),
        certificates: spec.certificates.as_ref().map(|spec| certificates(spec, files)),
        file: None,
        http_template: spec.http_template.as_ref().map(|spec| template(spec, files)),
        accept_all: spec.accept_all,
        hash_scheme: spec.hash_scheme.clone(),
        emqx_fields: spec.emqx_fields.clone(),
        authorization: spec.authorization.as_ref().map(|spec| config::HttpAuthorization {
            request: template(&spec.request, files),
            before_acls: spec.before_acls,
            cache_seconds: spec.cache.as_deref().map(parse_seconds),
        }),
    }
}

fn template(spec: &api::HttpTemplate, files: &mut SecretFiles) -> config::HttpTemplate {
    let mut secret =
        |at: &Option<_>, key| Some(from_file(files.add_ref(at.as_ref()?, key, Content::Text)));
    config::HttpTemplate {
        method: spec.method.to_config(),
        url: spec.url.clone(),
        query: secret(&spec.query_secret_ref, "query"),
        body: secret(&spec.body_secret_ref, "body").or_else(|| spec.body.clone().map(Secret::Text)),
        headers: headers(&spec.headers, files),
        tls: tls(&spec.tls, files),
    }
}

fn groups(spec: &api::IdentitySource) -> impl Iterator<Item = &String> {
    spec.groups.iter().chain(spec.certificates.iter().flat_map(|spec| &spec.groups))
}

/// A malformed duration becomes a number that the broker's own checks refuse.
pub(crate) fn parse_seconds(text: &str) -> u32 {
    measure::duration(text).and_then(|time| time.as_secs().try_into().ok()).unwrap_or(u32::MAX)
}

pub(crate) fn from_file(file: PathBuf) -> Secret {
    Secret::File { file }
}

/// The username and password entries of a Secret, each with its required content.
fn credentials(
    secret: Option<&SecretName>,
    [username, password]: [Content; 2],
    files: &mut SecretFiles,
) -> [Option<Secret>; 2] {
    [("username", username), ("password", password)]
        .map(|(key, content)| Some(from_file(files.register(&secret?.name, key, content))))
}

pub(crate) fn tls(spec: &RemoteTls, files: &mut SecretFiles) -> config::RemoteTls {
    let own = spec.certificate_secret_ref.as_ref();
    config::RemoteTls {
        mode: spec.mode.to_config(),
        ca_file: spec.ca_secret_ref.as_ref().map(|at| files.add_ref(at, "ca.crt", CERTIFICATE)),
        certificate_file: own.map(|own| files.register(&own.name, "tls.crt", CERTIFICATE)),
        key_file: own.map(|own| files.register(&own.name, "tls.key", Content::Pem("PRIVATE KEY"))),
    }
}

fn jwt(spec: &api::JwtSource, files: &mut SecretFiles) -> config::JwtSource {
    let (keys, shared) = (spec.jwks_secret_ref.as_ref(), spec.shared_secret_ref.as_ref());
    config::JwtSource {
        issuer: spec.issuer.clone(),
        audience: spec.audience.clone(),
        jwks_url: spec.jwks_url.clone(),
        username_claim: spec.username_claim.clone(),
        groups_claim: spec.groups_claim.clone(),
        keys_file: keys.map(|at| files.add_ref(at, "jwks.json", Content::Text)),
        secret: shared.map(|at| from_file(files.add_ref(at, "secret", Content::Text))),
        token_from: spec.token_from.to_config(),
        allow_missing_expiry: spec.allow_missing_expiry,
        leeway_seconds: spec.leeway.as_deref().map(parse_seconds),
        keys_refresh_seconds: spec.keys_refresh.as_deref().map(parse_seconds),
        tls: tls(&spec.tls, files),
        service: spec.service.as_ref().map(|service| Box::new(http(service, files))),
        ..config::JwtSource::default()
    }
}

pub(crate) fn headers(
    spec: &[api::HttpHeader],
    files: &mut SecretFiles,
) -> BTreeMap<String, Secret> {
    let headers = spec.iter().map(|header| {
        let value = match &header.secret_ref {
            Some(at) => from_file(files.add_ref(at, "value", Content::Text)),
            None => Secret::Text(header.value.clone().unwrap_or_default()),
        };
        (header.name.clone(), value)
    });
    headers.collect()
}

fn http(spec: &api::HttpSource, files: &mut SecretFiles) -> config::HttpSource {
    let token = spec.bearer_token_secret_ref.as_ref();
    config::HttpSource {
        url: spec.url.clone(),
        superuser_url: spec.superuser_url.clone(),
        acl_url: spec.acl_url.clone(),
        request: spec.request.to_config(),
        response: spec.response.to_config(),
        headers: headers(&spec.headers, files),
        bearer_token: token.map(|at| from_file(files.add_ref(at, "token", Content::Text))),
        tls: tls(&spec.tls, files),
    }
}

fn sql(spec: &api::SqlSource, files: &mut SecretFiles) -> config::SqlSource {
    let has_certificate = spec.tls.certificate_secret_ref.is_some();
    let contents =
        [Content::Text, if has_certificate { Content::Optional("") } else { Content::Text }];
    let [username, password] = credentials(Some(&spec.credentials_secret_ref), contents, files);
    config::SqlSource {
        address: spec.address.clone(),
        database: spec.database.clone(),
        query: spec.query.clone(),
        first_row: spec.first_row,
        superuser_query: spec.superuser_query.clone(),
        acl_query: spec.acl_query.clone(),
        username,
        password,
        salt_encoding: spec.salt_encoding.to_config(),
        connections_max: spec.connections_max,
        tls: tls(&spec.tls, files),
    }
}

const REDIS_LOGIN: [Content; 2] = [Content::Optional("default"), Content::Text];

pub(crate) fn sentinel(
    spec: &operator_api::remote::RedisSentinel,
    files: &mut SecretFiles,
) -> config::RedisSentinel {
    let [username, password] =
        credentials(spec.credentials_secret_ref.as_ref(), REDIS_LOGIN, files);
    config::RedisSentinel { primary: spec.primary.clone(), username, password }
}

fn redis(spec: &api::RedisSource, files: &mut SecretFiles) -> config::RedisSource {
    let [username, password] =
        credentials(spec.credentials_secret_ref.as_ref(), REDIS_LOGIN, files);
    config::RedisSource {
        address: spec.address.clone(),
        cluster: spec.cluster,
        sentinel: spec.sentinel.as_ref().map(|spec| sentinel(spec, files)),
        key: spec.key.clone(),
        database: spec.database,
        superusers: spec.superusers,
        acls: spec.acls,
        username,
        password,
        layout: spec.layout.to_config(),
        salt_encoding: spec.salt_encoding.to_config(),
        connections_max: spec.connections_max,
        tls: tls(&spec.tls, files),
    }
}

fn ldap(spec: &api::LdapSource, files: &mut SecretFiles) -> config::LdapSource {
    let account = spec.credentials_secret_ref.as_ref();
    let [bind_dn, bind_password] = credentials(account, [Content::Text; 2], files);
    config::LdapSource {
        url: spec.url.clone(),
        flavor: spec.flavor.to_config(),
        bind_dn,
        bind_password,
        base_dn: spec.base_dn.clone(),
        user_filter: spec.user_filter.clone(),
        username_attribute: spec.username_attribute.clone(),
        domain: spec.domain.clone(),
        group_base_dn: spec.group_base_dn.clone(),
        group_filter: spec.group_filter.clone(),
        nested_groups: spec.nested_groups,
        group_names: spec.group_names.to_config(),
        superuser_filter: spec.superuser_filter.clone(),
        acl_topic_attribute: spec.acl_topic_attribute.clone(),
        acl_access_attribute: spec.acl_access_attribute.clone(),
        connections_max: spec.connections_max,
        tls: tls(&spec.tls, files),
    }
}

fn certificates(
    spec: &api::CertificateSource,
    files: &mut SecretFiles,
) -> config::CertificateSource {
    let lists = spec.crl_secret_ref.as_ref();
    config::CertificateSource {
        ca_file: files.add_ref(&spec.ca_secret_ref, "ca.crt", Content::ClientCas),
        crl_file: lists.map(|at| {
            files.add_ref(at, super::revocation_checks::LIST_KEY, Content::RevocationList)
        }),
        revocation: super::revocation_checks::provider_config(spec),
        username_from: spec.username_from.to_config(),
        identity: spec.identity.as_ref().map(|identity| config::CertificateIdentity {
            field: identity.field.to_config(),
            pattern: identity.pattern.clone(),
        }),
        pinned_only: spec.issuer_ref.is_some(),
    }
}
