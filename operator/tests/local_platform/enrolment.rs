//! The commands of docs/guides/enrolment.md against real brokers, before and after a restore.

use std::path::Path;
use std::process::Command;

use super::support::LocalFixture;

const ACL: &str = "{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttAcl, metadata: {name: devices}, \
    spec: {clusterRef: {name: fleet}, subjects: [{group: devices}], \
    rules: [{effect: Allow, actions: [Publish], topics: ['devices/%u']}]}}";
const TOKENS: &str = "{apiVersion: v1, kind: Secret, metadata: {name: tokens, \
    labels: {mqtt.dunlin.io/watch: 'true'}}, stringData: {tokens: '0123456789abcdef name=d-* #'}}";
const SPEC: &str = "replicas: 1\n  enrolment: {tokensSecretRef: {name: tokens}, groups: [devices]}";

fn env(spec: &str) -> Option<LocalFixture> {
    let mut env = LocalFixture::with_brokers()?;
    env.write("tokens.yaml", TOKENS);
    env.write("devices.yaml", ACL);
    env.edit("cluster.yaml", "replicas: 3", spec);
    env.up();
    Some(env)
}

/// Runs the shell blocks of the page that contain `part`, until they succeed.
fn device_runs(env: &LocalFixture, dir: &Path, part: &str) {
    let page = include_str!("../../../docs/guides/enrolment.md");
    let blocks = page.split("```sh\n").skip(1).filter_map(|block| block.split_once("```"));
    let script: String = blocks.map(|block| block.0).filter(|block| block.contains(part)).collect();
    assert!(!script.is_empty(), "{part}");
    let cluster = env.object("mqc", "fleet");
    let address = |name: &str| {
        let mut endpoints = cluster["status"]["endpoints"].as_array().unwrap().iter();
        endpoints.find(|one| one["listener"] == name).unwrap()["address"].as_str().unwrap()
    };
    let (host, port) = address("tls").rsplit_once(':').unwrap();
    std::fs::write(dir.join("ca.crt"), env.read("secrets/fleet-ca-bundle/ca.crt")).unwrap();
    env.until(part, || {
        let output = Command::new("sh")
            .args(["-ec", &script])
            .current_dir(dir)
            .env("EST", format!("https://{}/.well-known/est", address("enrolment")))
            .envs([
                ("TOKEN", "0123456789abcdef"),
                ("HOST", host),
                ("PORT", port),
                ("no_proxy", "*"),
            ])
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        eprint!("{errors}");
        output.status.success() && !errors.contains("Not authorized")
    });
}

#[test]
fn a_device_enrols_and_its_certificate_outlives_a_restore() {
    if !test_kit::has(&["openssl", "curl", "mosquitto_pub"]) {
        return;
    }
    let Some(first) = env(SPEC) else { return };
    let device = tempfile::tempdir().unwrap();
    first.is_ready_within("120s");
    first.until_printed("enrolment (https)");
    device_runs(&first, device.path(), "/simpleenroll");
    device_runs(&first, device.path(), "mosquitto_pub");
    let archive = device.path().join("fleet.backup").display().to_string();
    let output = first.ctl(&format!("backup -f {archive}")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    drop(first);

    let second = env(&format!("{SPEC}\n  foundedFrom: Backup")).unwrap();
    second.until("the backup is awaited", || {
        second.object("mqc", "fleet").to_string().contains("BackupAwaited")
    });
    let output = second.ctl(&format!("restore -f {archive}")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    second.is_ready_within("120s");
    device_runs(&second, device.path(), "mosquitto_pub");
    device_runs(&second, device.path(), "/simplereenroll");
    device_runs(&second, device.path(), "mosquitto_pub");
}

#[test]
fn a_device_outlives_a_rotation_of_the_enrolment_ca_and_renews_with_the_new_one() {
    if !test_kit::has(&["openssl", "curl", "mosquitto_pub"]) {
        return;
    }
    let Some(env) = env(&format!("{SPEC}\n  tls: {{authority: {{rotation: {{enrolment: 0}}}}}}"))
    else {
        return;
    };
    let device = tempfile::tempdir().unwrap();
    env.is_ready_within("120s");
    device_runs(&env, device.path(), "/simpleenroll");
    let status = || env.object("mqc", "fleet")["status"]["authority"].take();
    let until_phase = |phase: &str| {
        env.until(phase, || {
            let status = status();
            status["phase"] == phase && status["waitingFor"].is_null()
        });
    };
    let (old, pids) = (status()["certificates"][5]["id"].take(), env.broker_pids());
    env.edit("cluster.yaml", "enrolment: 0", "enrolment: 1");
    until_phase("Retiring");
    device_runs(&env, device.path(), "mosquitto_pub");
    device_runs(&env, device.path(), "/simplereenroll");

    env.edit("cluster.yaml", "enrolment: 1", &format!("enrolment: 1, retire: [{old}]"));
    until_phase("Stable");
    assert!(
        old.as_str().unwrap().starts_with("enrolment-")
            && !status().to_string().contains(&old.to_string())
    );
    device_runs(&env, device.path(), "mosquitto_pub");
    assert_eq!(env.broker_pids(), pids);
}
