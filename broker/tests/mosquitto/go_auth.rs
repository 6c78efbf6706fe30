//! A mosquitto.conf with mosquitto-go-auth, against real servers.

use crate::support::client::{CONNACK, Client, SUBACK, connect_with, subscribe_to};
use crate::support::eventually;
use crate::support::mosquitto::{Mosquitto, publish};
use mqtt_client::{Options, Session};
use serde_json::{Value, json};
use test_servers::{DATABASE, MariaDb, PASSWORD, Postgres, Redis, Slapd, USER, Web, hs256};

pub(super) const NOT_AUTHORIZED: u8 = 0x87;

/// The password `secret`, in the plugin's form.
pub(super) fn hash() -> String {
    test_servers::hash("secret").replace("$7$", "PBKDF2$sha512$")
}

/// Starts a broker with these files. In `conf`, `@` stands for `auth_opt_`.
pub(super) fn start(conf: &str, files: &[(&str, &str)]) -> Mosquitto {
    let mut broker = Mosquitto::new();
    let conf = conf.replace('@', "auth_opt_");
    broker.write(
        "m.conf",
        &format!("user root\nauth_plugin /lib/go-auth.so\n{conf}\nlistener PORT 127.0.0.1\n"),
    );
    files.iter().for_each(|(name, text)| broker.write(name, text));
    broker.start(&["-c", "m.conf"]);
    broker
}

pub(super) fn log_in(broker: &Mosquitto, user: &str) -> Client {
    broker.client("device", Some(user), b"secret")
}

/// For each topic, `w` if the user may publish and `s` if it may subscribe.
pub(super) fn permissions<const N: usize>(
    broker: &Mosquitto,
    user: &str,
    topics: [&str; N],
) -> [String; N] {
    let mut client = log_in(broker, user);
    topics.map(|topic| {
        let writes = publish(&mut client, topic, false) != NOT_AUTHORIZED;
        client.send(&subscribe_to(topic, 0));
        let subscribes = client.expect(SUBACK).body[3] != NOT_AUTHORIZED;
        "w".repeat(writes.into()) + &"s".repeat(subscribes.into())
    })
}

pub(super) fn assert_receives(broker: &Mosquitto, user: &str, topic: &str) {
    let mut client = log_in(broker, user);
    client.subscribe(topic, 0);
    client.publish(topic, b"1");
    assert_eq!(client.message().0, topic);
}

/// The options of the add-on. Its web service knows `person`, and gives all others one `status`.
fn home_assistant(status: u16, more: &str, acl: &str) -> (Mosquitto, Web) {
    let web = Web::start(move |request| {
        let body: Value = serde_json::from_str(&request.body).unwrap();
        let status = match request.path.as_str() {
            "/authentication" if body["username"] == "person" && body["password"] == "secret" => {
                200
            }
            "/authentication" => 400,
            _ => status,
        };
        (status, "<html>".to_owned())
    });
    let conf = format!(
        "protocol mqtt\npersistence true\n@backends files,http\n@hasher pbkdf2\n@cache true\n\
         @auth_cache_seconds 300\n@auth_jitter_seconds 30\n@acl_cache_seconds 300\n\
         @acl_jitter_seconds 30\n@log_level error\n@files_password_path pw\n@files_acl_path acl\n\
         @http_host 127.0.0.1\n@http_port {}\n@http_getuser_uri /authentication\n\
         @http_superuser_uri /superuser\n@http_aclcheck_uri /acl\n{more}",
        web.port()
    );
    let passwords = format!("homeassistant:{0}\naddons:{0}\n", hash());
    (start(&conf, &[("pw", &passwords), ("acl", acl)]), web)
}

