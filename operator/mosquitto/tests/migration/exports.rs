//! Tests exports of clusters that have no exact Mosquitto equivalent.

use operator_api::{MqttCluster, MqttUser};
use operator_mosquitto::Difference::{Gap, Wider};
use operator_mosquitto::{ExportOptions, Manifests, export};
use serde_json::{Value, from_value, json};

use crate::{assert_says, imported, policy};

#[test]
fn known_passwords_are_hashed_and_lost_restrictions_are_named() {
    let user = |name, mut spec: Value| {
        spec["clusterRef"] = json!({"name": "m"});
        MqttUser::new(name, from_value(spec).unwrap())
    };
    let spec = json!({"version": "0.3.0", "allowedNamespaces": [{"name": "paint"}], "serviceAccounts": {}});
    let manifests = Manifests {
        cluster: MqttCluster::new("m", from_value(spec).unwrap()),
        users: vec![
            user("bound", json!({"clientIDs": ["pump-*"], "suspended": true})),
            user("limited", json!({"quotas": {"connections": 1}})),
            user("certified", json!({"authentication": {"x509": {}}})),
        ],
        acls: Vec::new(),
        integrations: Vec::new(),
        secrets: [("bound-mqtt".into(), [("password".into(), b"hunter2".to_vec())].into())].into(),
    };
    let out = export(&manifests, &ExportOptions::default()).unwrap();
    assert_says(&out.report, Wider, &["`bound`", "`limited`", "every valid certificate"]);
    assert_says(
        &out.report,
        Gap,
        &[
            "`limited`",
            "8884 in place of 8883",
            "Secret m-ca",
            "--backup",
            "`paint`",
            "ServiceAccount",
        ],
    );
    assert!(!out.report.bullets(Gap, 9).contains("bound"));
    let document = std::str::from_utf8(&out.files["dynamic-security.json"]).unwrap();
    let back = policy(&imported(&[("json", document)]).manifests);
    let bound = back.client("bound").unwrap();
    assert!(bound.disabled && bound.password.as_ref().unwrap().verify(b"hunter2"));
}

#[test]
fn a_listener_for_http_does_not_become_one_for_mqtt() {
    let spec = json!({"version": "0.2.0", "listeners": [
        {"name": "web", "port": 8444, "protocol": "https"}, {"name": "tls", "port": 8883}]});
    let manifests = Manifests {
        cluster: MqttCluster::new("m", from_value(spec).unwrap()),
        users: Vec::new(),
        acls: Vec::new(),
        integrations: Vec::new(),
        secrets: Default::default(),
    };
    let out = export(&manifests, &ExportOptions::default()).unwrap();
    assert_says(&out.report, Gap, &["does not accept messages over HTTP", "`web`"]);
    let conf = std::str::from_utf8(&out.files["mosquitto.conf"]).unwrap();
    assert!(conf.contains("listener 8883") && !conf.contains("8444"), "{conf}");
}
