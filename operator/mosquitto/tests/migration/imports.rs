//! Tests imports of configurations that have no exact cluster equivalent.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_backup::BackupReader;
use broker_core::cluster_state::{ClusterState, StateSnapshot};
use broker_core::message_store::FileRange;
use broker_policy::Action::Publish;
use operator_api::cluster::FoundedFrom;
use operator_mosquitto::Difference::{Gap, Wider};
use serde_json::json;

use crate::{
    WITH_FILES, WITH_PLUGIN, assert_admitted, assert_says, hash, imported, passwords, policy,
    try_import,
};

/// It holds a retained message, and the sessions `c3` and `c5` of the user `u`.
const DATABASE: &[u8] =
    include_bytes!("../../../../broker/shared/mosquitto/tests/databases/2.0.11.db");

#[test]
fn usernames_stay_and_get_distinct_objects() {
    let long = "x".repeat(100);
    let names =
        ["pump-1", "Pump-1", "pump_1", "pump 1", "größe", "温度", "湿度", "-", &long, &long[1..]];
    let all = passwords(&names) + &passwords(&["a+b"]);
    let there =
        imported(&[("conf", WITH_FILES), ("passwords", &all), ("acl", "user Pump-1\ntopic a\n")]);
    assert_admitted(&there.manifests);
    let objects: BTreeSet<_> =
        there.manifests.users.iter().map(|user| user.metadata.name.as_deref().unwrap()).collect();
    assert!(objects.len() == names.len() && objects.contains("pump-1"), "{objects:?}");
    let policy = policy(&there.manifests);
    for name in names {
        assert_eq!(policy.client(name).unwrap().password, Some(hash()));
        assert_eq!(policy.authorizer(Some(name), "c").allows(Publish, "a"), name == "Pump-1");
    }
    assert_says(&there.report, Gap, &["a+b"]);
}

#[test]
fn ten_thousand_users_and_a_long_role_fit_the_limits_of_their_objects() {
    let hash = hash();
    let client = |number| {
        let roles = if number == 0 { json!([]) } else { json!([{"rolename": "long"}]) };
        json!({"username": format!("d{number}"), "encoded_password": hash, "roles": roles})
    };
    // The first 40 allow. Each later one covers those before it, and says the opposite of its neighbour.
    let acl = |at: usize| {
        let topic = if at < 40 { format!("first/{at}") } else { "t/".repeat(110 - at) + "#" };
        json!({"acltype": "publishClientSend", "topic": topic, "allow": at < 40 || at.is_multiple_of(2), "priority": 200 - at})
    };
    let (clients, acls): (Vec<_>, Vec<_>) =
        ((0..10_000).map(client).collect(), (0..110).map(acl).collect());
    let json =
        json!({"clients": clients, "roles": [{"rolename": "long", "acls": acls}]}).to_string();
    let manifests = imported(&[("conf", WITH_PLUGIN), ("json", &json)]).manifests;
    assert_admitted(&manifests);
    for data in manifests.secrets.values() {
        assert!(
            data.iter().map(|(key, value)| key.len() + 2 * value.len()).sum::<usize>() < 256 << 10
        );
    }
    let policy = policy(&manifests);
    assert!(!policy.authorizer(Some("d0"), "c").allows(Publish, "first/1"));
    let last = policy.authorizer(Some("d9999"), "c");
    for levels in 1..=70 {
        assert_eq!(last.allows(Publish, &("t/".repeat(levels) + "x")), levels % 2 == 0, "{levels}");
    }
}

#[test]
fn patterns_within_a_topic_level_are_expanded_or_reported() {
    let acl = format!(
        "pattern write dev-%u/state\npattern read dev-%c/#\nuser a\ntopic l/#\ntopic deny l/m/{}\n",
        "n".repeat(600)
    );
    let there =
        imported(&[("conf", WITH_FILES), ("passwords", &passwords(&["a", "b"])), ("acl", &acl)]);
    assert_admitted(&there.manifests);
    let permissions = policy(&there.manifests).authorizer(Some("a"), "c");
    assert!(
        permissions.allows(Publish, "dev-a/state") && !permissions.allows(Publish, "dev-b/state")
    );
    assert_says(&there.report, Gap, &["dev-%c/#", "is now l/m/#"]);
}