#[test]
fn the_users_of_home_assistant_may_use_every_topic() {
    let (broker, _web) =
        home_assistant(200, "allow_anonymous true", "user homeassistant\nuser addons\n");
    for user in ["homeassistant", "person"] {
        assert_receives(&broker, user, "zigbee/lamp");
        log_in(&broker, user).subscribe("$SYS/#", 0);
        assert_eq!(broker.refusal(Some(user), b"wrong"), NOT_AUTHORIZED);
    }
    assert_eq!(broker.refusal(Some("stranger"), b"secret"), NOT_AUTHORIZED);
    assert_eq!(broker.refusal(None, b""), NOT_AUTHORIZED);
    assert_eq!(broker.lines_with("auth_opt_"), [""; 0]);
}

#[test]
fn home_assistant_enforces_its_acl_file_when_nobody_is_a_superuser() {
    let acl = "pattern read %u\nuser homeassistant\ntopic readwrite #\n";
    let (broker, _web) = home_assistant(403, "", acl);
    assert_receives(&broker, "homeassistant", "lamp");
    log_in(&broker, "homeassistant").subscribe("$share/group/lamp", 0);
    assert_eq!(permissions(&broker, "person", ["lamp", "person"]), ["", "s"]);
    let mut addons = log_in(&broker, "addons");
    assert_eq!(publish(&mut addons, "lamp", false), NOT_AUTHORIZED);
    broker.write("acl", "user addons\ntopic lamp\n");
    broker.signal("HUP");
    eventually("the new right", || publish(&mut addons, "lamp", false) != NOT_AUTHORIZED);
}

#[test]
fn the_acl_file_of_mosquitto_binds_the_superusers_of_home_assistant() {
    let (broker, _web) =
        home_assistant(200, "acl_file acl", "user person\ntopic a\nuser addons\ntopic b\n");
    assert_eq!(permissions(&broker, "person", ["a", "b"]), ["ws", "s"]);
    assert_eq!(permissions(&broker, "addons", ["a", "b"]), ["s", "ws"]);
}

#[test]
fn a_user_of_home_assistant_resumes_its_session_of_mosquitto_db() {
    let (mut broker, _web) = home_assistant(200, "", "");
    broker.stop();
    std::fs::remove_dir_all(broker.path("dunlin")).unwrap();
    // It holds the session `c3` of the user `u`, with a subscription to `a/#`.
    let database = include_bytes!("../../shared/mosquitto/tests/databases/2.0.11.db");
    std::fs::write(broker.path("mosquitto.db"), database).unwrap();
    broker.write("pw", &format!("u:{}\n", hash()));
    broker.start(&["-c", "m.conf"]);
    let options = Options::new("c3").login(Some("u"), Some(b"secret"));
    let mut client = Client::plain(broker.address);
    client.send(&connect_with(options.session(Session::Resumed { seconds: 60 })));
    assert_eq!(client.expect(CONNACK).body[..2], [1, 0]);
    assert_eq!(publish(&mut log_in(&broker, "u"), "a/c", false), 0);
    while !client.receive().unwrap().body.starts_with(b"\0\x03a/c") {}
}

fn connection(prefix: &str, port: u16) -> String {
    format!(
        "@{prefix}_host 127.0.0.1\n@{prefix}_port {port}\n@{prefix}_dbname {DATABASE}\n\
         @{prefix}_user {USER}\n@{prefix}_password {PASSWORD}\n"
    )
}

