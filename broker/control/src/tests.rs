use broker_policy::dynsec_json::{DocumentForm, export, import};
use broker_policy::{Client, Edit, Group, Policy, Record, RecordKey, Role, Settings};
use broker_records::Owner;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use crate::*;

const ADMIN: Sender<'_> = Sender { username: Some("admin"), client_id: "c" };

const INIT: &str = r#"{
    "defaultACLAccess": {"publishClientReceive": true, "unsubscribe": true},
    "clients": [{"username": "admin", "roles": [{"rolename": "admin"}]}],
    "roles": [{"rolename": "admin", "acls": [
        {"acltype": "publishClientSend", "topic": "$CONTROL/#", "allow": true},
        {"acltype": "publishClientReceive", "topic": "$CONTROL/#", "allow": true},
        {"acltype": "subscribePattern", "topic": "$CONTROL/#", "allow": true}]}]}"#;

/// The records of a cluster that `admin` talks to.
struct Cluster(Policy);

impl Cluster {
    fn new() -> Self {
        let (edit, _) = plan_initial_import(&Policy::default(), &import(INIT).unwrap().records);
        Self(Policy::default().edited(&edit).unwrap())
    }

    fn edit(&mut self, edit: &Edit) {
        self.0 = self.0.edited(edit).unwrap();
    }

    /// Returns the response and the kicked users.
    fn send(&mut self, payload: impl AsRef<[u8]>) -> (String, Vec<String>) {
        let mut batch = Batch::parse(payload.as_ref());
        batch.hash_passwords(|| Some(Salt::default()));
        let reserved = &[OPERATOR_PREFIX.to_owned()];
        let outcome;
        (self.0, outcome) =
            batch.run(&self.0, Context { sender: ADMIN, owner: Owner::Dynsec, reserved });
        let answer = String::from_utf8(outcome.responses.render(&Connections::new())).unwrap();
        (answer, outcome.disconnects.into_iter().collect())
    }

    /// Runs the part of a conversation.txt line before the arrow, and returns the response.
    fn say(&mut self, line: &str) -> String {
        let (answer, kicks) = self.send(message(&[line]));
        let answer = &serde_json::from_str::<Value>(&answer).unwrap()["responses"][0];
        let said = answer["error"].as_str().unwrap_or("ok").to_owned();
        let said = answer.get("data").map_or(said, Value::to_string);
        let kicks: Vec<_> = kicks.iter().map(|k| if k.is_empty() { "-" } else { k }).collect();
        if kicks.is_empty() { said } else { format!("{said} ! {}", kicks.join(" ")) }
    }
}