#[test]
fn listeners_that_would_open_the_cluster_are_left_out() {
    let conf = "per_listener_settings true\n\
        listener 1884 127.0.0.1\nallow_anonymous true\n\
        listener 1885\nallow_anonymous true\n\
        listener 1883\npassword_file passwords\n\
        listener 80\nprotocol websockets\npassword_file passwords\nallow_anonymous true\nmax_qos 1\n\
        listener 1886\npassword_file passwords\nmount_point tenant/\n\
        listener 1887\npassword_file passwords\npsk_hint hint\n";
    let there = imported(&[("conf", conf), ("passwords", &passwords(&["a"]))]);
    let spec = &there.manifests.cluster.spec;
    let names: Vec<&str> = spec.listeners.iter().map(|own| own.name.as_str()).collect();
    assert_eq!((names, spec.policy.anonymous.as_str()), (vec!["mqtt-1883", "ws-10080"], "Deny"));
    assert_says(
        &there.report,
        Gap,
        &["1884", "1885", "1886", "1887", "80 is now 10080", "Anonymous"],
    );
    assert_says(&there.report, Wider, &["conf:12: max_qos 1"]);
}

#[test]
fn one_port_on_several_addresses_becomes_one_listener() {
    for (conf, expected) in [
        ("listener 1883 0.0.0.0\nlistener 1883 ::\n", "mqtt-1883"),
        ("listener 1883\nsocket_domain ipv4\nlistener 1883\nsocket_domain ipv6\n", "mqtt-1883"),
        ("listener 1883 192.0.2.1\nlistener 1883 192.0.2.2\n", "mqtt-1883"),
        ("listener 1883 0.0.0.0\nlistener 1883 ::\nprotocol websockets\n", "mqtt-1883 ws-11883"),
    ] {
        let listeners = imported(&[("conf", conf)]).manifests.cluster.spec.listeners;
        let names: Vec<&str> = listeners.iter().map(|own| own.name.as_str()).collect();
        assert_eq!(names.join(" "), expected, "{conf}");
    }
}

#[test]
fn the_report_names_the_default_listener_if_no_other_is_left() {
    let there = imported(&[("conf", "listener 1883\nmount_point tenant/\n")]);
    assert_eq!(there.manifests.cluster.spec.listeners[0].port, 8883);
    assert_says(&there.report, Gap, &["TLS on port 8883"]);
}

#[test]
fn limits_are_carried_over_and_unknown_lines_are_gaps() {
    let conf = "max_queued_messages 77\npersistent_client_expiration 2d\nmax_packet_size 99999999\nnovelty hunter2\n\
        connection cloud\naddress example.org\nremote_password hunter2\ntopic # out\n";
    let there = imported(&[("conf", conf)]);
    let spec = &there.manifests.cluster.spec;
    assert_eq!((spec.sessions.queued_messages_max, &*spec.sessions.expiry_max), (77, "172800s"));
    assert_eq!(spec.founded_from, FoundedFrom::New);
    assert!(policy(&there.manifests).authorizer(None, "c").allows(Publish, "a"));
    assert_says(&there.report, Gap, &["conf:4: novelty", "7 MiB"]);
    assert_says(&there.report, Wider, &["127.0.0.1"]);
    assert!(!there.report.render(99).contains("hunter2"));
}

#[test]
fn unknown_permissions_become_no_permissions() {
    let users = passwords(&["a"]);
    let plugged = |plugin| {
        format!("listener 1883\nallow_anonymous true\npassword_file passwords\nplugin {plugin}\n")
    };
    for first in [plugged("ldap.so"), plugged("go-auth.so\nauth_opt_backends http"), users.clone()]
    {
        let there = imported(&[("first", &first), ("passwords", &users)]);
        let policy = policy(&there.manifests);
        assert!(policy.admits(None, "c").is_err() && policy.admits(Some("a"), "c").is_ok());
        assert!(!policy.authorizer(Some("a"), "c").allows(Publish, "a"));
        assert_says(&there.report, Gap, &["no client may publish"]);
    }
}