/// The tables and options of the guide for ChirpStack 3. `ann` belongs to the organisation with the
/// application 1, and `root` is an administrator.
fn chirpstack(postgres: &Postgres) -> Mosquitto {
    postgres.sql(&format!(
        "CREATE TABLE \"user\" (id bigserial, username varchar(100), password_hash varchar(200), is_active bool, is_admin bool);
         CREATE TABLE organization (id bigserial);
         CREATE TABLE organization_user (user_id bigint, organization_id bigint);
         CREATE TABLE application (id bigserial, organization_id bigint);
         INSERT INTO \"user\" VALUES (1, 'ann', '{0}', true, false), (2, 'root', '{0}', true, true), (3, 'gone', '{0}', false, false);
         INSERT INTO organization VALUES (10), (20);
         INSERT INTO organization_user VALUES (1, 10), (3, 10);
         INSERT INTO application VALUES (1, 10), (2, 20)",
        hash()
    ));
    let of_user = "from \"user\" where username = $1 and";
    let of_applications = "from \"user\" u inner join organization_user ou on ou.user_id = u.id \
        inner join organization o on o.id = ou.organization_id \
        inner join application a on a.organization_id = o.id where u.username = $1 and $2 = $2";
    let mut conf = connection("pg", postgres.server.port())
        + "@backends files, postgres, jwt\n@check_prefix false\nallow_anonymous false\n\
           @password_path pw\n@acl_path acl\n\
           @cache true\n@cache_reset true\n@cache_db 4\n@auth_cache_seconds 1\n\
           @jwt_remote false\n@jwt_db postgres\n@jwt_secret shared\n@jwt_userfield Username\n";
    for (prefix, column) in [("pg", "password_hash"), ("jwt", "count(*)")] {
        conf += &format!(
            "@{prefix}_userquery select {column} {of_user} is_active = true limit 1\n\
             @{prefix}_superquery select count(*) {of_user} is_admin = true\n\
             @{prefix}_aclquery select distinct 'application/' || a.id || '/#' {of_applications}\n"
        );
    }
    let passwords = ["gw", "ns", "as"].map(|part| format!("chirpstack_{part}:{}\n", hash()));
    let acl = "user chirpstack_gw\ntopic write gateway/+/event/+\ntopic read gateway/+/command/+\n\n\
        user chirpstack_ns\ntopic read gateway/+/event/+\ntopic write gateway/+/command/+\n\n\
        user chirpstack_as\ntopic write application/+/device/+/event/+\n\
        topic read application/+/device/+/command/+\n";
    start(&conf, &[("pw", &passwords.concat()), ("acl", acl)])
}

#[test]
fn chirpstack_carries_an_uplink_to_an_application_and_its_downlink_to_the_gateway() {
    let Some(postgres) = Postgres::start() else { return };
    let broker = chirpstack(&postgres);
    let [mut gateway, mut network, mut server, mut ann] = [
        ("chirpstack_gw", "gateway/0102030405060708/command/#"),
        ("chirpstack_ns", "gateway/+/event/+"),
        ("chirpstack_as", "application/+/device/+/command/down"),
        ("ann", "application/1/#"),
    ]
    .map(|(user, filter)| {
        let mut client = broker.client(user, Some(user), b"secret");
        client.subscribe(filter, 0);
        client
    });
    let pass = |from: &mut Client, topic: &str, to: &mut Client| {
        from.publish(topic, b"frame");
        assert_eq!(to.message(), (topic.to_owned(), b"frame".to_vec()));
    };
    pass(&mut gateway, "gateway/0102030405060708/event/up", &mut network);
    server.publish("application/2/device/0a/event/up", b"of another organisation");
    pass(&mut server, "application/1/device/0b/event/up", &mut ann);
    ann.publish("application/2/device/0a/command/down", b"for another organisation");
    pass(&mut ann, "application/1/device/0b/command/down", &mut server);
    pass(&mut network, "gateway/0102030405060708/command/down", &mut gateway);
    pass(&mut gateway, "gateway/0102030405060708/event/ack", &mut network);
    let topics =
        ["gateway/7/event/up", "gateway/7/command/down", "application/1/device/0b/event/up"];
    assert_eq!(permissions(&broker, "chirpstack_gw", topics), ["w", "s", ""]);
}

