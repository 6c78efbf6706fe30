//! The parts of a deployment that can replace its settings.

use broker_policy::Action::Publish;
use broker_policy::external_user::ExternalUser;
use operator_migration::Difference::{Different, Unsupported};

use crate::*;

const DENY: &str = "export EMQX_AUTHORIZATION__NO_MATCH=deny";

fn compose(mut service: Value) -> String {
    service["image"] = json!("emqx:5.8");
    service["environment"] = json!({"EMQX_AUTHORIZATION__NO_MATCH": "allow"});
    json!({"services": {"broker": service}, "secrets": {"acl": {"file": "strict"}}}).to_string()
}

fn resource(core: &Value, replicant: &Value) -> String {
    let spec = json!({"coreTemplate": {"spec": core}, "replicantTemplate": {"spec": replicant}});
    json!({"kind": "EMQX", "spec": spec}).to_string()
}

#[test]
fn any_input_that_can_replace_the_access_settings_stops_the_import() {
    let (plain, none) = (compose(json!({})), json!({}));
    let built = compose(json!({"build": "."}));
    let overlay = json!({"services": {"broker": {"image": "own", "env_file": "prod"}}});
    let partial = json!({"services": {"broker": {"volumes": ["./strict:/opt/emqx/etc/acl.conf"]}}});
    for (main, other) in [
        (compose(json!({"command": ["sh", "-c", DENY]})), ("notes", String::new())),
        (compose(json!({"entrypoint": "/start.sh"})), ("start.sh", DENY.to_owned())),
        (plain.clone(), ("compose.override.yaml", partial.to_string())),
        (plain, ("prod.yaml", overlay.to_string())),
        (built.clone(), ("Dockerfile", "RUN sed -i 1d etc/acl.conf".to_owned())),
        (resource(&json!({"env": [{"name": "A"}]}), &none), ("notes", String::new())),
        (built.clone(), ("Dockerfile", "COPY prod/ ./etc/".to_owned())),
        (built, ("Dockerfile", "FROM a\nCOPY a /opt/emqx/etc/a\nFROM b".to_owned())),
        (resource(&json!({"args": [DENY]}), &none), ("notes", String::new())),
        (resource(&none, &json!({"env": [{"name": "A"}]})), ("notes", String::new())),
    ] {
        let files = [("compose.yaml", main.clone()), other];
        assert!(error(&files).contains("can replace the access settings"), "{main}");
        assert!(try_import(&files, true).is_ok(), "{main}");
    }
}

#[test]
fn another_command_and_a_loopback_port_are_reported() {
    let service = json!({"command": "emqx foreground", "ports": ["127.0.0.1:1883:1883"]});
    let there = imported(&[("compose.yaml", &compose(service))]);
    assert_says(&there, Unsupported, &["commands are not run"]);
    assert_says(&there, Different, &["only on loopback"]);
}

