//! PostgreSQL and MariaDB provider tests. Servers start slowly, so each test has several steps.

use broker_config::{JwtSource, RawProvider, Secret, SqlSource, TlsMode, TokenFrom};
use serde_json::json;
use test_kit::soon;
use test_servers::{MariaDb, PASSWORD, Postgres, Server, hash, hs256};

use crate::restrictions::{CASES, assert_answer};
use crate::support::*;

const QUERY: &str = "SELECT * FROM devices WHERE username = $1";

/// Makes drivers from queries that are written for PostgreSQL.
struct Dialect {
    base: SqlSource,
    is_mysql: bool,
}

impl Dialect {
    fn config(&self, change: impl FnOnce(&mut SqlSource)) -> [Option<SqlSource>; 2] {
        let mut sql = self.base.clone();
        change(&mut sql);
        if !self.is_mysql {
            return [Some(sql), None];
        }
        for text in sql.acl_query.iter_mut().chain(&mut sql.superuser_query).chain([&mut sql.query])
        {
            *text = text.replace("$1", "?").replace("$2", "?");
        }
        [None, Some(sql)]
    }

    fn with(&self, change: impl FnOnce(&mut SqlSource)) -> broker_identity::Driver {
        let [postgresql, mysql] = self.config(change);
        build(RawProvider { postgresql, mysql, ..RawProvider::default() })
    }

    fn selecting(&self, columns: &str) -> broker_identity::Driver {
        self.with(|sql| sql.query = QUERY.replace('*', &format!("password_hash AS h, {columns}")))
    }
}

fn tables() -> String {
    let hash = hash("pw");
    format!(
        "CREATE TABLE devices (username varchar(40), password_hash char(200), group_name text, enabled bool);
         INSERT INTO devices VALUES ('pump', '{hash}', 'Süd, +/#', true), ('pump', '{hash}', 'a', true),
           ('o''hara', '{hash}', NULL, true), ('off', '{hash}', NULL, false), ('new', '{hash}', NULL, NULL),
           ('plain', 'pw', NULL, true), ('none', NULL, NULL, true),
           ('twin', '{hash}', NULL, true), ('twin', 'other', NULL, true);
         CREATE TABLE acls (username text, topic text, rw int);
         INSERT INTO acls VALUES ('pump', 'r/%u', 1), ('pump', 'w', 2), ('pump', 's', 4);"
    )
}

async fn rows_become_answers_and_names_stay_values(dialect: &Dialect) {
    let driver = dialect.with(|_| ());
    for (user, expected) in [
        ("pump", "pump [Süd, +/#|a]"),
        ("o'hara", "o'hara []"),
        ("off", "Disabled"),
        ("new", "Disabled"),
        ("none", "Disabled"),
        ("plain", "Unusable…bcrypt"),
        ("twin", "Unusable…several users"),
        ("' OR ''='", "NotMine"),
        ("pump'; --", "NotMine"),
        ("\\\0🐦", "NotMine"),
    ] {
        expect(&driver, user, expected).await;
    }
    assert_eq!(login(&driver, "pump", "other").await, "WrongPassword");
    expect(&dialect.selecting("missing"), "pump", "Unavailable…missing").await;
    expect(&dialect.selecting("'maybe' AS disabled"), "pump", "Unusable…disabled must").await;
    for (column, value, expected) in CASES {
        assert_answer(&dialect.selecting(&format!("'{value}' AS {column}")), "pw", expected).await;
    }
    emqx_hashes_use_their_scheme_and_exact_salt(dialect).await;
    only_the_listed_emqx_fields_are_read(dialect).await;
    an_invalid_rule_of_emqx_rejects_the_login(dialect).await;
    let denying = "SELECT topic, 'deny' AS permission FROM acls WHERE username = $1";
    let denying = dialect.with(|sql| sql.acl_query = Some(denying.into()));
    expect(&denying, "pump", "Unusable…the column permission").await;
    let flood = "SELECT a.* FROM devices a, devices b, devices c, devices d, devices e WHERE a.username = $1";
    expect(&dialect.with(|sql| sql.query = flood.into()), "pump", "Unusable…more than").await;
}