#[test]
fn the_users_of_chirpstack_get_their_applications_by_password_or_token() {
    let Some(postgres) = Postgres::start() else { return };
    let broker = chirpstack(&postgres);
    let token = |secret, user| {
        hs256(
            secret,
            &json!({"iss": "as", "aud": "as", "sub": "user", "username": user, "exp": u32::MAX}),
        )
    };
    let topics = ["application/1/up", "application/2/up", "gateway/7/up"];
    for (user, expected) in [("ann", ["ws", "", ""]), ("root", ["ws"; 3])] {
        for user in [user, &token("shared", user)] {
            assert_eq!(permissions(&broker, user, topics), expected, "{user}");
            assert_receives(&broker, user, topics[0]);
        }
    }
    for user in ["gone", "' or ''='", &token("shared", "gone"), &token("other", "ann")] {
        assert_eq!(broker.refusal(Some(user), b"secret"), NOT_AUTHORIZED, "{user}");
    }
    let mut by_password = log_in(&broker, "ann");
    let mut by_token = broker.client("browser", Some(&token("shared", "ann")), b"any");
    postgres.sql("UPDATE \"user\" SET is_active = false");
    by_password.until_closed();
    by_token.until_closed();
    assert_eq!(broker.lines_with("auth_opt_"), [""; 0]);
    assert_eq!(broker.lines_with(&token("shared", "ann")), [""; 0]);
    assert_eq!(broker.lines_with(&token("shared", "gone")), [""; 0]);
}

#[test]
fn a_user_of_postgresql_may_have_many_thousands_of_topics() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.sql(&format!(
        "CREATE TABLE users (name text, hash text); INSERT INTO users VALUES ('ann', '{}');
         CREATE TABLE acls AS SELECT 'ann' AS name, 'tenants/north/' || n || '/%c/#' AS topic,
         (n = 7)::int AS denied FROM generate_series(1, 6000) n",
        hash()
    ));
    let conf = connection("pg", postgres.server.port())
        + "@backends postgres\n@cache true\n@auth_cache_seconds 2\n@pg_userquery SELECT hash FROM users WHERE name = $1\n\
           @pg_aclquery SELECT topic FROM acls WHERE name = $1 AND denied <> $2";
    let broker = start(&conf, &[]);
    let topics =
        ["tenants/north/6000/device/a", "tenants/north/6001/device/a", "tenants/north/1/other/a"];
    assert_eq!(permissions(&broker, "ann", topics), ["ws", "", ""]);
    let mut watcher = broker.client("7", Some("ann"), b"secret");
    watcher.subscribe("tenants/north/7/7/#", 0);
    watcher.subscribe("tenants/north/8/7/#", 0);
    watcher.publish("tenants/north/7/7/unreadable", b"");
    watcher.publish("tenants/north/8/7/readable", b"");
    assert_eq!(watcher.message().0, "tenants/north/8/7/readable");
    // Each access has a query of its own. A change of several could reach the broker in two steps.
    postgres.sql("UPDATE acls SET denied = 2 WHERE topic LIKE '%/6000/%'");
    watcher.until_closed();
    assert_eq!(permissions(&broker, "ann", [topics[0]]), ["s"]);
}

#[test]
fn postgresql_queries_may_select_any_result_that_the_plugin_accepts() {
    let Some(postgres) = Postgres::start() else { return };
    let id = "0a1b2c3d-0000-4000-8000-00000000beef";
    postgres.sql(&format!(
        "CREATE TABLE users (name text, hash text, admin numeric, device uuid);
         INSERT INTO users VALUES ('ann', '{0}', 0, '{id}'), ('ann', 'older', 0, NULL), ('root', '{0}', 1, NULL)",
        hash()
    ));
    let conf = connection("pg", postgres.server.port())
        + "@backends postgres\n@pg_userquery SELECT hash FROM users WHERE name = $1 ORDER BY device\n\
           @pg_superquery SELECT sum(admin) FROM users WHERE name = $1\n\
           @pg_aclquery SELECT device FROM users WHERE name = $1 AND $2 = $2";
    let broker = start(&conf, &[]);
    assert_eq!(permissions(&broker, "ann", [id, "other"]), ["ws", ""]);
    assert_eq!(permissions(&broker, "root", [id, "other"]), ["ws", "ws"]);
}

#[test]
fn the_sets_of_redis_match_as_in_the_plugin() {
    let Some(redis) = Redis::start() else { return };
    redis.commands(&format!(
        "SELECT 1\nMSET ann {0} bob {0}\nSADD ann:wacls own/%c\nSADD common:wacls all/%c\n\
         SADD ann:sacls +/broker/uptime\nSADD bob:sacls #\n",
        hash()
    ));
    let conf = format!(
        "@backends redis\n@redis_host 127.0.0.1\n@redis_port {}\n@redis_password {PASSWORD}",
        redis.server.port()
    );
    let broker = start(&conf, &[]);
    assert_eq!(permissions(&broker, "ann", ["own/device", "all/device"]), ["", "w"]);
    log_in(&broker, "ann").subscribe("$SYS/broker/uptime", 0);
    log_in(&broker, "bob").subscribe("$share/group/a", 0);
}