#[test]
fn each_kind_of_file_can_be_imported_alone() {
    for file in [b"user u\rtopic a\r", &br#"{"clients": [{"username": "u"}]}"#[..], DATABASE] {
        assert_eq!(try_import(&[("file", file)]).unwrap().manifests.users[0].username(), "u");
    }
}

#[test]
fn wrong_and_missing_files_end_the_import() {
    for (conf, expected) in [
        ("listener 1883\nacl_file gone\n", "conf:2: gone: missing"),
        ("listener 1883\nacl_file\tacl\n", "not a tab"),
        ("listener 1883\nacl_file acl\n", "acl:1"),
        ("include_dir more\n", "more: missing"),
        ("", "has no directives"),
        ("Dear diary\n", "not a Mosquitto file"),
    ] {
        let error =
            try_import(&[("conf", conf.as_bytes()), ("acl", b"topic dney a\n")]).err().unwrap();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn the_backup_has_the_policy_of_the_manifests_and_the_sessions_of_its_users() {
    // Version 5 stores no username, so a session is assigned to the user of the same name.
    let old =
        [&DATABASE[..22], b"\x05\0\0\0\x06\0\0\0\x11\0\0\0\0\0\0\0\0\xff\xff\xff\xff\0\0\0\x01u"]
            .concat();
    for (database, user, sessions) in [(DATABASE, "u", 2), (DATABASE, "other", 0), (&old, "u", 1)] {
        let conf = b"listener 1883\npassword_file passwords\npersistence true\n";
        let there = try_import(&[
            ("conf", conf),
            ("passwords", passwords(&[user]).as_bytes()),
            ("mosquitto.db", database),
        ])
        .unwrap();
        assert_eq!(there.manifests.cluster.spec.founded_from, FoundedFrom::Backup);
        let mut reader = BackupReader::default();
        reader.push(&there.backup.unwrap()).unwrap();
        let content = reader.finish().unwrap().1;
        let snapshot = StateSnapshot::read(&FileRange::new(
            Arc::new(content.clone()),
            0,
            content.len() as u64,
        ))
        .unwrap();
        assert_eq!(snapshot.to_plain().unwrap().sessions.len(), sessions);
        assert_eq!(there.report.bullets(Gap, 9).contains("c3: no such user"), sessions == 0);
        let mut state = ClusterState::default();
        state.install(snapshot);
        assert_eq!(state.policy().revision(), policy(&there.manifests).revision());
    }
}

#[test]
fn a_restricting_directive_is_carried_over_or_reported_as_wider() {
    let lines = "accept_protocol_versions 5,acl_file acl,allow_zero_length_clientid false,\
        bind_interface lo,ciphers AES256,ciphers_tls1.3 AES256,clientid_prefixes a,\
        global_max_clients 7,global_max_connections 7,max_connections 7,max_inflight_bytes 7000,\
        max_inflight_messages 7,max_keepalive 70,max_packet_size 7000,max_qos 0,\
        max_queued_bytes 7000,max_queued_messages 7,max_topic_alias 0,message_size_limit 7,\
        persistent_client_expiration 1h,retain_available false,tls_version tlsv1.3,\
        use_username_as_clientid true,websockets_origin https://a.example";
    let outcome = |line: &str| {
        let conf = format!("{WITH_PLUGIN}{line}\n");
        let there = imported(&[("conf", &conf), ("json", "{}"), ("acl", "pattern deny a\n")]);
        (json!(there.manifests.cluster.spec), there.report.bullets(Wider, usize::MAX))
    };
    let plain = outcome("");
    let ignored: Vec<_> = lines.split(',').filter(|line| outcome(line) == plain).collect();
    assert_eq!(ignored, [""; 0]);
}
