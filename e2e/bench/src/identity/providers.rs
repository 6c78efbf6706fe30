//! Real identity providers, populated with the users `device-0`, `device-1` and so on.

use std::any::Any;

use broker_config::{HttpSource, JwtSource, RawProvider};
use serde_json::json;
use test_servers::{MariaDb, Oidc, Postgres, Redis, Slapd, Web, hash, hs256};

use crate::target::Login;

const PASSWORD: &str = "device-secret";
const TABLE: &str = "CREATE TABLE devices (name varchar(64) PRIMARY KEY, password_hash text)";
const QUERY: &str = "SELECT password_hash FROM devices WHERE name =";
/// Longer than any measurement.
const TOKEN_SECONDS: u32 = 3_600;

/// An identity provider, its valid credentials, and its server, which stops when dropped.
pub(super) struct TestProvider {
    pub(super) source: RawProvider,
    pub(super) logins: Vec<Login>,
    _server: Box<dyn Any>,
}

/// Starts a server with that many users; `None` if it is not installed.
type Start = fn(u32) -> Option<TestProvider>;

pub(super) const ALL: [(&str, Start); 7] = [
    ("JWT, shared secret", |users| Some(shared_secret(users))),
    ("JWT, OpenID Connect", oidc),
    ("HTTP", |users| Some(http(users))),
    ("PostgreSQL", |users| postgres(users).map(|(server, source)| served(source, users, server))),
    ("MariaDB", mariadb),
    ("Redis", redis),
    ("OpenLDAP", ldap),
];

pub(super) fn login(number: u32) -> Login {
    Login { username: format!("device-{number}"), password: Some(PASSWORD.to_owned()) }
}

fn names(users: u32) -> impl Iterator<Item = String> {
    (0..users).map(|number| login(number).username)
}

fn served(source: RawProvider, users: u32, server: impl Any) -> TestProvider {
    TestProvider { source, logins: (0..users).map(login).collect(), _server: Box::new(server) }
}

fn tokens(users: u32, token: impl Fn(&str) -> String) -> Vec<Login> {
    names(users).map(|username| Login { password: Some(token(&username)), username }).collect()
}

fn shared_secret(users: u32) -> TestProvider {
    let secret = "the shared secret of this measurement";
    let expiry = jiff::Timestamp::now().as_second() + i64::from(TOKEN_SECONDS);
    let logins = tokens(users, |name| hs256(secret, &json!({"sub": name, "exp": expiry})));
    let jwt = Some(JwtSource { secret: Some(secret.into()), ..JwtSource::default() });
    TestProvider {
        source: RawProvider { jwt, ..RawProvider::default() },
        logins,
        _server: Box::new(()),
    }
}

fn oidc(users: u32) -> Option<TestProvider> {
    let server = Oidc::start()?;
    let logins = tokens(users, |name| server.token(name, &[], TOKEN_SECONDS));
    let source = RawProvider { jwt: Some(server.source()), ..RawProvider::default() };
    Some(TestProvider { source, logins, _server: Box::new(server) })
}

pub(super) fn http(users: u32) -> TestProvider {
    let server = Web::start(|request| {
        let result = if request.body.contains(PASSWORD) { "allow" } else { "deny" };
        (200, json!({"result": result}).to_string())
    });
    let http = Some(HttpSource { url: server.url("/login"), ..HttpSource::default() });
    served(RawProvider { http, ..RawProvider::default() }, users, server)
}

pub(super) fn postgres(users: u32) -> Option<(Postgres, RawProvider)> {
    let server = Postgres::start()?;
    let rows = format!(
        "SELECT 'device-' || n, '{}' FROM generate_series(0, {users} - 1) n",
        hash(PASSWORD)
    );
    server.sql(&format!("{TABLE}; INSERT INTO devices {rows}; ANALYZE devices"));
    let postgresql = Some(server.source(&format!("{QUERY} $1")));
    Some((server, RawProvider { postgresql, ..RawProvider::default() }))
}

fn mariadb(users: u32) -> Option<TestProvider> {
    let (server, hash) = (MariaDb::start()?, hash(PASSWORD));
    let rows: Vec<_> = names(users).map(|name| format!("('{name}', '{hash}')")).collect();
    server.sql(&format!("{TABLE}; INSERT INTO devices VALUES {}", rows.join(", ")));
    let mysql = Some(server.source(&format!("{QUERY} ?")));
    Some(served(RawProvider { mysql, ..RawProvider::default() }, users, server))
}

fn redis(users: u32) -> Option<TestProvider> {
    let (server, hash) = (Redis::start()?, hash(PASSWORD));
    let lines = names(users).map(|name| format!("HSET mqtt_user:{name} password_hash {hash}\n"));
    server.commands(&lines.collect::<String>());
    Some(served(
        RawProvider { redis: Some(server.source()), ..RawProvider::default() },
        users,
        server,
    ))
}

fn ldap(users: u32) -> Option<TestProvider> {
    let server = Slapd::start()?;
    server
        .modify(&names(users).map(|name| Slapd::user(&name, PASSWORD) + "\n").collect::<String>());
    Some(served(
        RawProvider { ldap: Some(server.source()), ..RawProvider::default() },
        users,
        server,
    ))
}