#[test]
fn mysql_gives_each_access_its_topics_or_all_without_an_acl_query() {
    let Some(mysql) = MariaDb::start() else { return };
    mysql.sql(&format!(
        "CREATE TABLE users (name text, hash text); INSERT INTO users VALUES ('ann', '{}');
         CREATE TABLE acls (name text, topic text, rw int);
         INSERT INTO acls VALUES ('ann', 'up/%u-%c', 2), ('ann', 'down', 4)",
        hash()
    ));
    let conf = connection("mysql", mysql.server.port())
        + "@backends mysql\n@mysql_userquery SELECT hash FROM users WHERE name = ?\n";
    let topics = ["up/ann-device", "down", "other"];
    assert_eq!(permissions(&start(&conf, &[]), "ann", topics), ["ws"; 3]);
    let conf = conf + "@mysql_aclquery SELECT topic FROM acls WHERE name = ? AND rw = ?";
    assert_eq!(permissions(&start(&conf, &[]), "ann", topics), ["w", "s", ""]);
}

#[test]
fn a_user_refused_by_redis_may_be_admitted_by_ldap() {
    let (Some(redis), Some(ldap)) = (Redis::start(), Slapd::start()) else { return };
    redis.commands(&format!(
        "SELECT 1\nMSET ann {0} root {0} root:su true bob {1}\nSADD ann:wacls a\nSADD common:sacls b\n",
        hash(),
        test_servers::hash("another"),
    ));
    let group = Slapd::group("c", &["uid=bob,ou=people,dc=example,dc=org"]);
    ldap.modify(&(Slapd::user("bob", "secret") + &Slapd::user("boss", "secret") + &group));
    let conf = format!(
        "@backends redis,ldap\n@redis_host 127.0.0.1\n@redis_port {}\n@redis_password {PASSWORD}\n\
         @ldap_url ldap://{}\n@ldap_bind_dn cn=broker,dc=example,dc=org\n@ldap_bind_password {PASSWORD}\n\
         @ldap_user_dn ou=people,dc=example,dc=org\n@ldap_group_dn ou=groups,dc=example,dc=org\n\
         @ldap_user_filter (uid=%s)\n@ldap_superuser_filter (&(uid=%s)(sn=boss))\n\
         @ldap_group_filter (member=uid=%s,ou=people,dc=example,dc=org)\n\
         @ldap_acl_topic_pattern_attribute cn",
        redis.server.port(),
        ldap.server.address(),
    );
    let broker = start(&conf, &[]);
    for (user, expected) in
        [("ann", ["w", "s", ""]), ("root", ["ws"; 3]), ("bob", ["", "", "ws"]), ("boss", ["ws"; 3])]
    {
        assert_eq!(permissions(&broker, user, ["a", "b", "c"]), expected, "{user}");
    }
    assert_eq!(broker.refusal(Some("bob"), b"wrong"), NOT_AUTHORIZED);
}

#[test]
fn the_last_plus_of_an_acl_covers_a_hash_and_each_message_is_checked() {
    let conf = "@backends files\n@files_password_path passwords\n@files_acl_path acl";
    let acl = "user mast\ntopic read masts/+/orders/+\ntopic write masts/#\n";
    let broker = start(conf, &[("passwords", &format!("mast:{}\n", hash())), ("acl", acl)]);
    let mut mast = log_in(&broker, "mast");
    mast.subscribe("masts/7/orders/#", 0);
    mast.publish("masts/7/orders/too/deep", b"");
    mast.publish("masts/7/orders/down", b"");
    assert_eq!(mast.message().0, "masts/7/orders/down");
}
