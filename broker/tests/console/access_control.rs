//! Access control routes, integration definitions and SQL dry runs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::path;
use broker_policy::PasswordHash;
use serde_json::{Value, json};
use test_kit::eventually;

use crate::support::broker::Broker;
use crate::support::client::{Client, PUBACK, publish_qos1};
use crate::support::mosquitto::{Mosquitto, publish};

const CONSOLE: &str = "[console]\nlisten = \"127.0.0.1:0\"";

/// A stand-alone broker, queried through its socket.
pub(super) struct Lone {
    pub(super) broker: Mosquitto,
}

impl Lone {
    fn new() -> Self {
        Self { broker: Mosquitto::new() }
    }

    pub(super) fn started(tables: &str) -> Self {
        let mut this = Self::new();
        this.start(tables);
        this
    }

    fn start(&mut self, tables: &str) {
        let listener = "[[listeners]]\nname = \"plain\"\nprotocol = \"mqtt\"\n\
                        address = \"127.0.0.1\"\nport = PORT\nacknowledge_plaintext = true";
        let text = format!("data_dir = \"data\"\nworkers = 1\n{tables}\n{listener}\n");
        self.broker.start_with_toml(&text);
        eventually("the broker is ready", || {
            self.call("GET", path::STATUS, &Value::Null).1["ready"] == true
        });
    }

    fn restart(&mut self, tables: &str) {
        self.broker.kill();
        self.start(tables);
    }

    fn reload(&self) {
        self.broker.forget_lines();
        self.broker.signal("HUP");
        self.broker.log("policy files applied");
    }

    pub(super) fn call(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let (code, text) = self.broker.call(method, path, &body.to_string());
        (code, serde_json::from_str(&text).expect(&text))
    }

    pub(super) fn ok(&self, path: &str, body: &Value) -> Value {
        let (code, answer) = self.call("POST", path, body);
        assert_eq!(code, 200, "{answer}");
        answer
    }

    fn refusal(&self, path: &str, body: &Value) -> String {
        let (_, answer) = self.call("POST", path, body);
        format!("{}: {}", answer["reason"].as_str().unwrap(), answer["message"].as_str().unwrap())
    }

    fn admits(&self, name: &str, password: &str) -> bool {
        self.broker.refusal(Some(name), password.as_bytes()) == 0
    }
}

fn password_line(name: &str, password: &str) -> String {
    let hash = PasswordHash::pbkdf2_sha512(password.as_bytes(), &[7; 12], 101).unwrap();
    format!("{name}:{}\n", hash.as_str())
}

fn role(name: &str, action: &str, topic: &str) -> Value {
    json!({"role": {"name": name, "acls": [{"action": action, "topic": topic, "allow": true}]}})
}

fn user(name: &str) -> Value {
    json!({"kind": "user", "name": name})
}

