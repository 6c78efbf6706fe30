//! `import` of policies of AWS IoT Core.

use std::process::Command;

use super::support::{LocalFixture, OPERATOR};

const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Action": "iot:Publish", "Resource":
        "arn:aws:iot:eu-west-1:123456789012:topic/007/${iot:Connection.Thing.ThingName}/*"}]}"#;

/// Returns whether the command succeeded, and its output.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    (output.status.success(), test_kit::printed(&output))
}

#[test]
fn a_dir_of_policies_is_imported_only_with_consent_and_brokers_enforce_it() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("policies")).unwrap();
    std::fs::write(dir.path().join("policies/Pumps.json"), POLICY).unwrap();
    let import = |line: &str| {
        run(Command::new(OPERATOR).arg("import").args(line.split(' ')).current_dir(&dir))
    };
    for (line, part) in [
        ("policies", "--name"),
        ("policies --name fleet", "add --accept-wider"),
        ("policies --name fleet --ca-key key", "for Mosquitto's files"),
        ("missing.json --name fleet --aws-iot", "read missing.json"),
    ] {
        let (is_done, said) = import(line);
        assert!(!is_done && said.contains(part), "{line}: {said}");
        assert!(!dir.path().join("imported").exists());
    }
    let (is_done, said) = import("policies --name fleet --accept-wider");
    assert!(is_done && said.contains("aws-pumps") && said.contains("also retain"), "{said}");

    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let acls = std::fs::read_to_string(dir.path().join("imported/acls.yaml")).unwrap();
    env.write("imported.yaml", &acls);
    env.write(
        "thing.yaml",
        "{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttUser, metadata: {name: thing}, spec: \
         {clusterRef: {name: fleet}, authentication: {x509: {}}, groups: [aws-pumps]}}",
    );
    env.up_until_ready();
    for (topic, expected) in [("007/thing/a/b", true), ("007/thing", false), ("007/x/a", false)] {
        let (is_yes, said) = run(&mut env.ctl(&format!("can thing publish {topic}")));
        assert_eq!(is_yes, expected, "{topic}: {said}");
    }
}