#[test]
fn an_ambiguous_service_or_object_is_an_error() {
    for (key, end) in [("profiles", ""), ("env_file", ".env"), ("volumes", ":/opt/emqx/etc")] {
        let service = |name| json!({"image": "emqx:5.8", key: [format!("{name}{end}")]});
        let both = json!({"services": {"a": service("dev"), "b": service("prod")}}).to_string();
        assert!(error(&[("compose.yaml", both)]).contains("remove all but one"), "{key}");
    }

    let map = |value| json!({"kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"A": value}});
    let uses = resource(&json!({"envFrom": [{"configMapRef": {"name": "c"}}]}), &json!({}));
    let yaml = format!("{uses}\n---\n{}\n---\n{}", map("1"), map("2"));
    assert!(error(&[("emqx.yaml", yaml)]).contains(r#"are named "c""#));
}

fn may_publish(files: &[(&str, &str)]) -> bool {
    let name = ExternalUser { source: "web".into(), ..ExternalUser::default() }.stored_name("ann");
    policy(&imported(files)).authorizer(Some(&name), "c").allows(Publish, "t")
}

#[test]
fn a_secret_or_a_copy_replaces_the_file_at_its_target() {
    for (service, dockerfile) in [
        (json!({"secrets": [{"source": "acl", "target": "/opt/emqx/etc/acl.conf"}]}), ""),
        (json!({"build": "."}), "COPY --chown=emqx strict /opt/emqx/etc/acl.conf"),
        (
            json!({"build": ".", "volumes": ["./prod:/opt/emqx/etc"]}),
            "COPY acl.conf /opt/emqx/etc/",
        ),
        (json!({"build": {"context": "."}}), "COPY prod/acl.conf /opt/emqx/etc/"),
    ] {
        let may = |rules| {
            may_publish(&[
                ("compose.yaml", &compose(service.clone())),
                ("Dockerfile", dockerfile),
                ("emqx.conf", ""),
                ("prod/emqx.conf", ""),
                ("acl.conf", "{allow, all}."),
                ("strict", rules),
                ("prod/acl.conf", rules),
            ])
        };
        assert_eq!(["{deny, all}.", "{allow, all}."].map(may), [false, true], "{service}");
    }
}

#[test]
fn an_env_file_sees_the_projects_variables_and_a_nested_default_is_not_taken_as_text() {
    let main =
        json!({"services": {"broker": {"image": "emqx:5.8", "env_file": "own"}}}).to_string();
    let files = |own, project| {
        [("compose.yaml", &*main), ("acl.conf", ""), ("own", own), (".env", project)]
    };
    let own = "EMQX_AUTHORIZATION__NO_MATCH=${MODE:-allow}";
    assert_eq!(["", "MODE=deny"].map(|project| may_publish(&files(own, project))), [true, false]);
    for (line, project) in [(": deny", ""), ("", "EMQX_AUTHORIZATION__NO_MATCH=deny")] {
        let own = format!("{own}\nEMQX_AUTHORIZATION__NO_MATCH{line}");
        let files = [("compose.yaml", &*main), ("acl.conf", ""), ("own", &own), (".env", project)];
        assert!(!may_publish(&files), "{own}");
    }
    let nested = files("EMQX_AUTHORIZATION__NO_MATCH=${MODE:-${OTHER}}", "MODE=");
    assert!(error(&nested).contains("variable"));
}

#[test]
fn an_acl_file_that_matches_only_by_name_must_be_the_only_candidate() {
    let files = |name| [("emqx.conf", ""), (name, "{allow, all}."), ("prod.conf", "{deny, all}.")];
    assert!(error(&files("acl.conf")).contains("prod.conf could be meant"));
    assert!(may_publish(&files("etc/acl.conf")));
    let service = json!({"image": "own", "volumes": ["./prod.conf:/opt/emqx/etc/acl.conf"]});
    let compose = json!({"services": {"mqtt": service}}).to_string();
    assert!(!may_publish(&[&files("acl.conf")[..], &[("compose.yaml", &compose)]].concat()));
}

#[test]
fn a_dockerfiles_entry_script_can_replace_the_access_settings() {
    let main = compose(json!({"build": "."}));
    let files = [("compose.yaml", &*main), ("Dockerfile", "CMD /start.sh"), ("start.sh", DENY)];
    assert!(error(&files).contains("Dockerfile:1"));
}

#[test]
fn a_restriction_is_found_however_the_broker_is_started() {
    let service = |mut it: Value| {
        it["image"] = json!("emqx:5.8");
        json!({"services": {"broker": it}}).to_string()
    };
    let strict = "authorization.no_match = deny";
    let once = service(json!({"restart": "no", "volumes": ["./prod:/opt/emqx/etc/emqx.conf"]}));
    let built = service(json!({"build": "."}));
    let copy = "copy prod/cluster.hocon /opt/emqx/data/configs";
    let open = [("etc/emqx.conf", ""), ("etc/acl.conf", "")];
    assert!(may_publish(&[&open[..], &[("README.md", DENY), (".env.example", DENY)]].concat()));
    for more in [
        &[("run.sh", DENY)][..],
        &[("emqx.distributed.sh", DENY)],
        &[("run-example.sh", DENY)],
        &[("emqx.conf.j2", strict)],
        &[("init.sh", "emqx ctl conf load /srv/auth")],
        &[("emqx.service", DENY)],
        &[(".env.production", DENY)],
        &[("emqx.service.d/override.conf", DENY)],
        &[("etc/default/emqx", DENY)],
        &[("task-definition.json", DENY)],
        &[("init.sh", "curl -d @users.json $EMQX/api/v5/authentication")],
        &[("compose.yaml", &once), ("prod", strict)],
        &[("compose.yaml", &built)],
        &[("compose.yaml", &built), ("Dockerfile", copy), ("prod/cluster.hocon", strict)],
    ] {
        assert!(!may_publish(&[&open, more].concat()), "{more:?}");
    }
}

#[test]
fn an_external_mount_or_a_second_dashboard_file_is_never_resolved_by_guessing() {
    let outside = compose(json!({"volumes": ["/srv/acl.conf:/opt/emqx/etc/acl.conf"]}));
    let service = json!({"image": "emqx:5.8"});
    let two = json!({"services": {"a": service, "b": service}}).to_string();
    for files in [
        [
            ("compose.yaml", &*outside),
            ("etc/acl.conf", "{allow, all}."),
            ("acl.conf", "{deny, all}."),
        ],
        [("compose.yaml", &two), ("cluster.hocon", "a = 1"), ("b/cluster.hocon", "a = 2")],
    ] {
        assert!(error(&files).contains("could be meant as well"), "{files:?}");
    }
}

#[test]
fn a_file_that_another_mount_hides_is_not_read() {
    let may = |volumes: &[&str]| {
        let main = compose(json!({"volumes": volumes}));
        may_publish(&[
            ("compose.yaml", &main),
            ("etc/emqx.conf", ""),
            ("etc/acl.conf", "{allow, all}."),
        ])
    };
    assert!(may(&["./etc:/opt/emqx/etc"]));
    assert!(!may(&["./etc:/opt/emqx/etc", "/srv/strict:/opt/emqx/etc/acl.conf"]));
}

#[test]
fn the_report_lists_the_fields_of_a_deployment_that_are_not_imported() {
    let service = "services:\n  a:\n    image: emqx:5.8\n    network_mode: host\n";
    let resource = "kind: EMQX\nspec:\n  image: emqx:5.8\n  clusterDomain: a\n  coreTemplate:\n    spec:\n      tolerations: []\n";
    for (yaml, items) in [
        (service, &["a.yaml:4 network_mode"][..]),
        (resource, &["a.yaml:4 clusterDomain", "a.yaml:7 tolerations"]),
    ] {
        let there = imported(&[("a.yaml", yaml)]);
        assert_says(&there, Different, items);
        assert!(!public_text(&there).contains(" image`"));
    }
}

#[test]
fn an_include_follows_the_mounts() {
    let may = |volumes: &[&str]| {
        let service = json!({"image": "emqx:5.8", "volumes": volumes});
        may_publish(&[
            ("compose.yaml", &json!({"services": {"a": service}}).to_string()),
            ("etc/emqx.conf", "include \"own.conf\""),
            ("etc/acl.conf", ""),
            ("etc/own.conf", "authorization.no_match = allow"),
            ("strict", "authorization.no_match = deny"),
        ])
    };
    assert!(may(&["./etc:/opt/emqx/etc"]));
    assert!(!may(&["./etc:/opt/emqx/etc", "./strict:/opt/emqx/etc/own.conf"]));
}

#[test]
fn the_default_rules_are_assumed_only_without_any_acl_file() {
    for dir in ["etc", "etc/emqx", "backup/etc/emqx", "conf"] {
        let [conf, acl] = ["emqx.conf", "acl.conf"].map(|name| format!("{dir}/{name}"));
        let may = |rules| may_publish(&[(&conf, ""), (&acl, rules)]);
        assert_eq!(["{deny, all}.", "{allow, all}."].map(may), [false, true], "{dir}");
    }
    assert!(may_publish(&[("emqx.conf", "")]));
    assert!(!may_publish(&[("emqx.conf", ""), ("acl.conf.prod", "{deny, all}.")]));
}

#[test]
fn an_unread_protocol_variable_and_the_listeners_that_are_then_assumed_are_reported() {
    let values = "config: {EMQX_MQTT__USE_USERNAME_AS_CLIENTID: true}";
    let there = imported(&[("cluster.hocon", ""), ("values.yaml", values)]);
    assert_says(&there, Unsupported, &["values.yaml:1"]);
    assert_says(&there, Different, &["(default) listeners.tcp.default"]);
}

#[test]
fn a_variable_in_another_file_must_agree_with_the_setting_that_was_read() {
    for (name, start) in
        [(".env", "EMQX_AUTHORIZATION__NO_MATCH="), ("emqx.conf", "authorization.no_match = ")]
    {
        let files =
            |value| [(name, format!("{start}{value}")), (".env.production", DENY.to_owned())];
        assert!(error(&files("allow")).contains(".env.production:1"), "{name}");
        assert!(try_import(&files("deny"), false).is_ok(), "{name}");
    }
}

#[test]
fn only_an_assignment_in_an_unread_file_contradicts_a_variable() {
    let service = json!({"image": "emqx:5.8", "env_file": ["common", "own"]});
    let main = json!({"services": {"a": service}}).to_string();
    let with = |name, text| {
        let own = "EMQX_AUTHORIZATION__NO_MATCH=allow";
        try_import(&[("compose.yaml", &*main), ("common", DENY), ("own", own), (name, text)], false)
    };
    assert!(with("check.sh", "printenv EMQX_AUTHORIZATION__NO_MATCH").is_ok());
    assert!(with("erlang.log.1", DENY).is_ok());
    assert!(with("values.yaml", "EMQX_AUTHORIZATION__NO_MATCH: deny").is_err());
    assert!(with("prod", "EMQX_AUTHORIZATION__NO_MATCH=deny # never allow").is_err());
}

#[test]
fn a_byte_order_mark_and_crlf_change_nothing_in_any_format() {
    let variables = "EMQX_AUTHENTICATION__1__BACKEND=built_in_database\nEMQX_AUTHENTICATION__1__BOOTSTRAP_FILE=users.json\n";
    let service = "services:\n  emqx:\n    image: emqx:5.8\n    build: .\n    env_file: prod.env\n";
    let dockerfile =
        "FROM emqx\nCOPY emqx.conf /opt/emqx/etc\nCOPY strict /opt/emqx/etc/acl.conf\n";
    let users = "[\n{\"user_id\": \"ann\", \"password_hash\": \"5e884898da28047151d0e56f8dc6292773603d0d6aabbdd62a11ef721d1542d8\", \"salt\": \"\"}\n]\n";
    let acl = "{deny, all, publish, [\"a\"]}. % first\n{allow, all}.\n";
    let resource = "kind: EMQX\nspec:\n  config:\n    data: |\n      mqtt.max_inflight = 7\n      mqtt.max_mqueue_len = 200\n";
    let project = [
        ("compose.yaml", service),
        ("prod.env", variables),
        ("Dockerfile", dockerfile),
        ("emqx.conf", "mqtt.max_inflight = 7\n"),
        ("strict", acl),
        ("users.json", users),
    ];
    for (files, user_count) in [(&project[..], 1), (&[("emqx.yaml", resource)], 0)] {
        let windows = |text: &str| format!("\u{FEFF}{}", text.replace('\n', "\r\n"));
        let saved = Vec::from_iter(files.iter().map(|(name, text)| (*name, windows(text))));
        let (plain, saved) = (imported(files), try_import(&saved, false).unwrap());
        assert_eq!(spec(&plain)["sessions"]["inflightMax"], 7);
        assert_eq!(plain.manifests.users.len(), user_count);
        assert_eq!(public_text(&saved), public_text(&plain));
        assert_eq!(saved.manifests.secrets, plain.manifests.secrets);
    }
}