fn message(lines: &[&str]) -> String {
    let commands = lines.iter().map(|line| match line.split_once(' ') {
        Some((name, fields)) => format!(r#"{{"command":"{name}",{fields}}}"#),
        None => format!(r#"{{"command":"{line}"}}"#),
    });
    format!(r#"{{"commands":[{}]}}"#, commands.collect::<Vec<_>>().join(","))
}

fn conversation() -> Vec<(&'static str, &'static str)> {
    let lines = include_str!("conversation.txt").lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(" => ")).collect()
}

#[test]
fn every_command_has_its_response_and_disconnects_and_only_success_changes_records() {
    let mut cluster = Cluster::new();
    for (line, expected) in conversation() {
        let before = cluster.0.clone();
        let data = serde_json::from_str::<Value>(expected).map(|data| data.to_string());
        assert_eq!(cluster.say(line), data.as_deref().unwrap_or(expected), "{line}");
        let is_changed = !cluster.0.edit_since(&before, Owner::Dynsec).is_empty();
        assert_eq!(is_changed, expected.starts_with("ok"), "{line}");
    }
    assert!(cluster.0.client("ann").unwrap().password.as_ref().unwrap().verify(b"two"));
}

#[test]
fn a_malformed_element_ends_the_batch_and_a_failed_command_does_not() {
    let (answer, _) = Cluster::new().send(message(&[
        r#"deleterole "rolename":"r","correlationData":"1""#,
        r#"createrole "rolename":"r""#,
        r#"listroles "correlationData":"3""#,
        r#"listRoles "correlationData":4"#,
        "listRoles",
    ]));
    let expected = [
        r#"{"responses":[{"command":"deleterole","error":"Role not found","correlationData":"1"}"#,
        r#"{"command":"createrole"}"#,
        r#"{"command":"listRoles","correlationData":"3","data":{"totalCount":2,"roles":["admin","r"]}}"#,
        r#"{"command":"listRoles","error":"Invalid correlationData data type."}]}"#,
    ];
    assert_eq!(answer, expected.join(","));
}

#[test]
fn a_message_without_usable_commands_gets_one_error() {
    let too_long = Failure::MessageTooLong.to_string();
    for (payload, error) in [
        ("", "Payload not valid JSON"),
        (&"[".repeat(MESSAGE_BYTES_MAX), "Payload not valid JSON"),
        (&"[".repeat(MESSAGE_BYTES_MAX + 1), &too_long),
        (&message(&vec!["listRoles"; COMMANDS_MAX + 1]), &too_long),
        ("[]", "Invalid/missing commands"),
        (r#"{"commands":{}}"#, "Invalid/missing commands"),
        ("\u{feff}{\"COMMANDS\":[1,2]}\r\n\0", "Command not an object"),
        (r#"{"commands":[{"command":1},{}]}"#, "Missing command"),
    ] {
        let expected = json!({"responses": [{"command": "Unknown command", "error": error}]});
        assert_eq!(Cluster::new().send(payload).0, expected.to_string());
    }
}

#[test]
fn a_name_or_password_in_latin_1_is_refused() {
    for (line, error) in [
        (r#"createClient "username":"jürg""#, "Username not valid UTF-8"),
        (r#"createClient "username":"j","password":"ü""#, "Password not valid UTF-8"),
    ] {
        let payload: Vec<_> = message(&[line]).chars().map(|c| u8::try_from(c).unwrap()).collect();
        assert!(Cluster::new().send(payload).0.contains(error), "{line}");
    }
}

#[test]
fn an_administrator_can_drop_a_permission_only_if_another_one_covers_it() {
    let mut cluster = Cluster::new();
    let leave = r#"removeClientRole "username":"admin","rolename":"admin""#;
    for line in [
        leave,
        r#"deleteClient "username":"admin""#,
        r#"disableClient "username":"admin""#,
        r#"setClientId "username":"admin","clientid":"other""#,
        r#"modifyClient "username":"admin","roles":[]"#,
        r#"deleteRole "rolename":"admin""#,
        r#"removeRoleACL "rolename":"admin","acltype":"publishClientReceive","topic":"$CONTROL/#""#,
        r#"addRoleACL "rolename":"admin","acltype":"subscribePattern","topic":"$CONTROL/+/#","priority":1"#,
    ] {
        assert_eq!(cluster.say(line), Failure::LockOut.to_string(), "{line}");
    }
    cluster.say(r#"createGroup "groupname":"g","roles":[{"rolename":"admin"}]"#);
    cluster.say(r#"addGroupClient "groupname":"g","username":"admin""#);
    assert_eq!(cluster.say(leave), "ok ! admin");
    assert_eq!(cluster.say(r#"deleteGroup "groupname":"g""#), Failure::LockOut.to_string());
}

#[test]
fn operator_owned_records_are_readable_and_usable_and_an_edit_names_their_owning_object() {
    let (mut cluster, mut edit) = (Cluster::new(), Edit::new(Owner::Operator));
    for (record, origin) in [
        (Record::Client(Client { username: "pump".into(), ..Client::default() }), "MqttUser iot/p"),
        (Record::Role(Role::new("k8s:r")), "MqttAcl iot/r"),
        (Record::Group(Group { name: "g".into(), ..Group::default() }), "MqttAcl iot/g"),
        (Record::Settings(Settings::default()), "MqttCluster iot/c"),
    ] {
        edit.origins.insert(record.key(), origin.into());
        edit.upserts.push(record);
    }
    cluster.edit(&edit);
    for (line, origin) in [
        (r#"deleteClient "username":"pump""#, "MqttUser iot/p"),
        (r#"setClientPassword "username":"pump","password":"x""#, "MqttUser iot/p"),
        (r#"addGroupClient "username":"pump","groupname":"g""#, "MqttUser iot/p"),
        (r#"modifyRole "rolename":"k8s:r","acls":[]"#, "MqttAcl iot/r"),
        (r#"deleteGroup "groupname":"g""#, "MqttAcl iot/g"),
        (r#"setAnonymousGroup "groupname":"g""#, "MqttCluster iot/c"),
    ] {
        let answer = cluster.say(line);
        assert!(answer.contains(origin) && !answer.contains('!'), "{line}: {answer}");
    }
    assert!(cluster.say("listClients").contains("pump"));
    assert_eq!(cluster.say(r#"createClient "username":"a","roles":[{"rolename":"k8s:r"}]"#), "ok");
    assert_eq!(
        cluster.say(r#"modifyGroup "groupname":"g","clients":[{"username":"a"}]"#),
        "ok ! a"
    );

    let gone = Edit::new(Owner::Operator).remove(RecordKey::role("k8s:r"));
    cluster.edit(&gone.remove(RecordKey::group("g")));
    assert_eq!(cluster.say(r#"removeClientRole "username":"a","rolename":"k8s:r""#), "ok ! a");
    assert_eq!(cluster.say(r#"removeGroupClient "username":"a","groupname":"g""#), "ok ! a");
}

#[test]
fn the_operator_takes_over_settings_created_by_an_earlier_command() {
    let (mut cluster, command) = (Cluster::new(), r#"setDefaultACLAccess "acls":[]"#);
    assert_eq!(cluster.say(command), "ok");
    let change = cluster.0.change(vec![Record::Settings(Settings::default())], Vec::new()).unwrap();
    let edit = cluster.0.apply(&change).unwrap().edit_since(&cluster.0, Owner::Operator);
    cluster.edit(&edit);
    assert_eq!(cluster.0.revision(), change.to);
    assert!(cluster.say(command).contains("MqttCluster"));
}

#[test]
fn a_response_stays_within_its_limit_and_explains_how_to_request_less() {
    let mut cluster = Cluster::new();
    cluster.say(&format!(r#"createRole "rolename":"r","textname":"{}""#, "x".repeat(60_000)));
    let (answer, _) = cluster.send(message(&[r#"getRole "rolename":"r""#; 1_000]));
    assert!(answer.len() < 5 << 20);
    assert_eq!(answer.matches("count and offset").count(), 1_000 - 69);
}

#[test]
fn reads_between_changes_keep_a_bounded_number_of_versions_and_all_changes_count() {
    let mut cluster = Cluster::new();
    cluster.say(&format!(r#"createRole "rolename":"r","textname":"{}""#, "x".repeat(60_000)));
    let change = |number: u32| format!(r#"modifyRole "rolename":"r","textdescription":"{number}""#);
    let changes: Vec<_> = (0..150).map(change).collect();
    let lines: Vec<_> = changes.iter().flat_map(|line| [line.as_str(), "getDetails"]).collect();
    let (answer, _) = cluster.send(message(&lines));
    assert_eq!(answer.matches("between reads").count(), 150 - 140);
    assert_eq!(cluster.0.role("r").unwrap().text_description, "149");
}

#[test]
fn a_document_is_imported_once_and_replaces_nothing() {
    let document = import(INIT).unwrap().records;
    let before = Policy::from_records([Record::Role(Role::new("admin"))]).unwrap();
    let (edit, left_out) = plan_initial_import(&before, &document);
    assert_eq!(left_out, [RecordKey::role("admin")]);
    let mut cluster = Cluster(before.edited(&edit).unwrap());
    // An import in steps counts as done only with its last step.
    let steps = cluster.0.records().edits_since(before.records(), Owner::Dynsec, 1);
    assert_eq!(
        (steps.len(), &steps[1].upserts[..]),
        (2, &[State::from_policy(&cluster.0).to_record()][..])
    );
    cluster.edit(&Edit::new(Owner::Dynsec).remove(RecordKey::client("admin")));
    assert!(plan_initial_import(&cluster.0, &document).0.is_empty());
}

fn lines_without_passwords() -> impl Strategy<Value = Vec<&'static str>> {
    let lines = conversation().into_iter().map(|(line, _)| line);
    let mut lines: Vec<_> = lines.filter(|line| !line.contains("password")).collect();
    lines.push(r#"createClient "username":"ann""#);
    prop::collection::vec(prop::sample::select(lines), 300)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(16), ..ProptestConfig::default() })]

    #[test]
    fn commands_in_any_order_leave_records_that_a_file_holds_whole(lines in lines_without_passwords()) {
        let (mut batched, mut single) = (Cluster::new(), Cluster::new());
        batched.send(message(&lines));
        lines.iter().for_each(|line| drop(single.say(line)));
        let read = import(&export(&batched.0, DocumentForm::V2_0)).unwrap();
        prop_assert_eq!(read.skipped, []);
        let read = Policy::from_records(read.records).unwrap();
        prop_assert_eq!(export(&read, DocumentForm::V2_1), export(&single.0, DocumentForm::V2_1));
    }
}

#[test]
fn a_batch_of_acl_commands_has_the_same_result_as_running_them_individually() {
    let acl = |verb: &str, role: &str, topic: &str, allow: bool| {
        format!(
            r#"{verb}RoleACL "rolename":"{role}","acltype":"publishClientSend","topic":"{topic}","allow":{allow},"priority":1"#
        )
    };
    let mut lines = vec![r#"createRole "rolename":"r""#.to_owned()];
    for number in (0..40).chain([7]) {
        lines.extend(["r", "admin"].map(|role| acl("add", role, &format!("t/{number}"), true)));
    }
    lines.extend([acl("add", "admin", "$CONTROL/+/v1", false), acl("remove", "r", "t/3", true)]);
    lines.extend([r#"getRole "rolename":"r""#.to_owned(), acl("remove", "r", "t/3", true)]);
    lines.extend(["t/4", "t/5"].map(|topic| acl("remove", "r", topic, true)));
    let answers = |cluster: &mut Cluster, lines: &[String]| {
        let (answer, _) = cluster.send(message(&Vec::from_iter(lines.iter().map(String::as_str))));
        serde_json::from_str::<Value>(&answer).unwrap()["responses"].as_array().unwrap().clone()
    };
    let (mut together, mut alone) = (Cluster::new(), Cluster::new());
    let each: Vec<_> = lines.chunks(1).flat_map(|line| answers(&mut alone, line)).collect();
    assert_eq!(answers(&mut together, &lines), each);
    assert_eq!(each.iter().filter(|answer| answer.get("error").is_some()).count(), 4);
    assert_eq!(export(&together.0, DocumentForm::V2_1), export(&alone.0, DocumentForm::V2_1));
    assert_eq!(
        State::from_policy(&together.0).change_index,
        State::from_policy(&alone.0).change_index
    );
}
