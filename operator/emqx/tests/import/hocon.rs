//! EMQX's dialect of HOCON. No way to write a restriction may turn it into a permissive default.

use serde_json::json;

use crate::*;

const DENY: &str = "authorization.no_match = deny";
/// Settings whose defaults allow more.
const RESTRICTIONS: [&str; 6] = [
    "authorization.no_match",
    "listeners.ssl.default.ssl_options.verify",
    "listeners.tcp.default.enable",
    "mqtt.max_clientid_len",
    "zones.default.mqtt.use_username_as_clientid",
    "authentication.password_hash_algorithm.salt_position",
];

fn denies(files: &[(&str, &str)]) -> bool {
    let there = imported(&[&[("acl.conf", "")], files].concat());
    spec(&there)["policy"]["defaultAccess"]["publish"] != "Allow"
}

#[test]
fn a_member_is_found_after_any_value_and_separator() {
    assert!(!denies(&[("emqx.conf", "a = 1")]));
    let members = [
        DENY,
        "authorization.no_match:deny",
        "\"authorization\".no_match\t: deny",
        "authorization # why\n{ no_match\n= deny }",
        "include \"more.conf\"",
    ];
    for value in ["1", "\"a b\"", "a b", "${b}", "[1]", "{}", "null"] {
        for separator in [" ", "\t", ",", "\r", " # note\r", " // note\n"] {
            for member in members {
                let conf = format!("a: {value}{separator}{member}");
                assert!(denies(&[("emqx.conf", &conf), ("more.conf", DENY)]), "{conf:?}");
            }
        }
    }
    assert!(denies(&[("emqx.conf", &format!("a = \"b\"{DENY}"))]));
    assert!(denies(&[("emqx.conf", "a = ny\nauthorization.no_match = \"d\" e ${a}")]));
}

#[test]
fn an_unknown_section_is_an_error_even_if_one_of_its_members_is_set() {
    let sections =
        RESTRICTIONS.iter().flat_map(|it| it.match_indices('.').map(|(end, _)| &it[..end]));
    for section in sections {
        let variable = format!("EMQX_{}", section.to_uppercase().replace('.', "__"));
        let variable = variable.replace("AUTHENTICATION__", "AUTHENTICATION__1__");
        let own = format!("authentication = {BUILT_IN}");
        for has_member in [false, true] {
            let member = if has_member { format!("{variable}__1=1") } else { String::new() };
            let mut inputs = vec![(own.clone(), format!("{variable}=${{A}}\n{member}"))];
            for value in ["${other}", "${?A}", "\"{{ a }}\"", "\"a = 1\"", "\"${A}\""] {
                inputs.push((format!("{own}\nother.a = 1\n{section} = {value}"), member.clone()));
            }
            for (conf, env) in inputs {
                let result = try_import(&[("emqx.conf", &conf), ("a.env", &env)], false);
                let error = result.err().map(|it| it.to_string()).unwrap_or_default();
                assert!(error.replace(".1.", ".").contains(section), "{conf}\n{env}\n{error}");
            }
        }
    }
}

#[test]
fn a_substitution_does_not_see_the_variables_that_emqx_applies_later() {
    let conf = "other = deny\nauthorization.no_match = ${?other}";
    assert!(denies(&[("emqx.conf", conf), ("a.env", "EMQX_OTHER=allow")]));
    let conf = format!("{DENY}\nauthorization.no_match = ${{?A}}");
    let error = error(&[("emqx.conf", &*conf), ("a.env", "EMQX_NAME=a\nA=allow")]);
    assert!(error.contains("emqx.conf:2: authorization.no_match depends on"), "{error}");
}

#[test]
fn a_deleted_default_listener_is_omitted() {
    let there = imported(&[("emqx.conf", "listeners.tcp.default = marked_for_deletion")]);
    let ports = there.manifests.cluster.spec.listeners.iter().map(|it| it.port);
    assert_eq!(Vec::from_iter(ports), [8883, 8083, 8084]);
}

#[test]
fn a_setting_that_accepts_an_object_or_a_keyword_can_be_the_keyword() {
    let dashboard = ("data/configs/cluster.hocon", "listeners.ws.default.bind = 8085");
    for conf in [
        "listeners.ws.default = marked_for_deletion",
        "listeners.quic.default = marked_for_deletion",
        r#"connectors.kafka_producer.k {bootstrap_hosts = "k:9092", authentication = none}
           actions.kafka_producer.k {connector = k, parameters.topic = t}
           rule_engine.rules.r {sql = "SELECT * FROM \"a\"", actions = ["kafka_producer:k"]}"#,
    ] {
        imported(&[("etc/emqx.conf", conf), dashboard]);
    }
}