#[test]
fn a_cluster_enforces_edits_keeps_owners_apart_and_shows_no_hash() {
    let brokers = Broker::cluster(2);
    // An election makes any request fail for a moment.
    let post = |path: &str, body: Value| {
        eventually("the cluster answers", || {
            let (code, text) = brokers[1].call("POST", path, &body.to_string());
            assert!(!text.contains("$7$"), "{text}");
            (code < 500).then(|| (code, serde_json::from_str::<Value>(&text).unwrap()))
        })
    };
    let ok = |path, body| Some(post(path, body)).filter(|(code, _)| *code == 200).expect(path).1;
    ok(path::RIGHTS_ROLES, role("own", "publish", "own/%u"));
    ok(path::RIGHTS_GROUPS, json!({"group": {"name": "valves", "roles": [{"name": "own"}]}}));
    let valve = json!({"name": "valve", "groups": [{"name": "valves"}]});
    ok(path::RIGHTS_USERS, json!({"user": valve, "password": {"set": "secret"}}));
    let mut client = eventually("it logs in", || brokers[0].try_log_in("v", "valve"));
    assert_eq!(client.publish_acknowledged("own/pump", b""), 0x87);
    assert!(client.publish_acknowledged("own/valve", b"") < 0x80);

    let rows = ok(path::RIGHTS_LIST, json!({"kind": "user"}))["rows"].take();
    let facts = |at: usize| json!([rows[at]["name"], rows[at]["owner"], rows[at]["editable"]]);
    assert_eq!(
        [facts(0), facts(1)],
        [json!(["pump", "operator", false]), json!(["valve", "console", true])]
    );
    let permissions = ok(path::RIGHTS_EFFECTIVE, json!({"username": "valve", "client_id": "v"}));
    assert_eq!(permissions["roles"][0]["acls"][0]["topic"], "own/%u");
    assert_eq!(permissions["allowed_by_default"], json!(["receive", "unsubscribe"]));
    let asked =
        json!({"username": "valve", "client_id": "v", "action": "publish", "topic": "own/valve"});
    let decision = ok(path::POLICY_EXPLAIN, asked);
    assert!(decision["sentence"].as_str().unwrap().starts_with("allowed by role own"));
    assert_eq!(decision["source"]["owner"], "console");

    let version = ok(path::RIGHTS_READ, user("valve"))["version"].take();
    let titled = json!({"name": "valve", "title": "A valve"});
    ok(path::RIGHTS_USERS, json!({"user": titled}));
    assert_eq!(ok(path::RIGHTS_READ, user("valve"))["logins"], json!(["password"]));
    for (path, body, reason) in [
        (path::RIGHTS_USERS, json!({"user": valve, "version": version}), "RevisionMismatch"),
        (path::RIGHTS_USERS, json!({"user": valve, "version": ""}), "AlreadyExists"),
        (path::RIGHTS_USERS, json!({"user": valve, "password": {"set": ""}}), "InvalidField"),
        (path::RIGHTS_USERS, json!({"user": {"name": "pump"}}), "OwnedByAnother"),
        (path::RIGHTS_REMOVE, user("pump"), "OwnedByAnother"),
        (path::RIGHTS_ROLES, role("emqx", "publish", "a/${username}"), "InvalidField"),
        (path::RIGHTS_ROLES, role("k8s:mine", "publish", "#"), "InvalidField"),
        (path::RIGHTS_READ, user("nobody"), "NotFound"),
    ] {
        assert_eq!(post(path, body).1["reason"], reason);
    }
    ok(path::RIGHTS_USERS, json!({"user": titled, "password": "remove"}));
    eventually("the password is gone", || brokers[0].try_log_in("v", "valve").is_none());
    post(path::RIGHTS_REMOVE, user("valve"));
    assert_eq!(ok(path::RIGHTS_LIST, json!({"kind": "user", "search": "alv"}))["rows"], json!([]));
    let audit = brokers[1].call("GET", path::AUDIT, "").1;
    assert!(audit.contains("valves") && !audit.contains("secret"), "{audit}");
}

#[test]
fn the_consoles_users_outlast_reloads_and_restarts_until_a_file_takes_their_name() {
    let tables = format!("[policy]\npassword_file = \"passwd\"\n{CONSOLE}");
    let mut lone = Lone::new();
    lone.broker.write("passwd", &password_line("pump", "old"));
    lone.start(&tables);
    let set = |name: &str| json!({"user": {"name": name}, "password": {"set": "console"}});
    lone.ok(path::RIGHTS_USERS, &set("valve"));
    lone.ok(path::RIGHTS_USERS, &set("fan"));
    let refusal = lone.refusal(path::RIGHTS_USERS, &set("pump"));
    assert!(refusal.starts_with("OwnedByAnother") && refusal.contains("passwd"), "{refusal}");
    lone.broker.write("passwd", &password_line("pump", "new"));
    lone.reload();
    assert!(lone.admits("valve", "console") && lone.admits("pump", "new"));

    lone.broker.write("passwd", &password_line("fan", "file"));
    lone.restart(&format!("{tables}\nread_only = true"));
    assert!(lone.admits("valve", "console") && lone.admits("fan", "file"));
    assert_eq!(lone.ok(path::RIGHTS_READ, &user("fan"))["owner"], "file");
    assert_eq!(lone.ok(path::RIGHTS_READ, &user("valve"))["editable"], false);
    for (path, body) in [(path::RIGHTS_USERS, set("new")), (path::RIGHTS_REMOVE, user("valve"))] {
        assert!(lone.refusal(path, &body).starts_with("Forbidden: console.read_only"));
    }
}

