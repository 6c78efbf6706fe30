//! Rotations with real brokers, and with clients that verify by OpenSSL.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use test_servers::{manifest, watched_secret};

use super::support::LocalFixture;

fn env() -> Option<LocalFixture> {
    if !test_kit::has(&["openssl", "mosquitto_pub"]) {
        return None;
    }
    LocalFixture::with_brokers()
}

fn set_authority(env: &LocalFixture, authority: &Value) {
    let spec = json!({"version": "0.1.0", "tls": {"authority": authority}});
    env.write("cluster.yaml", &manifest("MqttCluster", "fleet", spec).to_string());
}

fn until_phase(env: &LocalFixture, phase: &str) -> Value {
    let status = || env.object("mqttcluster", "fleet")["status"]["authority"].clone();
    env.until(phase, || {
        let status = status();
        status["phase"] == phase && status["waitingFor"].is_null()
    });
    status()
}

/// A device with a copy of what the control room's Secret holds now.
struct Device {
    dir: tempfile::TempDir,
    ports: Vec<String>,
}

impl Device {
    fn new(env: &LocalFixture) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for entry in ["ca.crt", "tls.crt", "tls.key"] {
            let content = env.read(&format!("secrets/control-room-mqtt/{entry}"));
            std::fs::write(dir.path().join(entry), content).unwrap();
        }
        let cluster = env.object("mqttcluster", "fleet");
        let endpoints = cluster["status"]["endpoints"].as_array().unwrap().iter();
        let port = |at: &Value| Some(at["address"].as_str()?.rsplit_once(':')?.1.to_owned());
        Self { dir, ports: endpoints.filter_map(port).collect() }
    }

    fn command(&self, port: &str) -> Command {
        let mut command = Command::new("mosquitto_pub");
        let line = "-V 5 -h localhost --cafile ca.crt --cert tls.crt --key tls.key -p";
        command.args(line.split(' ')).arg(port).current_dir(self.dir.path());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        command
    }

    /// How many brokers it connects to.
    fn admitted(&self) -> usize {
        let connects = |port: &&String| {
            let mut command = self.command(port);
            command.args(["-t", "fleet/pump-17/commands/a", "-m", "1"]).status().unwrap().success()
        };
        self.ports.iter().filter(connects).count()
    }
}

#[test]
fn a_device_with_the_old_root_and_certificate_connects_until_the_user_retires_them() {
    let Some(mut env) = env() else { return };
    env.up_until_ready();
    let (old, pids) = (Device::new(&env), env.broker_pids());
    assert_eq!(old.admitted(), 3);

    set_authority(&env, &json!({"rotation": {"root": 1}}));
    env.until("every broker serves new certificates", || {
        assert_eq!(old.admitted(), 3, "{}", env.printed());
        env.printed().contains("every broker serves certificates from the new CAs")
    });
    let status = until_phase(&env, "Retiring");
    let new = Device::new(&env);
    // It trusts only the new root, but is still sent the cross-certificate.
    std::fs::copy(env.state("secrets/fleet-ca/root.crt"), new.dir.path().join("ca.crt")).unwrap();
    assert_eq!((old.admitted(), new.admitted()), (3, 3));

    let root = &status["certificates"][5]["id"];
    set_authority(&env, &json!({"rotation": {"root": 1, "retire": [root]}}));
    until_phase(&env, "Stable");
    env.until("the old device is refused", || old.admitted() == 0);
    assert_eq!(new.admitted(), 3);
    env.is_ready_within("60s");
    assert_eq!(env.broker_pids(), pids);
}

/// Makes a root with a name as Active Directory has it, and below it a CA with an RSA key (PKCS#1)
/// and one with an ECDSA key (SEC 1), as cert-manager writes them.
const COMPANY: &str = "set -e
    openssl req -x509 -newkey rsa:2048 -nodes -days 9 -subj /CN=Root -keyout root.key -out root.crt
    openssl genrsa -traditional -out rsa.key 2048
    openssl ecparam -genkey -name secp384r1 -out ec.key
    printf 'basicConstraints=critical,CA:TRUE,pathlen:1\\nkeyUsage=keyCertSign\\n' > extensions
    for ca in rsa ec; do
        openssl req -new -key $ca.key -subj /DC=com/DC=example/CN=$ca -out $ca.csr
        openssl x509 -req -in $ca.csr -CA root.crt -CAkey root.key -CAcreateserial -days 9 \
            -extfile extensions -out $ca.crt
    done";

fn give(env: &LocalFixture, company: &Path, certificate: &str, key: &str) {
    let read = |file: &str| std::fs::read_to_string(company.join(file)).unwrap();
    let entries =
        json!({"tls.crt": read(certificate), "tls.key": read(key), "ca.crt": read("root.crt")});
    env.write("plant.yaml", &watched_secret("plant", entries).to_string());
}

#[test]
fn an_external_ca_is_replaced_in_phases_and_a_half_written_secret_changes_nothing() {
    let Some(mut env) = env() else { return };
    let company = tempfile::tempdir().unwrap();
    let made =
        Command::new("sh").args(["-c", COMPANY]).current_dir(company.path()).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    give(&env, company.path(), "rsa.crt", "rsa.key");
    set_authority(&env, &json!({"secretName": "plant"}));
    env.up_until_ready();
    let old = Device::new(&env);
    assert_eq!(old.admitted(), 3);

    give(&env, company.path(), "ec.crt", "rsa.key");
    env.until_printed("Secret plant: tls.key of the external CA can't be used");
    assert_eq!(old.admitted(), 3);

    give(&env, company.path(), "ec.crt", "ec.key");
    until_phase(&env, "Retiring");
    assert_eq!((old.admitted(), Device::new(&env).admitted()), (3, 3));
    env.is_ready_within("60s");

    set_authority(&env, &json!({}));
    env.until("the status says what holds the way back to an own root", || {
        let output = env.ctl("status").output().unwrap();
        String::from_utf8_lossy(&output.stdout).lines().any(|line| {
            line.starts_with("Rotation:") && line.contains("Trusting: devices need the next root")
        })
    });
}

#[test]
fn a_write_of_the_authority_that_was_interrupted_is_finished_at_the_next_start() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    env.stop();
    let files = std::fs::read_dir(env.state("secrets/fleet-ca")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let entry = |name: String| (name.clone(), json!(env.read(&format!("secrets/fleet-ca/{name}"))));
    let whole: serde_json::Map<_, _> = names.map(entry).collect();
    let journal = json!(["fleet-ca", whole]);
    std::fs::write(env.state("clusters/fleet/authority.json"), journal.to_string()).unwrap();
    std::fs::write(env.state("secrets/fleet-ca/peer.key"), env.read("secrets/fleet-ca/admin.key"))
        .unwrap();
    env.up();
    env.until("the write is finished", || !env.state("clusters/fleet/authority.json").exists());
    env.is_ready_within("60s");
    assert_eq!(whole["peer.key"], env.read("secrets/fleet-ca/peer.key"));
}
