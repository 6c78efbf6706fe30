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
fn whatever_can_replace_the_access_settings_stops_the_import() {
    let (plain, none) = (compose(json!({})), json!({}));
    let partial = json!({"services": {"broker": {"volumes": ["./strict:/opt/emqx/etc/acl.conf"]}}});
    for (main, other) in [
        (compose(json!({"command": ["sh", "-c", DENY]})), ("notes", String::new())),
        (compose(json!({"entrypoint": "/start.sh"})), ("start.sh", DENY.to_owned())),
        (plain, ("compose.override.yaml", partial.to_string())),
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
    let service = |profile| json!({"image": "emqx:5.8", "profiles": [profile]});
    let both = json!({"services": {"a": service("dev"), "b": service("prod")}}).to_string();
    assert!(error(&[("compose.yaml", both)]).contains("different profiles"));

    let map = |value| json!({"kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"A": value}});
    let uses = resource(&json!({"envFrom": [{"configMapRef": {"name": "c"}}]}), &json!({}));
    let yaml = format!("{uses}\n---\n{}\n---\n{}", map("1"), map("2"));
    assert!(error(&[("emqx.yaml", yaml)]).contains(r#"are named "c""#));
}

#[test]
fn a_compose_secret_replaces_the_file_at_its_target() {
    let main = compose(json!({"secrets": [{"source": "acl", "target": "/opt/emqx/etc/acl.conf"}]}));
    let files =
        [("compose.yaml", &*main), ("acl.conf", "{allow, all}."), ("strict", "{deny, all}.")];
    let name = ExternalUser { source: "web".into(), ..ExternalUser::default() }.stored_name("ann");
    assert!(!policy(&imported(&files)).authorizer(Some(&name), "c").allows(Publish, "t"));
}