async fn emqx_hashes_use_their_scheme_and_exact_salt(dialect: &Dialect) {
    let binary = if dialect.is_mysql { "x'9f3c'" } else { "decode('9f3c', 'hex')" };
    let padded = if dialect.is_mysql { "'4f '" } else { "'4f'::char(3)" };
    for (scheme, hash, salt, expected) in [
        ("md5:suffix", "7415544fbd28de4c416c900af45462c9", "'4f1c'", "pump []"),
        ("md5:prefix", "7415544fbd28de4c416c900af45462c9", "'4f1c'", "WrongPassword"),
        ("md5:suffix", "13e48ebf9559472f597f0509219c6bbd", padded, "pump []"),
        ("md5:suffix", "11f27040ea28c50b47f5996e9bc74b7e", binary, "pump []"),
    ] {
        let query = QUERY.replace('*', &format!("'{hash}' AS password_hash, {salt} AS salt"));
        let [postgresql, mysql] = dialect.config(|sql| sql.query = query);
        let hash_scheme = Some(scheme.into());
        let driver =
            build(RawProvider { postgresql, mysql, hash_scheme, ..RawProvider::default() });
        expect(&driver, "pump", expected).await;
    }
}

async fn only_the_listed_emqx_fields_are_read(dialect: &Dialect) {
    let driver = |columns: &str| {
        let query = QUERY.replace('*', columns) + " LIMIT 1; -- one row";
        let [postgresql, mysql] = dialect.config(|sql| sql.query = query);
        let emqx_fields =
            ["password_hash", "is_superuser", "clientid_override"].map(Into::into).into();
        build(RawProvider { postgresql, mysql, emqx_fields, ..RawProvider::default() })
    };
    for (columns, expected) in [
        ("'other' AS username, 'a' AS group_name, 'no' AS enabled, password_hash", "pump []"),
        ("password_hash AS password", "Disabled"),
        ("password_hash, 'a' AS clientid_override", "Unusable…clientid_override"),
    ] {
        expect(&driver(columns), "pump", expected).await;
    }
    for (column, expected) in [
        ("true AS is_superuser", true),
        ("'2' AS is_superuser", true),
        ("0 AS is_superuser", false),
        ("'yes' AS is_superuser", false),
        ("'' AS is_superuser", false),
        // Only PostgreSQL pads a `char(n)`.
        ("CAST('true' AS char(5)) AS is_superuser", dialect.is_mysql),
        // PostgreSQL folds names to lower case. In MySQL, `enabled` is a BIT.
        ("1 AS IS_SUPERUSER", !dialect.is_mysql),
        ("enabled AS is_superuser", !dialect.is_mysql),
    ] {
        let pump = identity(&driver(&format!("password_hash, {column}")), "pump", None).await;
        assert_eq!(pump.is_superuser, expected, "{column}");
    }
    assert!(!identity(&dialect.selecting("1 AS is_superuser"), "pump", None).await.is_superuser);
}

async fn an_invalid_rule_of_emqx_rejects_the_login(dialect: &Dialect) {
    let rules = "SELECT topic, 'deny' AS permission FROM acls WHERE username = $1";
    let [postgresql, mysql] = dialect.config(|sql| {
        (sql.acl_query, sql.first_row) = (Some(rules.into()), true);
    });
    let emqx_fields = vec!["password_hash".into()];
    let driver = build(RawProvider { postgresql, mysql, emqx_fields, ..RawProvider::default() });
    expect(&driver, "pump", "Unusable…action must be").await;
    expect(&driver, "o'hara", "o'hara []").await;
}

async fn the_queries_of_go_auth_give_permissions(dialect: &Dialect) {
    let permissions = |sql: &mut SqlSource| {
        let count = QUERY.replace('*', "count(*)");
        sql.superuser_query = Some(format!("{count} AND group_name IS NULL"));
        sql.acl_query = Some("SELECT topic FROM acls WHERE username = $1 AND rw = $2".into());
    };
    let pump = identity(&dialect.with(permissions), "pump", None).await;
    assert_eq!(
        grants(&pump),
        ["r/%u PublishClientReceive", "s SubscribePattern", "w PublishClientSend"]
    );
    assert!(
        !pump.is_superuser
            && identity(&dialect.with(permissions), "o'hara", None).await.is_superuser
    );

    let counting = dialect.config(|sql| {
        permissions(sql);
        sql.query = QUERY.replace('*', "count(*)");
    });
    let [postgresql, mysql] = counting.map(|sql| sql.map(Box::new));
    let (secret, token_from) = (Some("key".into()), TokenFrom::Username);
    let config = JwtSource { secret, token_from, postgresql, mysql, ..JwtSource::default() };
    let driver = driver!(jwt, config);
    let token = |user| hs256("key", &json!({"sub": user, "exp": now() + 600}));
    assert_eq!(identity(&driver, &token("pump"), None).await.grants, pump.grants);
    expect(&driver, &token("nobody"), "Denied").await;
}

