//! The archive of `emqx ctl data export`.

use std::sync::Arc;

use broker_backup::BackupReader;
use broker_core::cluster_state::{ClusterState, StateSnapshot};
use broker_core::message_store::FileRange;
use broker_policy::Action::Publish;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::archive::{archive, table};
use crate::users::SHA256;
use crate::*;

const NAME: &str = "emqx-export-1.tar.gz";

fn import_rows(tables: &[(&str, &str)]) -> Result<Imported, Error> {
    let tables = Vec::from_iter(tables.iter().map(|(name, rows)| (*name, table(rows))));
    try_import(&[(NAME, archive(&tables))], false)
}

#[test]
fn users_and_their_rules_are_imported_in_the_order_that_emqx_checks_them() {
    let user = |name| {
        format!(r#"{{emqx_authn_mnesia, {{'mqtt:global', "{name}"}}, "{SHA256}", "4f1c", false}}."#)
    };
    let rules = r##"{emqx_acl, 0, [{deny, publish, "a/b"}, {allow, all, "a/#"}]}.
        {emqx_acl, {1, "ann"}, [{allow, publish, "a/b"}]}.
        {emqx_acl, {2, "banned"}, [{deny, publish, "a/c"}]}."##;
    let there =
        import_rows(&[("emqx_authn_mnesia", &(user("ann") + &user("bob"))), ("emqx_acl", rules)])
            .unwrap();
    assert!(has_password(&there, "ann", "pw") && there.backup.is_none());
    let may = |name| {
        ["a/a", "a/b", "a/c", "b"]
            .map(|topic| policy(&there).authorizer(Some(name), "banned").allows(Publish, topic))
    };
    assert_eq!([may("ann"), may("bob")], [[true, true, false, false], [true, false, false, false]]);
}

#[test]
fn retained_messages_and_bans_are_in_the_backup_unless_they_have_expired() {
    let message = |topic: &str, payload: &str, expiry: i64| {
        let headers = r#"[map, properties, [map, 'Content-Type', "a/b"]]"#;
        format!(
            r#"{{emqx_retainer_message, [], {{message, "id", 1, "c", [map], {headers}, "{topic}", "{payload}", 1, []}}, {expiry}}}."#
        )
    };
    let large = "x".repeat(70_000);
    let messages = [
        message("kept", "1", 0),
        message("large", &large, (NOW + 60) * 1_000),
        message("expired", "2", (NOW - 60) * 1_000),
        message("$SYS/brokers", "3", 0),
        message("withheld", "4", 0).replace(r#""c""#, r#""thief""#),
    ];
    let bans = format!(
        r#"{{emqx_banned, {{clientid, "thief"}}, "admin", "stolen", 1, infinity}}.
        {{emqx_banned, {{peerhost, {{192, 0, 2, 1}}}}, "admin", "", 1, {}}}.
        {{emqx_banned, {{peerhost_net, {{{{10, 0, 0, 0}}, {{10, 0, 0, 255}}, 24}}}}, "admin", "", 1, infinity}}.
        {{emqx_banned, {{username, "forgiven"}}, "admin", "", 1, {}}}."#,
        NOW + 60,
        NOW - 60
    );
    let there =
        import_rows(&[("emqx_retainer_message", &messages.concat()), ("emqx_banned", &bans)])
            .unwrap();
    assert_eq!(spec(&there)["foundedFrom"], "Backup");
    let mut reader = BackupReader::default();
    reader.push(there.backup.as_ref().unwrap()).unwrap();
    let content = reader.finish().unwrap().1;
    let snapshot =
        StateSnapshot::read(&FileRange::new(Arc::new(content.clone()), 0, content.len() as u64))
            .unwrap();
    let retained = snapshot.to_plain().unwrap().retained;
    let messages = Vec::from_iter(retained.values().map(|it| it.as_publish().unwrap()));
    let found = messages.iter().map(|it| (it.topic, it.payload.len(), it.properties.content_type));
    assert_eq!(
        Vec::from_iter(found),
        [("kept", 1, Some("a/b")), ("large", large.len(), Some("a/b"))]
    );
    let mut state = ClusterState::default();
    state.install(snapshot);
    let declared = state.policy().declared().records().count();
    assert_eq!(
        state.policy().records().records().count(),
        declared + 3,
        "the operator must not own a ban"
    );
    let records = format!("{:?}", Vec::from_iter(state.policy().records().records()));
    assert_eq!(
        ["thief", "192.0.2.1", "10.0.0.0/24", "forgiven"].map(|it| records.contains(it)),
        [true, true, true, false]
    );
}

#[test]
fn data_missing_from_a_partial_export_is_reported_and_not_treated_as_empty() {
    let files = [
        (NAME, archive(&[])),
        ("emqx.conf", "authorization.no_match = allow".into()),
        ("cluster.hocon", "mqtt.max_inflight = 7".into()),
    ];
    let there = try_import(&files, false).unwrap();
    assert_fields(
        &spec(&there),
        &json!({"/sessions/inflightMax": 7, "/policy/defaultAccess/publish": "Deny"}),
    );
    assert_says(
        &there,
        Difference::Unsupported,
        &["emqx_banned", "emqx_retainer_message", "lacks users"],
    );
}

#[test]
fn a_ban_by_pattern_stops_the_import() {
    let ban =
        r#"{emqx_banned_rules, {clientid_re, {"compiled", "^a"}}, "admin", "", 1, infinity}."#;
    let error = import_rows(&[("emqx_banned_rules", ban)]).err().unwrap().to_string();
    assert!(error.contains("emqx_banned_rules:1") && error.contains("--accept-wider"), "{error}");
}

#[test]
fn a_ban_by_username_stops_the_import_if_tokens_replace_the_name() {
    let ban = table(r#"{emqx_banned, {username, "thief"}, "admin", "", 1, infinity}."#);
    let files = [
        (NAME, archive(&[("emqx_banned", ban)])),
        ("emqx.conf", "authentication = [{mechanism = jwt, secret = s}]".into()),
    ];
    let error = error(&files);
    assert!(error.contains("emqx_banned:1") && error.contains("by username"), "{error}");
}

#[test]
fn a_ban_by_address_stops_the_import_if_a_proxy_supplies_the_address() {
    let ban = table(r#"{emqx_banned, {peerhost, {192, 0, 2, 1}}, "admin", "", 1, infinity}."#);
    let conf = "listeners.ws.default.websocket.proxy_address_header = x-real-ip";
    let files = [(NAME, archive(&[("emqx_banned", ban)])), ("emqx.conf", conf.into())];
    assert!(error(&files).contains("proxy.forwardedHeader"));
    assert_says(
        &try_import(&files[..1], false).unwrap(),
        Difference::Different,
        &["proxy.forwardedHeader"],
    );
}

#[test]
fn a_second_export_is_an_error_wherever_it_lies() {
    let newer = "data/backup/emqx-export-2.tar.gz";
    assert!(error(&[(NAME, archive(&[])), (newer, archive(&[]))]).contains(newer));
}

#[test]
fn an_api_key_can_only_publish_over_http() {
    let conf = "api_key.bootstrap_file = keys\nauthorization.no_match = deny";
    let there = imported(&[
        ("emqx.conf", conf),
        ("keys", "backend:pw\nwatcher:pw:viewer\n"),
        ("acl.conf", ""),
    ]);
    assert!(has_password(&there, "backend", "pw") && !has_password(&there, "watcher", "pw"));
    assert_says(&there, Difference::Unsupported, &["keys:2"]);
    assert_says(&there, Difference::Different, &["with the same username cannot connect"]);
    let policy = policy(&there);
    assert!(policy.authorizer(Some("backend"), "c").allows(Publish, "a"));
    assert!(policy.admits(Some("backend"), "device").is_err());
    assert!(there.manifests.cluster.spec.listeners.iter().any(|it| it.port == 18_083));
}

#[test]
fn the_last_line_of_an_api_key_replaces_the_others() {
    let keys = "rotated:old\ndemoted:old:publisher\nrotated:new\ndemoted:old:viewer\n";
    let there = imported(&[("emqx.conf", "api_key.bootstrap_file = keys"), ("keys", keys)]);
    assert!(has_password(&there, "rotated", "new") && !has_password(&there, "demoted", "old"));
}

#[test]
fn no_api_key_after_a_malformed_line_is_imported() {
    for malformed in ["# rotated", "ci:", ":", "ci:pw:admin", "ci:pw:viewer:monitoring"] {
        let keys = format!("first:pw\napp:old\n\n{malformed}\napp:new\nlater:pw");
        let there = imported(&[("emqx.conf", "api_key.bootstrap_file = keys"), ("keys", &keys)]);
        assert!(
            has_password(&there, "first", "pw") && there.manifests.users.len() == 1,
            "{malformed}"
        );
        assert_says(&there, Difference::Unsupported, &["keys:2", "keys:4", "keys:5", "keys:6"]);
        assert_says(&there, Difference::Different, &["Compare them with the dashboard"]);
    }
}

#[test]
fn a_damaged_or_oversized_archive_is_refused() {
    let rows = table(r#"{emqx_banned, {clientid, "thief"}, "admin", "", 1, infinity}."#);
    let whole = archive(&[("emqx_banned", rows.clone())]);
    let mut header = tar::Header::new_gnu();
    header.set_size(2 << 30);
    header.set_cksum();
    let mut bomb = GzEncoder::new(Vec::new(), Compression::fast());
    std::io::Write::write_all(&mut bomb, header.as_bytes()).unwrap();
    let endless = [&rows[..8], &[0, 0, 0, 6], b"bWLA", &[131, 108, 255, 255, 255, 255]].concat();
    let deep =
        [&rows[..8], &60_001_u32.to_be_bytes(), b"bWLA", &[131], &[104, 1].repeat(30_000)].concat();
    let wide = table(&format!("[{}[]].", "[],".repeat(1 << 20)));
    for (bytes, expected) in [
        (archive(&[("emqx_banned", wide)]), "too large"),
        (whole[..whole.len() - 4].to_vec(), "it is damaged"),
        (b"PK".to_vec(), "not a .tar.gz file"),
        (bomb.finish().unwrap(), "1 GiB"),
        (archive(&vec![("a", Vec::new()); 10_000]), "more than 10000 files"),
        (
            archive(&[("emqx_banned", rows[..rows.len() - 1].to_vec())]),
            "emqx_banned: it is damaged or too large at byte",
        ),
        (archive(&[("emqx_banned", endless)]), "damaged or too large at byte 8"),
        (archive(&[("emqx_banned", deep)]), "damaged or too large at byte 8"),
    ] {
        let error = error(&[(NAME, bytes)]);
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn retained_messages_can_be_left_for_a_bridge_to_copy() {
    let row = r#"{emqx_retainer_message, [], {message, "id", 1, "c", [map], [map], "t", "1", 1, []}, 0}."#;
    let files = [(NAME, archive(&[("emqx_retainer_message", table(row))]))];
    for without_retained in [false, true] {
        let there =
            import_with(&files, Options { without_retained, ..Options::default() }).unwrap();
        assert_eq!(there.backup.is_none(), without_retained);
        assert_eq!(there.report.render(9).contains("with --without-retained"), !without_retained);
        assert_eq!(
            there.report.render(9).contains("1 retained messages are left"),
            without_retained
        );
    }
}

#[test]
fn links_and_parent_directories_in_an_archive_replace_no_file() {
    let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (path, kind, content) in [
        ("export/META.hocon", tar::EntryType::Regular, ""),
        ("export/cluster.hocon", tar::EntryType::Symlink, ""),
        ("../emqx.conf", tar::EntryType::Regular, "mqtt.max_inflight = 8"),
        ("/emqx.conf", tar::EntryType::Regular, "mqtt.max_inflight = 8"),
    ] {
        let mut header = tar::Header::new_gnu();
        // The builder's own methods reject such paths.
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_link_name("../../other.conf").unwrap();
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content.as_bytes()).unwrap();
    }
    let files = [
        (NAME, builder.into_inner().unwrap().finish().unwrap()),
        ("emqx.conf", b"mqtt.max_inflight = 7".to_vec()),
        ("other.conf", b"mqtt.max_mqueue_len = 123".to_vec()),
    ];
    let sessions = spec(&try_import(&files, false).unwrap())["sessions"].take();
    assert_eq!([&sessions["inflightMax"], &sessions["queuedMessagesMax"]], [7, 1_000]);
}

fn api_key(name: &str, enabled: bool, extra: &str, expiry: &str) -> String {
    let secret = "s".repeat(36);
    format!(r#"{{emqx_app, "n", "{name}", "{secret}", {enabled}, [map, {extra}], {expiry}, 1}}."#)
}

#[test]
fn only_the_api_keys_that_may_publish_are_imported_and_the_others_are_listed() {
    for (enabled, extra, expiry, is_kept) in [
        (true, r#"role, "publisher""#, "infinity", true),
        (true, r#"role, "administrator", scopes, ["publish"]"#, "infinity", true),
        (true, r#"role, "administrator", scopes, ["monitoring"]"#, "infinity", false),
        (true, r#"role, "administrator", namespace, "tenant""#, "infinity", false),
        (true, r#"role, "viewer""#, "infinity", false),
        (true, r#"role, "publisher""#, "1", false),
        (false, r#"role, "publisher""#, "infinity", false),
    ] {
        let there = import_rows(&[("emqx_app", &api_key("k", enabled, extra, expiry))]).unwrap();
        let is_listed = there.report.bullets(Difference::Unsupported, 9).contains("emqx_app:1");
        assert_eq!((there.manifests.users.len() == 1, is_listed), (is_kept, !is_kept), "{extra}");
    }
}

#[test]
fn a_bootstrap_file_brings_back_no_credential_that_the_export_lacks() {
    let user =
        format!(r#"{{emqx_authn_mnesia, {{'coap:global', "a"}}, "{SHA256}", "4f1c", false}}."#);
    let key = api_key("revoked", false, r#"role, "publisher""#, "infinity");
    let files = [
        (NAME, archive(&[("emqx_authn_mnesia", table(&user)), ("emqx_app", table(&key))])),
        (
            "emqx.conf",
            format!("authentication = [{BUILT_IN}], api_key.bootstrap_file = keys").into(),
        ),
        ("users.csv", "user_id,password\ndeleted,pw".into()),
        ("keys", "revoked:pw".into()),
    ];
    let there = try_import(&files, false).unwrap();
    assert!(there.manifests.users.is_empty());
    assert_says(&there, Difference::Different, &["`users.csv`", "`keys`"]);
    assert_says(&there, Difference::Unsupported, &["emqx_authn_mnesia:1"]);
    assert!(!there.report.render(9).contains("--users"));
}

#[test]
fn a_superuser_cannot_skip_its_certificate_on_an_open_listener() {
    for requires in [false, true] {
        let conf = format!(
            "authentication = {BUILT_IN}, authorization.no_match = deny
            listeners {{tcp.default.enable_authn = false, ws.default.enable = false, wss.default.enable = false}}
            listeners.ssl.default.ssl_options {{verify = verify_peer, fail_if_no_peer_cert = {requires}}}"
        );
        let users = "user_id,password,is_superuser\nroot,pw,true";
        let there = imported(&[("emqx.conf", &conf), ("users.csv", users), ("acl.conf", "")]);
        assert_eq!(policy(&there).authorizer(Some("root"), "c").allows(Publish, "a"), !requires);
        assert_says(&there, Difference::Different, &["needs its password on open listeners"]);
    }
}

#[test]
fn the_publish_api_lets_no_user_skip_a_required_certificate() {
    for (tcp, accepts_wider, has_api) in
        [(true, false, true), (false, false, false), (false, true, true)]
    {
        let conf = format!(
            "authentication = {BUILT_IN}, api_key.bootstrap_file = keys
            listeners {{tcp.default.enable = {tcp}, ws.default.enable = false, wss.default.enable = false}}
            listeners.ssl.default.ssl_options {{verify = verify_peer, fail_if_no_peer_cert = true}}"
        );
        let files =
            [("emqx.conf", &*conf), ("users.csv", "user_id,password\na,pw"), ("keys", "b:pw")];
        let there = try_import(&files, accepts_wider).unwrap();
        assert_eq!(
            there.manifests.cluster.spec.listeners.iter().any(|it| it.port == 18_083),
            has_api
        );
        assert_eq!(there.report.render(9).contains("MQTT users of the publish API"), !tcp);
    }
}

#[test]
fn a_table_that_is_not_read_is_listed() {
    let there = import_rows(&[("emqx_authn_mnesia_ns", ""), ("emqx_acl", "")]).unwrap();
    let list = there.report.bullets(Difference::Unsupported, 9);
    assert!(list.contains("`emqx_authn_mnesia_ns`") && !list.contains("`emqx_acl`"), "{list}");
}
