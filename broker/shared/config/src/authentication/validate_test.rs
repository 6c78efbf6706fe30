use super::*;
use crate::outbound_connection::host_and_port;

const SQL: &str = "address = 'db', database = 'd', username = 'u'";

fn raw(text: &str) -> RawProvider {
    toml::from_str(&format!("name = 'a'\n{}", text.replace("SQL", SQL))).unwrap()
}

#[test]
fn minimal_provider_configs_are_accepted_and_rendered_without_loss() {
    for text in [
        "jwt = {issuer = 'https://login.example', audience = 'mqtt'}",
        "jwt = {secret = 'hunter2', mysql = {SQL}}",
        "http = {url = 'http://[::1]:80/a', headers = {x-key = {file = '/k'}}}",
        "http = {url = 'http://auth.example', tls.mode = 'disable'}",
        "postgresql = {SQL, password = 'hunter2', query = 'SELECT $1'}",
        "mysql = {SQL, password.file = '/p', query = 'SELECT ?'}",
        "redis = {address = 'redis:6379'}",
        "redis.address = 'r'\nemqx_fields = ['password', 'is_superuser']",
        "ldap = {url = 'ldaps://dc', base_dn = 'dc=a', flavor = 'active_directory'}",
        "certificates = {ca_file = '/ca'}",
    ] {
        let raw = raw(text);
        assert_eq!(toml::from_str::<RawProvider>(&toml::to_string(&raw).unwrap()).unwrap(), raw);
        let source = ProviderConfig::try_from(raw).unwrap();
        assert_eq!((source.cache.as_secs(), source.refusal_cache.as_secs()), (60, 10));
        assert!(!format!("{source:?}").contains("hunter2"));
    }
}

#[test]
fn a_refusal_names_the_key_and_no_secret() {
    for (text, key) in [
        ("", "its kind"),
        ("redis.address = 'r'\njwt.secret = 's'", "its kind"),
        ("timeout_milliseconds = 0", "timeout_milliseconds"),
        ("groups = ['']", "groups"),
        ("listeners = ['other']", "listeners"),
        ("jwt = {}", "jwt.issuer"),
        ("jwt.secret = ''", "jwt.secret"),
        ("jwt.issuer = 'https://a'", "jwt.audience"),
        ("jwt = {issuer = 'http://a', audience = 'a'}", "jwt.issuer"),
        ("jwt = {secret = 's', keys_file = 'k'}", "jwt.jwks_url"),
        ("jwt = {secret = 's', mysql = {}}", "jwt.mysql.address"),
        ("http.url = 'https://me:hunter2@a'", "http.url"),
        ("http.url = 'http://localhost.example'", "http.url"),
        ("http = {url = 'https://a', headers = {'a b' = ''}}", "http.headers"),
        ("postgresql = {SQL, query = \"SELECT '$1'\"}", "postgresql.query"),
        ("mysql = {SQL, query = 'SELECT $1'}", "mysql.query"),
        ("redis = {address = 'redis://r'}", "redis.address"),
        ("redis = {address = 'a, b'}", "redis.address"),
        ("redis = {address = 'a, b', cluster = true, database = 1}", "redis.database"),
        ("redis = {address = 'a', cluster = true, sentinel.primary = 'p'}", "redis.sentinel"),
        ("redis = {address = 'a, b', sentinel = {}}", "redis.sentinel.primary"),
        ("redis = {address = 'r', key = 'users'}", "redis.key"),
        ("redis = {address = 'r', tls.key_file = 'k'}", "redis.tls"),
        ("ldap = {url = 'ldap://a', base_dn = 'b', bind_dn = 'c'}", "ldap.bind_dn"),
        ("ldap = {url = 'ldap://a', base_dn = 'b', user_filter = '(a=b)'}", "ldap.user_filter"),
        ("jwt.secret = 's'\nemqx_fields = ['password']", "emqx_fields"),
        ("redis.address = 'r'\nemqx_fields = ['salt']", "emqx_fields"),
        ("redis.address = 'r'\nemqx_fields = ['password', 'slat']", "emqx_fields"),
        ("certificates = {}", "certificates.ca_file"),
        ("certificates.ca_file = '/ca'", "certificates"),
    ] {
        let error = validate_providers(&[raw(text)], &[]).unwrap_err();
        assert_eq!(error.error.path.to_string(), key, "{text}");
        assert!(!error.to_string().contains("hunter2"));
    }
}

#[test]
fn providers_are_limited_in_number_and_have_unique_names() {
    let named = |n: usize| RawProvider { name: format!("s{n}"), ..raw("redis.address = 'r'") };
    let many: Vec<_> = (0..=SOURCES_MAX).map(named).collect();
    assert!(validate_providers(&many[1..], &[]).is_ok());
    assert!(validate_providers(&many, &[]).is_err());
    assert!(validate_providers(&[named(1), named(1)], &[]).is_err());
}

#[test]
fn an_address_may_leave_out_its_port() {
    assert_eq!(host_and_port("db", 5), Some(("db", 5)));
    assert_eq!(host_and_port("[::1]:7", 5), Some(("::1", 7)));
    for bad in ["", ":1", "db:", "db:0", "::1", "[::1]7", "a b"] {
        assert_eq!(host_and_port(bad, 5), None, "{bad}");
    }
}