#[test]
fn the_console_and_control_edit_one_document_in_turns() {
    for beside in ["", "password_file = \"passwd\""] {
        let tables = format!(
            "[policy]\ndocument = \"rights.json\"\n{beside}\n\
             [control]\npassword_init_file = \"first\"\n{CONSOLE}"
        );
        let mut lone = Lone::new();
        lone.broker.write("passwd", &password_line("pump", "file"));
        lone.broker.write("first", "the first password\n");
        lone.start(&tables);
        let reader = role("reader", "subscribe", "#");
        lone.ok(path::RIGHTS_ROLES, &reader);
        lone.ok(path::RIGHTS_ROLES, &role("writer", "publish", "own/#"));
        let valve = json!({"name": "valve", "roles": [{"name": "writer"}]});
        lone.ok(path::RIGHTS_USERS, &json!({"user": valve, "password": {"set": "console"}}));
        let mut client = lone.broker.client("v", Some("valve"), b"console");
        assert!(publish(&mut client, "own/a", false) < 0x80);

        let mut admin: Client = lone.broker.client("a", Some("admin"), b"the first password");
        let command =
            json!({"commands": [{"command": "createClient", "username": "fan", "password": "p"}]});
        admin.send(&publish_qos1(
            "$CONTROL/dynamic-security/v1",
            command.to_string().as_bytes(),
            false,
        ));
        admin.expect(PUBACK);
        eventually("the command is done", || lone.admits("fan", "p"));
        lone.ok(path::RIGHTS_USERS, &json!({"user": {"name": "fan", "title": "A fan"}}));

        // The document contains the complete state.
        lone.broker.kill();
        std::fs::remove_dir_all(lone.broker.path("data")).unwrap();
        lone.start(&tables);
        assert!(lone.admits("valve", "console") && lone.admits("fan", "p"));
        assert_eq!(lone.ok(path::RIGHTS_READ, &user("fan"))["user"]["title"], "A fan");
        // The broker's internal additions to a record are hidden, so no edit writes them back.
        let read = lone.ok(path::RIGHTS_READ, &json!({"kind": "role", "name": "reader"}));
        assert_eq!(read["role"]["acls"].as_array().unwrap().len(), 1);
        assert_eq!((&read["owner"], &read["editable"]), (&json!("dynsec"), &json!(true)));
        assert_eq!(lone.ok(path::RIGHTS_READ, &user("fan"))["user"]["groups"], json!([]));
        lone.ok(path::RIGHTS_REMOVE, &user("valve"));
        lone.reload();
        assert!(!lone.admits("valve", "console"));
    }
}