async fn connections_are_verified_and_come_back(
    dialect: &Dialect,
    server: &mut Server,
    socket: &str,
) {
    for (tls, expected) in [
        (TlsMode::VerifyFull, "Unavailable…certificate"),
        (TlsMode::Require, "pump…"),
        (TlsMode::Disable, "pump…"),
    ] {
        expect(&dialect.with(|sql| sql.tls = mode(tls)), "pump", expected).await;
    }
    let socket = server.dir().join(socket).display().to_string();
    expect(&dialect.with(|sql| sql.address = socket), "pump", "pump…").await;

    let file = server.dir().join("secret");
    let driver = dialect.with(|sql| sql.password = Some(Secret::File { file: file.clone() }));
    expect(&driver, "pump", "Unavailable…/secret").await;
    std::fs::write(&file, "wrong").unwrap();
    expect(&driver, "pump", "Unavailable…password").await;
    std::fs::write(&file, format!("\u{feff}{PASSWORD}\r\n")).unwrap();
    expect(&driver, "pump", "pump…").await;
    server.restart();
    expect(&driver, "pump", "pump…").await;
    server.stop();
    expect(&driver, "pump", &format!("Unavailable…{}", server.address())).await;
}

#[tokio::test]
async fn postgresql_rows_are_returned_as_the_lookup_result() {
    let Some(mut postgres) = Postgres::start() else { return };
    postgres.sql(&tables());
    postgres.sql("CREATE EXTENSION citext; CREATE EXTENSION pgcrypto");
    let dialect = Dialect { base: postgres.source(QUERY), is_mysql: false };
    rows_become_answers_and_names_stay_values(&dialect).await;
    the_queries_of_go_auth_give_permissions(&dialect).await;
    for groups in ["ARRAY['b', NULL, 'a']", r#"'["a","b"]'::jsonb"#, "'a, b'::citext"] {
        expect(&dialect.selecting(&format!("{groups} AS groups")), "pump", "pump [a|b]").await;
    }
    let typed = dialect.selecting("to_timestamp(4000000000) AS expires_at, 3 AS max_connections");
    let pump = identity(&typed, "pump", None).await;
    assert_eq!((pump.expires_at, pump.quotas.connections), (Some(4_000_000_000), Some(3)));
    let id = "0a1b2c3d-0000-4000-8000-00000000beef";
    let typed = dialect.selecting(&format!("'{id}'::uuid AS groups, 70000.0 AS max_connections"));
    let pump = identity(&typed, "pump", None).await;
    assert_eq!((&pump.groups[0][..], pump.quotas.connections), (id, Some(70_000)));
    let many =
        dialect.selecting("repeat('g', 900)::citext AS group_name, generate_series(1, 2000)");
    assert_eq!(identity(&many, "pump", None).await.groups[0].len(), 900);
    let in_millis = dialect.selecting("1600000000000 AS expires_at");
    expect(&in_millis, "pump", "Unusable…Unix seconds").await;
    let endless = dialect.selecting("'infinity'::timestamptz AS expires_at");
    assert_eq!(identity(&endless, "pump", None).await.expires_at, Some(253_402_300_799));
    let by_id =
        dialect.with(|sql| sql.query = "SELECT crypt('pw', gen_salt('bf', 4)) WHERE 7 = $1".into());
    expect(&by_id, "7", "7 []").await;
    expect(&by_id, "seven", "NotMine").await;
    let miscast = dialect.selecting("version()::int AS max_connections");
    expect(&miscast, "pump", "Unusable…22P02").await;
    let untyped =
        dialect.with(|sql| sql.acl_query = Some("SELECT 't' WHERE $1 > '' AND $2 = $2".into()));
    assert_eq!(identity(&untyped, "pump", None).await.grants.len(), 3);
    let socket = format!(".s.PGSQL.{}", postgres.server.port());
    connections_are_verified_and_come_back(&dialect, &mut postgres.server, &socket).await;
}

