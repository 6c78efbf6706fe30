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
    let Some(mut desk) = LocalFixture::with_brokers() else { return };
    if !test_kit::has(&["openssl", "mosquitto_pub"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let shell = |script: &str| {
        let output =
            Command::new("sh").args(["-ec", script]).current_dir(&folder).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    };
    shell(FILES);
    let read = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
    let secret = |key: &str| {
        let data =
            json!({"tls.csr": read("tls.csr"), "tls.crt": read("tls.crt"), "tls.key": read(key)});
        let metadata = json!({"name": "files", "labels": {"mqtt.dunlin.io/watch": "true"}});
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data})
            .to_string()
    };
    desk.write("files.yaml", &secret("tls.key"));
    desk.write("devices.yaml", USERS);
    desk.edit("cluster.yaml", "replicas: 3", SPEC);
    desk.up_until_ready();
    desk.until_printed(
        "spec.tls.authority.issuerRef, spec.tls.serverCertificates[].issuerRef, \
         spec.authentication[].certificates.issuerRef: ignored",
    );
    desk.until_printed("spec.authentication.x509.issuerRef: ignored");
    assert!(!desk.state("secrets/valve-mqtt/tls.key").exists());

    let (uri, own) = (desk.read("secrets/valve-mqtt/uri"), desk.state("secrets/valve-mqtt"));
    let (port, own) = (uri.rsplit(':').next().unwrap(), own.display());
    let both_work = format!(
        "mosquitto_pub -h 127.0.0.1 -p {port} --cafile {own}/ca.crt --cert {own}/tls.crt --key device.key -t a -n
        openssl s_client -connect 127.0.0.1:{port} -servername old.example -CAfile tls.crt \
            -verify_return_error </dev/null"
    );
    shell(&both_work);
    desk.write("files.yaml", &secret("device.key"));
    desk.until_printed("Secret files: tls.key does not belong to tls.crt");
    shell(&both_work);
    // Edits are told in their order.
    desk.write("other.yaml", &secret("tls.key").replace("\"files\"", "\"other\""));
    desk.until_printed("Secret other created (other.yaml): enforced");
    assert!(!desk.printed().contains("Secret files changed"), "{}", desk.printed());

    // A user whose request is broken still learns whom to trust.
    std::fs::remove_file(desk.state("secrets/valve-mqtt/ca.crt")).unwrap();
    desk.write("files.yaml", &secret("tls.key").replace("CERTIFICATE REQUEST", "BROKEN"));
    desk.until_printed("x509.csrSecretRef: tls.csr of the Secret files");
    shell(&both_work);
}