#[test]
fn definitions_and_dry_runs_show_no_secret_and_reading_dead_letters_is_audited() {
    let nowhere = test_kit::free_address();
    let sql = "SELECT payload.t AS t, clientid FROM \"a/+\", \"$events/client_connected\" WHERE payload.t > 1";
    let lone = Lone::started(&format!(
        "[policy]\n[[sink]]\nname = \"hook\"\n\
         http = {{url = \"http://{nowhere}/hidden\", bearer_token = \"hidden\"}}\n\
         [[rule]]\nname = \"hot\"\nsql = '{sql}'\nactions = [{{sink = {{name = \"hook\"}}}}]"
    ));
    let sink = lone.ok(path::INTEGRATIONS_READ, &json!({"kind": "sink", "name": "hook"}));
    assert_eq!(sink["target"], format!("http at http://{nowhere}"));
    assert!(!sink.to_string().contains("hidden"));
    let rule = lone.ok(path::INTEGRATIONS_READ, &json!({"kind": "rule", "name": "hot"}));
    assert_eq!((&rule["sql"], &rule["topics"][0]), (&json!(sql), &json!("a/+")));
    assert_eq!(
        (&rule["owner"], &rule["actions"][0]["uses"]["name"]),
        (&json!("file"), &json!("hook"))
    );

    let message = |topic: &str, payload: &str| json!({"topic": topic, "payload_base64": STANDARD.encode(payload), "client_id": "c"});
    let messages = [message("a/1", r#"{"t":2}"#), message("a/1", r#"{"t":0}"#), message("b", "")];
    let tried = lone.ok(path::RULES_TEST, &json!({"sql": sql, "messages": messages}));
    let results = json!([
        {"rows": [r#"{"t":2,"clientid":"c"}"#], "reason": null},
        {"rows": [], "reason": "WHERE or FOREACH selects nothing"},
        {"rows": [], "reason": "FROM does not match the topic b"},
    ]);
    assert_eq!((&tried["results"], &tried["filters"]), (&results, &json!(["a/+"])));
    let mistake = lone.ok(path::RULES_TEST, &json!({"sql": "SELECT\n  nothing(1) FROM \"a\""}));
    assert_eq!((&mistake["error"]["line"], &mistake["error"]["column"]), (&json!(2), &json!(3)));
    // The broker's environment sets this variable to its own directory.
    let dir = lone.broker.path("tmp").display().to_string();
    for field in ["getenv('TMPDIR')", "jq('env', payload)", "jq('$ENV', payload)"] {
        let sql = format!("SELECT {field} AS found FROM \"a\"");
        let tried =
            lone.ok(path::RULES_TEST, &json!({"sql": sql, "messages": [message("a", "1")]}));
        assert!(!tried.to_string().contains(&dir), "{tried}");
    }

    lone.ok(path::DEAD_LETTERS_LIST, &json!({"name": "hot"}));
    lone.broker.log("read the dead letters of the rule hot");
}

#[test]
fn the_console_gives_replay_and_explains_the_address_of_a_stream_by_its_filter() {
    let broker = &Broker::cluster(1)[0];
    let ok = |path: &str, body: Value| {
        let (code, text) = broker.call("POST", path, &body.to_string());
        assert_eq!(code, 200, "{text}");
        serde_json::from_str::<Value>(&text).unwrap()
    };
    ok(path::RIGHTS_ROLES, role("live", "subscribe", "plant/#"));
    ok(path::RIGHTS_ROLES, role("past", "replay", "+/rpm"));
    let valve = json!({"name": "valve", "roles": [{"name": "live"}, {"name": "past"}]});
    ok(path::RIGHTS_USERS, json!({"user": valve, "password": {"set": "secret"}}));
    for (action, topic, expected) in [
        ("replay", "plant/rpm", "allowed by role past"),
        ("subscribe", "$stream/s/@first/plant/rpm", "allowed by role live"),
        ("subscribe", "$stream/s/@new/plant/#", "allowed by role live"),
        ("subscribe", "$stream/s/@first/plant/#", "denied: no ACL allows replaying"),
        ("subscribe", "$stream/s/@first/other/rpm", "denied by default: no subscribe ACL"),
    ] {
        let asked =
            json!({"username": "valve", "client_id": "v", "action": action, "topic": topic});
        let sentence = ok(path::POLICY_EXPLAIN, asked)["sentence"].take();
        assert!(sentence.as_str().unwrap().starts_with(expected), "{topic}: {sentence}");
    }
}