#[test]
fn a_variable_replaces_a_whole_object() {
    let conf = "authorization {no_match = deny, sources = [{type = file, enable = false}]}";
    let acl = ("acl.conf", r#"{allow, all, all, ["plant"]}."#);
    for (env, has_acl) in [
        ("EMQX_AUTHORIZATION__SOURCES__1__TYPE=file", false),
        ("EMQX_AUTHORIZATION__SOURCES__1={type = file}", true),
        ("EMQX_AUTHORIZATION={no_match = deny}", true),
        ("EMQX_AUTHORIZATION='# why\n{no_match = deny}'", true),
        ("EMQX_AUTHORIZATION__SOURCES__1__ENABLE=null", true),
        // EMQX ignores a variable that names no setting.
        (
            "EMQX_AUTHORIZATION__SOURCES__1={type = file}\nEMQX_AUTHORIZATION__SOURCES__1__ENABLED=false",
            true,
        ),
    ] {
        let there = imported(&[("emqx.conf", conf), acl, ("a.env", env)]);
        assert_eq!(json!(there.manifests.acls).to_string().contains("plant"), has_acl, "{env}");
    }
}

#[test]
fn a_variable_that_emqx_ignores_replaces_no_access_setting() {
    for variable in [
        "AUTHORIZATION__SOURCES__ENABLE",
        "AUTHENTICATION__ENABLE",
        "EXHOOK__SERVERS__ENABLE",
        "AUTHENTICATION__1__VERIFY_CLAIMS__AUD",
    ] {
        let error = error(&[
            ("emqx.conf", "exhook.servers = [{}]"),
            ("a.env", &format!("EMQX_{variable}=false")),
        ]);
        assert!(error.contains("a.env:1: EMQX ignores this variable"), "{error}");
    }
    let conf = format!(
        "authentication = [{BUILT_IN}]
         listeners.ssl.default.ssl_options {{verify = verify_peer, fail_if_no_peer_cert = true}}"
    );
    let with = |env| spec(&imported(&[("emqx.conf", &*conf), ("a.env", env)]));
    assert_eq!(with("EMQX_AUTHENTICATION__1__ENABLED=false"), with("EMQX_NAME=a"));
}

#[test]
fn a_variable_that_is_a_word_ends_at_a_comment() {
    for (value, expected) in [("key#2", "key"), ("key//2", "key"), ("k://y#2", "k://y#2")] {
        let env = format!("EMQX_AUTHENTICATION__1__SECRET={value}");
        let with = |secret, env: &str| {
            let conf = format!("authentication = [{{mechanism = jwt, secret = {secret:?}}}]");
            imported(&[("emqx.conf", &*conf), ("a.env", env)])
        };
        let (there, direct) = (with("other", &env), with(expected, "EMQX_NAME=a"));
        assert_eq!(json!(there.manifests.secrets), json!(direct.manifests.secrets), "{value}");
        assert_eq!(there.report.render(9).contains("ends these values"), value != expected);
    }
}

#[test]
fn neither_an_empty_object_nor_a_null_in_braces_removes_an_earlier_files_settings() {
    let base = (
        "base.hocon",
        "authorization.sources = [{type = file}]\nzones.default.mqtt.max_inflight = 1",
    );
    let conf = "authorization.sources {}\nzones.default {mqtt = null, mqtt.max_mqueue_len = 100}";
    let there =
        imported(&[base, ("emqx.conf", conf), ("acl.conf", r#"{allow, all, all, ["plant"]}."#)]);
    assert!(json!(there.manifests.acls).to_string().contains("plant"));
    assert_eq!(spec(&there)["sessions"]["inflightMax"], 1);
}

#[test]
fn null_restores_the_default() {
    let with =
        |conf: &str| spec(&imported(&[("emqx.conf", conf)]))["sessions"]["inflightMax"].clone();
    assert_eq!(with("mqtt.max_inflight = 1\nmqtt.max_inflight = null"), 32);
    assert_eq!(with("mqtt.max_inflight = 1\nmqtt = null"), 32);
    assert_eq!(with("mqtt = null\nmqtt.max_inflight = 1"), 1);
    let reset = ("emqx.conf", "mqtt = null\nmqtt.max_mqueue_len = 100");
    let there = imported(&[("base.hocon", "mqtt.max_inflight = 1"), reset]);
    assert_eq!(spec(&there)["sessions"]["inflightMax"], 32);
}
