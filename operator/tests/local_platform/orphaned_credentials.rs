//! The credentials of deleted users in local mode, with a real broker.

use std::net::TcpStream;

use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{BlockingConnection, Options, Packet, PacketId, QoS, Session, request};
use rustls::{ClientConnection, StreamOwned};
use test_kit::certificates::tls_client;

use super::support::LocalFixture;

const USERS: [&str; 2] = ["pump-17", "control-room"];
const TOPIC: &str = "fleet/pump-17/commands/stop";
const FILES: [&str; 2] = ["secrets/pump-17-mqtt/password", "secrets/control-room-mqtt/tls.crt"];

fn ctl(env: &LocalFixture, line: &str) -> String {
    let output = env.ctl(line).env("USER", "ann").output().unwrap();
    test_kit::printed(&output)
}

fn held(env: &LocalFixture) -> [String; 2] {
    FILES.map(|file| env.read(file))
}

/// Connects to a user's durable session.
fn resume(
    env: &LocalFixture,
    user: &str,
) -> BlockingConnection<impl std::io::Read + std::io::Write> {
    let [ca, certificate, key, password] = ["ca.crt", "tls.crt", "tls.key", "password"]
        .map(|entry| std::fs::read(env.state(&format!("secrets/{user}-mqtt/{entry}"))).ok());
    let config = tls_client(&ca.unwrap(), certificate.as_deref().zip(key.as_deref())).unwrap();
    let tls = ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    let address = &env.ready_cluster()["status"]["endpoints"][0]["address"];
    let tcp = TcpStream::connect(address.as_str().unwrap()).unwrap();
    tcp.set_read_timeout(Some(test_kit::DEADLINE)).unwrap();
    let mut client = BlockingConnection::new(StreamOwned::new(tls, tcp), V5);
    let options = Options::new(user).session(Session::Resumed { seconds: 3_600 });
    client.connect(&options.login(Some(user), password.as_deref())).unwrap();
    client
}

/// Removes the users' manifest, and adds it again.
fn prune_and_revert(env: &LocalFixture) {
    let text = std::fs::read_to_string(env.manifest("users.yaml")).unwrap();
    env.remove("users.yaml");
    env.until("the Secrets are gone", || held(env).iter().all(String::is_empty));
    env.write("users.yaml", &text);
    env.until("both users are back", || {
        USERS.iter().all(|it| env.condition("mqu", it, "Ready").0 == "True")
    });
}

fn restores_both(env: &LocalFixture, options: &str, before: &[String; 2]) {
    assert_ne!(held(env), *before);
    let output = ctl(env, &format!("orphans restore --user-namespace default {options}"));
    assert_eq!(output.matches(" restored\n").count(), 2, "{output}");
    assert_eq!(held(env), *before);
    for line in [
        "publish -u pump-17 fleet/pump-17/telemetry/rpm 1",
        "publish -u control-room fleet/pump-17/commands/stop 1",
    ] {
        env.until("it logs in", || env.ctl(line).output().unwrap().status.success());
    }
}

#[test]
fn twice_pruned_users_get_the_chosen_credentials_and_their_sessions_back_unless_forgotten() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    for user in USERS {
        let mut client = resume(&env, user);
        request::subscribe(V5, PacketId::MIN, &[TOPIC], QoS::AtLeastOnce, client.output()).unwrap();
        client.receive().unwrap().suback().unwrap();
    }
    ctl(&env, &format!("publish -u control-room {TOPIC} queued"));
    let (before, time) = (held(&env), jiff::Timestamp::now());
    prune_and_revert(&env);
    prune_and_revert(&env);
    assert_eq!(ctl(&env, "orphans list").matches("credentials/pump-17").count(), 2);
    assert!(ctl(&env, "orphans restore credentials/pump-17").contains("choose with --as-of"));
    // The certificate in between is revoked before the Secret changes, even if that fails.
    let obstacle = env.state("secrets/control-room-mqtt/tls.key.new");
    std::fs::create_dir(&obstacle).unwrap();
    assert!(ctl(&env, &format!("orphans restore control-room --as-of {time}")).contains("failed"));
    assert_eq!(ctl(&env, "revoke --list").matches("cessationOfOperation").count(), 1);
    std::fs::remove_dir(obstacle).unwrap();
    restores_both(&env, &format!("--as-of {time}"), &before);
    for user in USERS {
        let mut client = resume(&env, user);
        for payload in ["queued", "1"].map(str::as_bytes) {
            let packet = client.receive().unwrap().packet().unwrap();
            assert!(matches!(packet, Packet::Publish(it) if it.payload == payload), "{user}");
        }
    }
    assert_eq!(ctl(&env, "audit").matches("by \"orphans restore (ann)\"").count(), 2);
    env.until_printed("has restored the earlier credentials of");
    assert!(!ctl(&env, "orphans list").contains("credentials/"));

    prune_and_revert(&env);
    assert!(ctl(&env, "forget pump-17").contains("orphaned credentials: 1"));
    assert!(ctl(&env, "orphans restore pump-17").contains("no credentials are orphaned"));

    // Blocks the command's writes, as a role without access to Secrets does.
    for secret in std::fs::read_dir(env.state("secrets")).unwrap() {
        let _ = std::fs::create_dir(secret.unwrap().path().join("orphan.json.new"));
    }
    assert!(ctl(&env, "forget control-room").contains("which the operator purges"));
    env.until("they are purged", || !ctl(&env, "orphans list").contains("credentials/"));
    env.until("no copy is left", || std::fs::read_dir(env.state("trash")).unwrap().count() == 0);
}

#[test]
fn expired_credentials_are_restored_from_a_backup_unless_revoked() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let config = "replicas: 1\n  brokerConfig: {limits: {orphan_retention_seconds: 1}}";
    env.edit("cluster.yaml", "replicas: 1", config);
    env.up_until_ready();
    let before = held(&env);
    assert!(ctl(&env, "backup --file all.backup").contains("wrote and checked"));
    prune_and_revert(&env);
    env.until("they have expired", || !ctl(&env, "orphans list").contains("credentials/"));
    assert!(ctl(&env, "orphans restore pump-17").contains("use --from-backup"));
    restores_both(&env, "--from-backup all.backup", &before);

    assert!(ctl(&env, "revoke control-room").contains("Every broker enforces"));
    env.until("it is replaced", || held(&env)[1] != before[1]);
    prune_and_revert(&env);
    let output = ctl(&env, "orphans restore control-room --from-backup all.backup");
    assert!(output.contains("with a new certificate") && held(&env)[1] != before[1], "{output}");
}
