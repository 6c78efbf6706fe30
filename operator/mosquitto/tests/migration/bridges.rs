//! Tests the import of `connection` sections.

use operator_mosquitto::Difference::{Gap, Note};
use operator_mosquitto::{ExportOptions, export};
use serde_json::json;

use crate::{assert_says, imported};

const CA: &str = "-----BEGIN CERTIFICATE-----";

#[test]
fn a_connection_becomes_a_bridge_with_its_credentials_in_a_secret() {
    let conf = "connection up\naddress a:8883 b:8883\nremote_clientid plant\nremote_username u\nremote_password hunter2\n\
        bridge_cafile ca\nbridge_certfile crt\nbridge_keyfile key\nnotifications false\nbridge_max_packet_size 5000\n\
        bridge_session_expiry_interval 60\ntopic #\ntopic \"\" in 2 here there\n";
    let there = imported(&[("conf", conf), ("ca", CA), ("crt", "C"), ("key", "K")]);
    assert!(!there.report.bullets(Gap, 9).contains("bridges"), "{}", there.report.render(9));
    let spec = &there.manifests.integrations[0].to_json()["spec"];
    let topics = json!([
        {"direction": "In", "filter": "", "qos": 2, "localPrefix": "here", "remotePrefix": "there"},
        {"direction": "Out", "filter": "#", "qos": 0},
    ]);
    assert_eq!((&spec["topics"], &spec["notifications"]), (&topics, &json!("None")));
    let remote =
        ["address", "fallbackAddresses", "protocol", "clientID"].map(|key| &spec["remote"][key]);
    assert_eq!(json!(remote), json!(["mqtts://a:8883", ["mqtts://b:8883"], "V311", "plant"]));
    let secret =
        &there.manifests.secrets[spec["remote"]["credentialsSecretRef"]["name"].as_str().unwrap()];
    let values =
        ["username", "password", "ca.crt", "tls.crt", "tls.key"].map(|key| &secret[key][..]);
    assert_eq!(values, ["u", "hunter2", CA, "C", "K"].map(str::as_bytes));
    assert!(!format!("{spec}{}", there.report.render(99)).contains("hunter2"));
    let back = export(&there.manifests, &ExportOptions::default()).unwrap();
    assert_says(&back.report, Gap, &["MqttBridge up"]);
}

#[test]
fn a_bridge_without_its_trusted_ca_is_omitted_and_the_others_stay() {
    let lines = [
        "bridge_cafile gone",
        "bridge_cafile empty",
        "bridge_capath folder",
        "bridge_psk 00",
        "bridge_capath /etc/ssl/certs/",
    ];
    let sections = lines
        .iter()
        .zip(0..)
        .map(|(line, n)| format!("connection Up_{n}\naddress localhost\ntopic #\n{line}\n"));
    let there = imported(&[("conf", &sections.collect::<String>()), ("empty", "")]);
    assert_says(
        &there.report,
        Gap,
        &[
            "Up_0: gone",
            "Up_1: empty",
            "Up_2: folder",
            "pre-shared",
            "new client ID",
            "pods can reach",
        ],
    );
    assert_says(&there.report, Note, &["public CAs", "Do not apply bridges.yaml"]);
    let [bridge] = &there.manifests.integrations[..] else { panic!("{}", there.report.render(9)) };
    assert!(bridge.name().starts_with("up-4-x") && there.manifests.secrets.is_empty());
}
