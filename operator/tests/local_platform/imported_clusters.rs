//! Runs the clusters that `import` makes of EMQX's and HiveMQ's files, and moves clients to them.

use std::io::Read as _;
use std::net::TcpStream;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};

use mqtt_client::ProtocolVersion::V311;
use mqtt_client::{Ack, BlockingConnection, Options, Packet, PacketId, QoS, Session, request};
use serde_json::{Value, json};
use test_kit::{DEADLINE, Process};
use test_servers::{DATABASE, MariaDb, PASSWORD, Postgres, USER, Web};

use super::emqx_archive::{archive, table};
use super::migration::Directory;
use super::support::LocalFixture;

/// A broker as its clients see it.
struct Broker(String);

impl Broker {
    /// Imports these files, and starts the result.
    fn imported(files: &[(&str, impl AsRef<[u8]>)]) -> Option<(LocalFixture, Self)> {
        let mut env = LocalFixture::with_brokers().filter(|_| test_kit::has(&["mosquitto_pub"]))?;
        let dir = Directory::new();
        files.iter().for_each(|(name, text)| dir.write(&format!("in/{name}"), text));
        dir.run("import in --name fleet --replicas 1").unwrap();
        ["acl.yaml", "users.yaml"].into_iter().for_each(|name| env.remove(name));
        for file in std::fs::read_dir(dir.path().join("imported")).unwrap() {
            let file = file.unwrap();
            std::fs::copy(file.path(), env.manifest(file.file_name().to_str().unwrap())).unwrap();
        }
        env.up();
        if let Ok(backup) = env.manifest("state.backup").canonicalize() {
            let status = || env.run("get", &["mqc", "fleet", "-o", "json"]).stdout;
            env.until("the cluster awaits its backup", || {
                String::from_utf8_lossy(&status()).contains("BackupAwaited")
            });
            let output = env.ctl("restore fleet -f").arg(backup).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
        env.is_ready_within("120s");
        let address = &env.ready_cluster()["status"]["endpoints"][0]["address"];
        let broker = Self(address.as_str().unwrap().to_owned());
        Some((env, broker))
    }

    /// Runs a client with MQTT 3.1.1 at QoS 1. `login` is `USER:PASSWORD`, or empty.
    fn client(&self, program: &str, login: &str, topic: &str, arguments: &[&str]) -> Output {
        let at = if login.is_empty() { "" } else { "@" };
        let url = format!("mqtt://{login}{at}{}/{topic}", self.0);
        Command::new(program).args(["-L", &url, "-q", "1"]).args(arguments).output().unwrap()
    }

    /// MQTT 3.1.1 has no negative PUBACK, so a denial shows only if it disconnects.
    fn may_publish(&self, login: &str, topic: &str) -> bool {
        self.client("mosquitto_pub", login, topic, &["-n"]).status.success()
    }

    fn publish(&self, pump: &str, arguments: &[&str]) {
        let (login, topic) = (format!("{pump}:{pump}-password"), format!("plant/{pump}/state"));
        let output = self.client("mosquitto_pub", &login, &topic, arguments);
        assert!(output.status.success(), "{output:?}");
    }

    /// Runs the backend, which has a persistent session, until it has `count` live messages.
    fn consume(&self, count: usize) -> Vec<String> {
        let stream = TcpStream::connect(&self.0).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut backend = BlockingConnection::new(stream, V311);
        let options = Options::new("dashboard").session(Session::Resumed { seconds: 3_600 });
        backend.connect(&options.login(Some("dashboard"), Some(b"dashboard-password"))).unwrap();
        let out = backend.output();
        request::subscribe(V311, PacketId::MIN, &["plant/#"], QoS::AtLeastOnce, out).unwrap();
        let (mut messages, mut is_subscribed) = (Vec::new(), false);
        while !is_subscribed || messages.len() < count {
            let Packet::Publish(message) = backend.receive().unwrap().packet().unwrap() else {
                is_subscribed = true;
                continue;
            };
            messages.extend((!message.retain).then(|| String::from_utf8(message.payload.into())));
            Ack::for_publish(message.qos, message.packet_id).unwrap().encode(backend.output());
        }
        backend.output().extend(request::DISCONNECT);
        backend.flush().unwrap();
        // Closing first could discard the acknowledgements.
        backend.stream().read_to_end(&mut Vec::new()).unwrap();
        messages.into_iter().map(Result::unwrap).collect()
    }

    fn retained(&self, topic: &str) -> String {
        let login = "dashboard:dashboard-password";
        let output = self.client("mosquitto_sub", login, topic, &["-C", "1", "-W", "60"]);
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
fn a_broker_enforces_the_passwords_and_permissions_of_hivemq() {
    // The password `pw`.
    let hash = "c2FsdCBvZiBhIHB1bXA=:100:vZ0aLCevNisvcPdb4z7l+7xbfNpAAQ9aLCCLKcot8yvnqsIj1Zi6V8IBmuvFApBhMXN1YlsSubXb4ACj7RH5fQ==";
    let user = format!("<name>pump</name><password>{hash}</password><roles><id>r</id></roles>");
    let role = "<id>r</id><permissions><permission><topic>${{username}}/#</topic></permission></permissions>";
    let rbac = format!(
        "<file-rbac><users><user>{user}</user></users><roles><role>{role}</role></roles></file-rbac>"
    );
    let files = [("config.xml", "<hivemq/>"), ("credentials.xml", &rbac)];
    let Some((_env, broker)) = Broker::imported(&files) else { return };
    assert!(broker.may_publish("pump:pw", "pump/a"));
    assert!(!broker.may_publish("pump:no", "pump/a"));
    assert!(!broker.may_publish("pump:pw", "b/a"));
}

#[test]
fn a_broker_has_the_users_rules_bans_and_retained_messages_of_an_export() {
    // The password `pw`.
    let hash = "547fed14f6abc170c29ed099d4ec8a943cb984781a59ea0f76880af605f32c7e";
    let users = ["ann", "thief"].map(|name| {
        format!(r#"{{emqx_authn_mnesia, {{'mqtt:global', "{name}"}}, "{hash}", "4f1c", false}}."#)
    });
    let tables = [
        ("emqx_authn_mnesia", &*users.concat()),
        ("emqx_acl", r#"{emqx_acl, 0, [{allow, all, "open"}]}."#),
        ("emqx_banned", r#"{emqx_banned, {username, "thief"}, "admin", "", 1, infinity}."#),
        ("emqx_retainer_message", r#"{emqx_retainer_message, [], {message, "id", 1, "c", [map], [map], "open", "kept", 1, []}, 0}."#),
    ].map(|(name, rows)| (name, table(rows)));
    let conf = "authorization.deny_action = disconnect, mqtt.max_clientid_len = 23";
    let files = [("emqx-export-1.tar.gz", archive(&tables)), ("emqx.conf", conf.into())];
    let Some((_env, broker)) = Broker::imported(&files) else { return };
    let retained = broker.client("mosquitto_sub", "ann:pw", "open", &["-C", "1", "-W", "60"]);
    assert_eq!(retained.stdout, b"kept\n");
    let attempts = [("ann:pw", "open"), ("ann:no", "open"), ("ann:pw", "a"), ("thief:pw", "open")];
    assert_eq!(
        attempts.map(|(login, topic)| broker.may_publish(login, topic)),
        [true, false, false, false]
    );
    let connects = [23, 24].map(|length| {
        broker.client("mosquitto_pub", "ann:pw", "open", &["-n", "-i", &"c".repeat(length)])
    });
    assert_eq!(connects.map(|it| it.status.success()), [true, false]);
}

#[test]
fn the_http_services_of_emqx_decide_who_connects_and_publishes() {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&requests);
    let web = Web::start(move |request| {
        let body: Value = serde_json::from_str(&request.body).unwrap();
        let allows = request.headers["x-key"] == "key"
            && (body["pass"] == r#"p"w"# || body["topic"] == "open");
        seen.lock().unwrap().push((request.path.clone(), body));
        (200, json!({"result": if allows { "allow" } else { "deny" }}).to_string())
    });
    let request = |path, body| {
        format!(
            r#"method = post, url = "{}", headers {{x-key = key}}, body {{{body}}}"#,
            web.url(path)
        )
    };
    let conf = format!(
        "authentication = [{{mechanism = password_based, backend = http, {}}}]\n\
         authorization {{deny_action = disconnect, sources = [{{type = http, {}}}]}}",
        request("/login", r#"user = "${username}", pass = "${password}""#),
        request("/acl", r#"user = "${username}", action = "${action}", topic = "${topic}""#),
    );
    let Some((_env, broker)) = Broker::imported(&[("emqx.conf", &conf)]) else { return };
    assert!(broker.may_publish(r#"pump:p"w"#, "open"));
    let expected = [
        ("/login".to_owned(), json!({"user": "pump", "pass": r#"p"w"#})),
        ("/acl".to_owned(), json!({"user": "pump", "action": "publish", "topic": "open"})),
    ];
    assert_eq!(*requests.lock().unwrap(), expected);
    assert!(!broker.may_publish("pump:no", "open"));
    assert!(!broker.may_publish(r#"pump:p"w"#, "closed"));
}

/// Users with the password `pw`, and their rules.
const SQL_TABLES: &str = "
    CREATE TABLE logins (username text, password_hash text, salt text, is_superuser int);
    INSERT INTO logins VALUES ('pump', '7415544fbd28de4c416c900af45462c9', '4f1c', 0),
      ('guest', '7415544fbd28de4c416c900af45462c9', '4f1c', 0),
      ('root', '7415544fbd28de4c416c900af45462c9', '4f1c', 1);
    CREATE TABLE rules (id int, ipaddress text, username text, action text, permission text,
      topic text, qos smallint, retain smallint);
    INSERT INTO rules VALUES (4, '', 'pump', 'all', 'allow', 'plant/${username}/#', NULL, NULL),
      (1, '', 'pump', 'publish', 'deny', 'plant/pump/closed', NULL, NULL),
      (2, '', 'pump', 'publish', 'deny', 'plant/pump/live', NULL, 1),
      (3, '', 'pump', 'publish', 'deny', 'plant/pump/lossy', 1, NULL),
      (5, '', 'root', 'all', 'deny', '#', NULL, NULL);";

fn assert_sql_rules_apply_in_order(backend: &str, address: &str) {
    let server = format!(
        r#"server = "{address}", database = {DATABASE}, username = {USER}, password = {PASSWORD}"#
    );
    let conf = format!(
        r#"authentication {{backend = {backend}, {server}
            password_hash_algorithm {{name = md5, salt_position = suffix}}
            query = "SELECT * FROM logins WHERE username = ${{username}}"}}
        authorization {{no_match = deny, deny_action = disconnect, sources = [{{type = {backend}, {server}
            query = "SELECT * FROM rules WHERE ipaddress = ${{username}} OR username = ${{username}} ORDER BY id"}}]}}"#
    );
    let Some((_env, broker)) = Broker::imported(&[("emqx.conf", &conf)]) else { return };
    for (login, topic, expected) in [
        ("pump:pw", "plant/pump/live", true),
        ("pump:pw", "plant/pump/closed", false),
        ("pump:pw", "plant/pump/lossy", false),
        ("pump:pw", "plant/valve/live", false),
        ("guest:pw", "plant/guest/live", false),
        ("root:pw", "plant/pump/closed", true),
    ] {
        assert_eq!(broker.may_publish(login, topic), expected, "{login} {topic}");
    }
    let retained = broker.client("mosquitto_pub", "pump:pw", "plant/pump/live", &["-n", "-r"]);
    assert!(!retained.status.success());
}

#[test]
fn the_rules_of_a_postgresql_authorizer_apply_in_order() {
    let Some(database) = Postgres::start() else { return };
    database.sql(SQL_TABLES);
    assert_sql_rules_apply_in_order("postgresql", &database.server.address());
}

#[test]
fn the_rules_of_a_mysql_authorizer_apply_in_order() {
    let Some(database) = MariaDb::start() else { return };
    database.sql(SQL_TABLES);
    assert_sql_rules_apply_in_order("mysql", &database.server.address());
}

#[test]
fn foreach_without_do_has_the_fields_of_the_message_as_in_emqx() {
    let conf = r##"rule_engine.rules.r {
        sql = """FOREACH payload.list AS item FROM "plant/#" """
        actions = [{function = republish, args {topic = "out/${username}", payload = "${item}", retain = true}}]
    }"##;
    let Some((_env, broker)) = Broker::imported(&[("emqx.conf", conf)]) else { return };
    broker.publish("pump-1", &["-m", r#"{"list": [7]}"#]);
    assert_eq!(broker.retained("out/pump-1"), "7\n");
}

#[test]
fn rules_see_no_username_for_an_anonymous_client() {
    let rule = |name, topic| {
        let sql = format!("SELECT clientid, is_null(username) AS is_anonymous FROM {topic:?}");
        let args = r#"payload = "${is_anonymous}", retain = true"#;
        let action =
            format!(r#"function = republish, args {{topic = "{name}/${{clientid}}", {args}}}"#);
        format!("rule_engine.rules.{name} {{sql = {sql:?}, actions = [{{{action}}}]}}\n")
    };
    let rules = [
        ("message", "in"),
        ("connack", "$events/client_connack"),
        ("connected", "$events/client_connected"),
        ("disconnected", "$events/client_disconnected"),
    ];
    let conf = rules.map(|(name, topic)| rule(name, topic)).concat();
    let Some((_env, broker)) = Broker::imported(&[("emqx.conf", &conf)]) else { return };
    assert!(broker.client("mosquitto_pub", "", "in", &["-i", "c", "-n"]).status.success());
    assert_eq!(rules.map(|(name, _)| broker.retained(&format!("{name}/c"))), ["true\n"; 4]);
}

#[test]
fn a_wildcard_rule_forwards_no_dead_letter_of_another_rule() {
    let conf = r##"rule_engine.rules {
        check.sql = """SELECT * FROM "secret" WHERE payload.level > 3"""
        check.actions = [{function = republish, args.topic = high}]
        mirror.sql = """SELECT * FROM "+/+" WHERE NOT (topic =~ 'plant/+')"""
        mirror.actions = [{function = republish, args {topic = "plant/mirror/copy"}}]
    }
    authentication {backend = built_in_database, bootstrap_file = users.csv}"##;
    let users = "user_id,password,is_superuser\ndashboard,dashboard-password,\nroot,pw,true";
    let Some((env, broker)) = Broker::imported(&[("emqx.conf", conf), ("users.csv", users)]) else {
        return;
    };
    broker.consume(0);
    broker.client("mosquitto_pub", "root:pw", "secret", &["-m", "not JSON"]);
    env.until("the dead letter", || env.object("mqr", "check")["status"]["deadLetters"] == 1);
    broker.client("mosquitto_pub", "root:pw", "open/a", &["-m", "public"]);
    assert_eq!(broker.consume(1), ["public"]);
}

#[test]
fn a_rule_on_dropped_messages_gets_those_without_subscribers_but_no_denied_one() {
    let conf = r##"rule_engine.rules {
        audit.sql = """SELECT * FROM "open/#" WHERE qos = 2"""
        audit.actions = [{function = republish, args.topic = audit}]
        keep.sql = """SELECT * FROM "$events/message_dropped" """
        keep.actions = [{function = republish, args.topic = "plant/kept"}]
    }"##;
    let acl = r#"{deny, all, publish, ["closed"]}. {allow, all}."#;
    let Some((env, broker)) = Broker::imported(&[("emqx.conf", conf), ("acl.conf", acl)]) else {
        return;
    };
    broker.consume(0);
    broker.client("mosquitto_pub", "", "closed", &["-m", "denied"]);
    broker.client("mosquitto_pub", "", "open/a", &["-m", "undelivered"]);
    assert_eq!(broker.consume(1), ["undelivered"]);
    env.until("the rule has processed both events, and matched one", || {
        let status = &env.object("mqr", "keep")["status"];
        status["waiting"] == 0 && status["matched"] == 1
    });
}

#[test]
fn a_source_with_a_queue_subscription_receives_its_messages() {
    let Some((_remote_env, remote)) = Broker::imported(&[("emqx.conf", "")]) else { return };
    for version in ["v4", "v5"] {
        let conf = format!(
            r##"connectors.mqtt.c {{server = "{}", proto_ver = {version}}}
            sources.mqtt.s {{connector = c, parameters.topic = "$queue/plant/{version}/#"}}
            rule_engine.rules.r.sql = """SELECT * FROM "$bridges/mqtt:s" """
            rule_engine.rules.r.actions = [{{function = republish, args.topic = "${{topic}}"}}]"##,
            remote.0
        );
        let Some((_env, local)) = Broker::imported(&[("emqx.conf", &conf)]) else { return };
        local.consume(0);
        remote.publish(version, &["-m", "shared"]);
        assert_eq!(local.consume(1), ["shared"]);
    }
}

/// Follows the guide's cut-over and rollback with its own MqttBridge. Mosquitto is the old broker.
fn cut_over_and_roll_back(name: &str, guide: &str, files: &[(&str, &str)]) {
    let Some(mosquitto) = test_kit::program("mosquitto") else { return };
    let Some((env, new)) = Broker::imported(files) else { return };
    let address = test_kit::free_address();
    let mut command = Command::new(mosquitto);
    command.args(["-p", &address.port().to_string()]);
    let mut process = Process::logged(&mut command, &env.state("mosquitto.log")).unwrap();
    process.until_listening(address).unwrap();
    let old = Broker(address.to_string());
    old.publish("pump-2", &["-r", "-m", "retained before"]);
    old.consume(0);

    let manifest = guide.split("```yaml\n").nth(1).and_then(|it| it.split("```").next()).unwrap();
    let mut bridge: Value = serde_saphyr::from_str(manifest).unwrap();
    bridge["metadata"] = json!({"name": name});
    bridge["spec"]["remote"]["address"] = json!(format!("mqtt://{address}"));
    let login = json!({"username": "bridge", "password": "pw"});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": login});
    env.write("bridge.yaml", &format!("{secret}\n---\n{bridge}"));
    assert_eq!(new.retained("plant/pump-2/state"), "retained before\n");

    // One device moves, and then the backend.
    new.publish("pump-1", &["-r", "-m", "moved"]);
    assert_eq!(old.consume(1), ["moved"]);
    assert_eq!(old.retained("plant/pump-1/state"), "moved\n");
    new.consume(0);
    old.publish("pump-2", &["-m", "not moved"]);
    assert_eq!(new.consume(1), ["not moved"]);
    new.publish("pump-1", &["-m", "both moved"]);
    assert_eq!(new.consume(1), ["both moved"]);

    // After the rollback, the backend's old session has each message of the meantime once.
    assert_eq!(old.consume(2), ["not moved", "both moved"]);
    old.publish("pump-1", &["-m", "back"]);
    assert_eq!(old.consume(1), ["back"]);
    env.until("the bridge is empty", || env.object("mqb", name)["status"]["waiting"] == 0);
}

#[test]
fn the_emqx_guide_moves_clients_and_rolls_back_without_loss() {
    let files = [
        ("etc/emqx.conf", include_str!("../../../examples/migration/emqx/emqx.conf")),
        ("etc/acl.conf", include_str!("../../../examples/migration/emqx/acl.conf")),
        ("etc/users.csv", include_str!("../../../examples/migration/emqx/users.csv")),
    ];
    cut_over_and_roll_back("emqx", include_str!("../../../docs/migrate/emqx.md"), &files);
}

#[test]
fn the_hivemq_guide_moves_clients_and_rolls_back_without_loss() {
    let guide = include_str!("../../../docs/migrate/hivemq.md");
    cut_over_and_roll_back("hivemq", guide, &[("config.xml", "<hivemq/>")]);
}
