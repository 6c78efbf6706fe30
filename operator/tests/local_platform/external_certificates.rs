//! A device's own key and a second server chain, both made by `openssl`, with a real broker and Mosquitto's client.

use std::process::Command;

use serde_json::json;

use super::support::LocalFixture;

const FILES: &str = "key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    openssl req -new $key -keyout device.key -out tls.csr -subj /CN=unknown
    openssl req -x509 $key -keyout tls.key -out tls.crt -subj /CN=old -addext subjectAltName=DNS:old.example";
const USERS: &str =
    "{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttUser, metadata: {name: valve}, \
    spec: {clusterRef: {name: fleet}, authentication: {x509: {csrSecretRef: {name: files}}}}}
---
{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttUser, metadata: {name: gate}, \
    spec: {clusterRef: {name: fleet}, authentication: {x509: {issuerRef: {name: company}}}}}";
const SPEC: &str = "replicas: 1\n  tls: {authority: {issuerRef: {name: company}}, serverCertificates: \
    [{secretRef: {name: files}}, {issuerRef: {name: acme}, serverNames: [new.example]}]}\n  \
    authentication: [{name: company, certificates: \
    {caSecretRef: {name: files, key: tls.crt}, issuerRef: {name: company}}}]";

#[test]
fn a_device_connects_with_its_own_key_and_a_name_gets_its_own_chain() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    if !test_kit::has(&["openssl", "mosquitto_pub"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let shell = |script: &str| {
        let output = Command::new("sh").args(["-ec", script]).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    };
    shell(FILES);
    let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
    let secret = |key: &str| {
        let data =
            json!({"tls.csr": read("tls.csr"), "tls.crt": read("tls.crt"), "tls.key": read(key)});
        let metadata = json!({"name": "files", "labels": {"mqtt.dunlin.io/watch": "true"}});
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data})
            .to_string()
    };
    env.write("files.yaml", &secret("tls.key"));
    env.write("devices.yaml", USERS);
    env.edit("cluster.yaml", "replicas: 3", SPEC);
    env.up_until_ready();
    env.until_printed(
        "spec.tls.authority.issuerRef, spec.tls.serverCertificates[].issuerRef, \
         spec.authentication[].certificates.issuerRef: ignored",
    );
    env.until_printed("spec.authentication.x509.issuerRef: ignored");
    assert!(!env.state("secrets/valve-mqtt/tls.key").exists());

    let (uri, own) = (env.read("secrets/valve-mqtt/uri"), env.state("secrets/valve-mqtt"));
    let (port, own) = (uri.rsplit(':').next().unwrap(), own.display());
    let both_work = format!(
        "mosquitto_pub -h 127.0.0.1 -p {port} --cafile {own}/ca.crt --cert {own}/tls.crt --key device.key -t a -n
        openssl s_client -connect 127.0.0.1:{port} -servername old.example -CAfile tls.crt \
            -verify_return_error </dev/null"
    );
    shell(&both_work);

    // `status --wait` returns only when a changed certificate is served.
    env.edit("cluster.yaml", "tls: {", "tls: {subjectAltNames: [added.example], ");
    env.is_ready_within("60s");
    shell(&format!(
        "openssl s_client -connect 127.0.0.1:{port} -CAfile {own}/ca.crt \
            -verify_hostname added.example -verify_return_error </dev/null"
    ));

    env.write("files.yaml", &secret("device.key"));
    env.until_printed("Secret files: tls.key does not belong to tls.crt");
    shell(&both_work);
    // Edits are reported in order.
    env.write("other.yaml", &secret("tls.key").replace("\"files\"", "\"other\""));
    env.until_printed("Secret other created (other.yaml): enforced");
    assert!(!env.printed().contains("Secret files changed"), "{}", env.printed());

    // A user with an invalid request still receives the CA bundle.
    std::fs::remove_file(env.state("secrets/valve-mqtt/ca.crt")).unwrap();
    env.write("files.yaml", &secret("tls.key").replace("CERTIFICATE REQUEST", "BROKEN"));
    env.until_printed("x509.csrSecretRef: tls.csr of the Secret files");
    shell(&both_work);
}
