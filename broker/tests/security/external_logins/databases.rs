//! Users in real PostgreSQL and LDAP servers.

use broker_config::RawProvider;
use broker_policy::PasswordHash;
use serde_json::json;
use test_servers::{Postgres, Slapd, USER, hash};

use super::{begin, broker, code, end_of, explain, log_in, may_publish, metric, source};
use crate::support::client::CONNACK;
use crate::support::eventually;

/// The users `d-1` to `d-300` with the password `secret`.
fn registry(cache_seconds: u32, hash: &str) -> Option<(Postgres, RawProvider)> {
    let postgres = Postgres::start()?;
    postgres.sql(&format!(
        "CREATE TABLE devices AS SELECT 'd-' || n AS name, '{hash}'::text AS password_hash, \
         ARRAY['pumps'] AS groups, false AS disabled FROM generate_series(1, 300) n; \
         GRANT SELECT ON devices TO {USER}"
    ));
    let query = "SELECT password_hash, groups, disabled FROM devices WHERE name = $1";
    let source = RawProvider { postgresql: Some(postgres.source(query)), ..source(cache_seconds) };
    Some((postgres, source))
}

#[test]
fn a_login_storm_queries_the_database_once_per_name() {
    // It needs the password threads, whose queue is shorter than the storm.
    let slow = PasswordHash::pbkdf2_sha512(b"secret", &[7; 16], 1_000).unwrap();
    let Some((postgres, source)) = registry(3_600, slow.as_str()) else { return };
    let broker = broker([RawProvider { refusal_cache_seconds: Some(3_600), ..source }]);
    let before = postgres.questions();
    let login = |number: usize| match number % 10 {
        0 => ("stranger".to_owned(), "secret", 0x86),
        1 => ("d-1".to_owned(), "guess", 0x86),
        _ => (format!("d-{}", number / 10 + 1), "secret", 0),
    };
    for _ in 0..2 {
        let storm = (0..500).map(|number| {
            let (name, password, expected) = login(number);
            (begin(&broker, &format!("c-{number}"), &name, password), expected)
        });
        let storm: Vec<_> = storm.collect();
        broker.plain("own").ping();
        for (mut client, expected) in storm {
            assert_eq!(client.expect(CONNACK).body[1], expected);
        }
        assert_eq!(postgres.questions() - before, 51);
    }
    assert_eq!((metric(&broker, "questions_total"), metric(&broker, "accepted_total")), (51, 800));
}

#[test]
fn a_change_in_the_database_reaches_connected_users() {
    let Some((postgres, source)) = registry(1, &hash("secret")) else { return };
    let broker = broker([source]);
    let [mut same, changed @ ..] =
        ["d-1", "d-2", "d-3", "d-4", "d-5"].map(|name| log_in(&broker, name, "secret"));
    postgres.sql(&format!(
        "UPDATE devices SET disabled = true WHERE name = 'd-2'; DELETE FROM devices WHERE name = 'd-3'; \
         UPDATE devices SET password_hash = '{}' WHERE name = 'd-4'; \
         UPDATE devices SET groups = '{{}}' WHERE name = 'd-5'",
        hash("new")
    ));
    assert_eq!(changed.map(end_of), [0x98; 4]);
    assert_eq!(["d-2", "d-3", "d-4"].map(|name| code(&broker, name, "secret")), [0x87, 0x86, 0x86]);
    assert!(!may_publish(&mut log_in(&broker, "d-5", "secret"), "pumps/d-5"));
    assert!(may_publish(&mut same, "pumps/d-1") && !may_publish(&mut same, "pumps/d-2"));

    let offline = explain(&broker, "d-9", None);
    assert_eq!(offline["identity"], json!({"source": "outside", "groups": ["pumps"]}));
    assert_eq!(
        explain(&broker, "d-2", None)["refusal"],
        "the user is disabled in the identity provider"
    );
    assert_eq!(explain(&broker, "d-3", None)["refusal"], "no such user");
}

#[test]
fn a_new_password_and_an_outage_take_effect_around_the_cache() {
    let Some((mut postgres, source)) = registry(3_600, &hash("secret")) else { return };
    let broker = broker([RawProvider { refusal_cache_seconds: Some(0), ..source }]);
    assert_eq!(code(&broker, "d-1", "secret"), 0);
    postgres.sql(&format!("UPDATE devices SET password_hash = '{}'", hash("new")));
    assert_eq!(code(&broker, "d-1", "new"), 0);

    postgres.server.stop();
    (0..5).for_each(|_| assert_eq!(code(&broker, "d-2", "new"), 0x88));
    assert_eq!(metric(&broker, "breaker_open"), 1);
    assert!(broker.status().failing_sources.contains_key("outside"));
    assert_eq!((code(&broker, "d-1", "new"), code(&broker, "pump", "secret")), (0, 0));
    postgres.server.restart();
    eventually("the breaker closes", || code(&broker, "d-2", "new") == 0);
    assert!(broker.status().failing_sources.is_empty());
}

#[test]
fn a_user_who_leaves_the_directory_is_disconnected_and_stays_out() {
    const ANN: &str = "uid=ann,ou=people,dc=example,dc=org";
    let Some(slapd) = Slapd::start() else { return };
    slapd.modify(&Slapd::user("ann", "secret"));
    slapd.modify(&Slapd::group("pumps", &[ANN]));
    let broker = broker([RawProvider { ldap: Some(slapd.source()), ..source(2) }]);
    assert_eq!(explain(&broker, "ann", None)["identity"]["groups"], json!(["pumps"]));
    assert_eq!(["", "guess"].map(|password| code(&broker, "ann", password)), [0x86; 2]);
    let mut ann = log_in(&broker, "ann", "secret");
    assert!(may_publish(&mut ann, "pumps/ann"));
    slapd.modify(&format!("dn: {ANN}\nchangetype: delete\n"));
    assert_eq!(end_of(ann), 0x98);
    assert_eq!(code(&broker, "ann", "secret"), 0x86);
}
