//! Files of the input that the import does not parse, but that a deployment may use.

use operator_migration::Difference::{Different, Unsupported};
use serde_json::json;

use crate::*;

#[test]
fn a_restricting_variable_in_an_unread_file_keeps_the_cluster_closed() {
    let compose = ("compose.yaml", "services: {a: {image: emqx}}");
    for node in [compose, ("emqx.conf", "")] {
        let other = (
            "override.yaml",
            "# EMQX_AUTHORIZATION\nenv: [{name: EMQX_AUTHENTICATION__1__BACKEND}]",
        );
        let there = imported(&[node, other]);
        assert!(
            spec(&there)["authentication"][0].is_null()
                && !public_text(&there).contains("override.yaml:1")
        );
        assert_says(&there, Unsupported, &["override.yaml:2 EMQX_AUTHENTICATION__1__BACKEND"]);
    }
}

#[test]
fn a_restriction_in_an_unread_secret_keeps_the_cluster_closed() {
    for text in ["authorization {\n no_match = deny\n}", "EMQX_AUTHORIZATION__NO_MATCH=deny"] {
        let secret = format!("data: {{a: {}}}", data_encoding::BASE64.encode(text.as_bytes()));
        for secret in [secret, format!("stringData: {{a: {text:?}}}")] {
            let there = imported(&[("emqx.conf", ""), ("secret.yaml", &secret)]);
            assert!(spec(&there)["authentication"][0].is_null(), "{secret}");
            assert_says(&there, Unsupported, &["secret.yaml"]);
        }
    }
}

#[test]
fn an_unread_variable_counts_in_any_spelling() {
    for text in [
        "docker run -e EMQX_authorization__no_match=deny",
        "emqxConfig:\n  emqx.authorization.no_match: deny",
        "emqxConfig:\n  AUTHORIZATION__NO_MATCH: deny",
    ] {
        let there = imported(&[("emqx.conf", ""), ("deploy", text)]);
        assert!(spec(&there)["authentication"][0].is_null(), "{text}");
    }
}

#[test]
fn a_secret_stops_the_import_only_if_it_has_another_value() {
    let conf = "authorization.no_match = allow";
    let encode = |text: &str| data_encoding::BASE64.encode(text.as_bytes());
    let with = |entry: String| try_import(&[("emqx.conf", conf), ("secret.yaml", &entry)], false);
    assert!(with(format!("a.env: {}", encode("EMQX_AUTHORIZATION__NO_MATCH=deny"))).is_err());
    for entry in [
        format!("EMQX_AUTHORIZATION__NO_MATCH: {}", encode("allow")),
        format!("a: {}", encode(conf)),
    ] {
        assert_eq!(spec(&with(entry).unwrap())["authentication"][0]["acceptAll"], true);
    }
}

#[test]
fn an_unread_deployment_that_may_install_other_acl_rules_stops_the_import() {
    let used = "%% All\n{allow, all}.";
    let mount = ("prod/values.yaml", "mountPath: /opt/emqx/etc/acl.conf");
    let with = |other: &str, more: &[_]| {
        let files = [("etc/emqx.conf", ""), ("etc/acl.conf", used), ("prod/rules.yaml", other)];
        try_import(&[&files, more].concat(), false).err().map(|it| it.to_string())
    };
    let stricter = "{deny, all, all, [\"a\"]}.\n  {allow, all}.";
    let encoded = data_encoding::BASE64.encode(stricter.as_bytes());
    for other in [
        format!("a: |\n  {stricter}"),
        format!("a: {encoded}"),
        format!("a: {:?}", stricter.replace('\n', "\r\n")),
    ] {
        assert!(with(&other, &[mount]).is_some_and(|it| it.contains(mount.0)), "{other}");
        assert_eq!(with(&other, &[]), None);
    }
    for copy in ["a: |\n  {allow, all}.\nb: 1", &format!("a: {used:?}")] {
        assert_eq!(with(copy, &[mount]), None);
    }
}

#[test]
fn an_unread_workload_stops_the_import_only_if_its_variable_has_another_value() {
    for name in ["EMQX_AUTHORIZATION__CACHE__ENABLE", "EMQX_LISTENERS__TCP__DEFAULT__ENABLE_AUTHN"]
    {
        let compose = json!({"services": {"a": {"image": "emqx", "environment": {name: "false"}}}});
        let stops = |entry: &str| {
            let files = [("compose.yaml", &*compose.to_string()), ("pod.yaml", entry)];
            try_import(&files, false).is_err_and(|it| it.to_string().contains("pod.yaml"))
        };
        for value in ["true", "false"] {
            let entry = json!({"name": name, "value": value});
            for text in [
                format!("- name: {name}\n  value: '{value}'"),
                format!("- {{name: {name}, value: {value}}}"),
                entry.to_string(),
                format!("{entry:#}"),
            ] {
                assert_eq!(stops(&text), value == "true", "{text}");
            }
        }
        for unknown in [
            format!("- name: {name}\n  valueFrom: {{secretKeyRef: {{key: a}}}}"),
            format!("{name}: ${{OTHER}}"),
            format!("set {{ name = \"{name}\"\n value = \"true\" }}"),
        ] {
            assert!(stops(&unknown), "{unknown}");
        }
    }
}

#[test]
fn another_env_file_stops_the_import_only_if_it_changes_an_access_setting() {
    let variables = ["EMQX_AUTHORIZATION__NO_MATCH=${A:-deny}", "EMQX_LOG__X=${B}"];
    for (key, value) in [("environment", json!(variables)), ("env_file", json!("node"))] {
        let compose = json!({"services": {"a": {"image": "emqx", key: value}}}).to_string();
        let node = if key == "env_file" { variables.join("\n") } else { String::new() };
        let files = [("compose.yaml", &*compose), ("node", &node), (".env", "A=allow\nB=1")];
        assert_says(&imported(&files), Different, &["Access settings have values from"]);
        for (name, text, stops) in [
            (".env.prod", "A=deny", true),
            ("env/production", "A=deny", true),
            (".env.prod", "B=2", true),
            (".env.prod", "A=allow\nB=2", false),
            ("web/.env", "B=2", false),
            (".env.template", "A=", false),
        ] {
            let result = try_import(&[&files[..], &[(name, text)]].concat(), false);
            assert_eq!(
                result.is_err_and(|it| it.to_string().contains(name)),
                stops,
                "{name} {text}"
            );
        }
    }
}

#[test]
fn the_data_in_a_table_is_not_searched_for_settings() {
    let table = ("data/mnesia/retained.DCD", "namespace_as_mountpoint /opt/emqx/");
    assert!(!imported(&[("emqx.conf", ""), table]).report.render(9).contains(table.0));
}

#[test]
fn another_deployment_is_reported_and_its_acl_file_stops_the_import() {
    let compose = "services: {a: {image: emqx, volumes: ['./acl.conf:/opt/emqx/etc/acl.conf']}}";
    let files =
        [("compose.yaml", compose), ("acl.conf", "{allow, all}."), ("prod/compose.yaml", compose)];
    assert_says(&imported(&files), Different, &["prod/compose.yaml"]);
    let error = error(&[&files[..], &[("prod/acl.conf", "{deny, all}.")]].concat());
    assert!(error.contains("prod/compose.yaml"), "{error}");
}