/// Gives a server a certificate that `openssl` makes as `cert.pem`, for `key.pem`.
fn certify(server: &mut Server, lines: &str) {
    let mut shell = std::process::Command::new("sh");
    let output = shell.args(["-ec", lines]).current_dir(server.dir()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    server.restart();
}

const SELF_SIGNED: &str =
    "openssl req -new -x509 -key key.pem -subj /CN=localhost -out cert.pem; cp cert.pem ca.pem";
/// Before OpenSSL 3.2, the second certificate is of version 1.
const BY_ROOT: &str = "
    openssl req -new -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=root \\
      -keyout root.key -out ca.pem
    openssl req -new -key key.pem -subj /CN=localhost |
      openssl x509 -req -CA ca.pem -CAkey root.key -sha512 -out cert.pem";

#[tokio::test]
async fn postgresql_certificates_created_as_in_its_manual_are_accepted() {
    let Some(mut postgres) = test_kit::program("openssl").and_then(|_| Postgres::start()) else {
        return;
    };
    postgres.sql(&tables());
    let dialect = Dialect { base: postgres.source(QUERY), is_mysql: false };
    for lines in [SELF_SIGNED, BY_ROOT] {
        certify(&mut postgres.server, lines);
        for (mode, host, expected) in [
            (TlsMode::VerifyFull, "localhost", "pump…"),
            (TlsMode::VerifyFull, "127.0.0.1", "Unavailable…only for localhost"),
            (TlsMode::VerifyCa, "127.0.0.1", "pump…"),
            (TlsMode::Require, "127.0.0.1", "pump…"),
        ] {
            let address = dialect.base.address.replace("127.0.0.1", host);
            let driver = dialect.with(|sql| (sql.address, sql.tls.mode) = (address, mode));
            expect(&driver, "pump", expected).await;
        }
    }
}

#[tokio::test]
async fn a_mariadb_certificate_may_use_sha_512_and_driver_rejections_are_reported() {
    let Some(mut mariadb) = test_kit::program("openssl").and_then(|_| MariaDb::start()) else {
        return;
    };
    mariadb.sql(&tables());
    let dialect = Dialect { base: mariadb.source(QUERY), is_mysql: true };
    let named = format!("echo subjectAltName=IP:127.0.0.1 > names{BY_ROOT} -extfile names");
    for (lines, expected) in [(&named[..], "pump…"), (SELF_SIGNED, "Unavailable…CA:FALSE")] {
        certify(&mut mariadb.server, lines);
        expect(&dialect.with(|_| {}), "pump", expected).await;
    }
    expect(&dialect.with(|sql| sql.tls.mode = TlsMode::Require), "pump", "pump…").await;
}

#[tokio::test]
async fn postgresql_sees_few_connections_and_no_abandoned_query() {
    let Some(postgres) = Postgres::start() else { return };
    let query = format!("SELECT '{}' FROM pg_sleep($1)", hash("pw"));
    let config = SqlSource { connections_max: Some(2), ..postgres.source(&query) };
    let driver = driver!(postgresql, config);
    let count =
        |which| postgres.sql(&format!("SELECT count(*) FROM pg_stat_activity WHERE {which}"));
    futures::future::join_all((0..50).map(|_| expect(&driver, "0", "0 []"))).await;
    assert_eq!((count("usename = 'broker'").as_str(), postgres.questions()), ("2", 50));
    tokio::select! {
        outcome = login(&driver, "3600", "pw") => panic!("{outcome}"),
        () = soon("the query runs", || count("wait_event = 'PgSleep'") == "1") => {}
    }
    soon("one connection is left", || count("usename = 'broker'") == "1").await;
    expect(&driver, "0", "0 []").await;
}

#[tokio::test]
async fn mariadb_rows_are_returned_as_the_lookup_result() {
    let Some(mut mariadb) = MariaDb::start() else { return };
    mariadb.sql(&tables());
    mariadb.sql(
        "ALTER TABLE devices MODIFY username varchar(40) CHARACTER SET latin1, MODIFY enabled bit",
    );
    let dialect = Dialect { base: mariadb.source(QUERY), is_mysql: true };
    rows_become_answers_and_names_stay_values(&dialect).await;
    the_queries_of_go_auth_give_permissions(&dialect).await;
    let typed = dialect.selecting("username, JSON_ARRAY('a', 'b') AS `GROUPS`");
    expect(&typed, "PUMP ", "pump [a|b]").await;
    expect(&dialect.selecting("@@max_statement_time = 60 AS enabled"), "pump", "pump []").await;
    expect(&dialect.selecting("now() AS expires_at"), "pump", "Unusable…Unix seconds").await;
    connections_are_verified_and_come_back(&dialect, &mut mariadb.server, "socket").await;
}
