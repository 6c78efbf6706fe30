//! The credentials of deleted users in local mode, with a real broker.

use super::support::LocalFixture;

const FILES: [&str; 2] = ["secrets/pump-17-mqtt/password", "secrets/control-room-mqtt/tls.crt"];

fn ctl(env: &LocalFixture, line: &str) -> String {
    let output = env.ctl(line).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn held(env: &LocalFixture) -> [String; 2] {
    FILES.map(|file| env.read(file))
}

/// Removes the users' manifest, and adds it again.
fn prune_and_revert(env: &LocalFixture) {
    let text = std::fs::read_to_string(env.manifest("users.yaml")).unwrap();
    env.remove("users.yaml");
    env.until("the Secrets are gone", || held(env).iter().all(String::is_empty));
    env.write("users.yaml", &text);
    env.until("both users are back", || {
        ["pump-17", "control-room"].iter().all(|it| env.condition("mqu", it, "Ready").0 == "True")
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
fn users_that_were_pruned_twice_get_the_chosen_credentials_back_unless_forgotten() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    let (before, time) = (held(&env), jiff::Timestamp::now());
    prune_and_revert(&env);
    prune_and_revert(&env);
    assert_eq!(ctl(&env, "orphans list").matches("credentials/pump-17").count(), 2);
    assert!(ctl(&env, "orphans restore credentials/pump-17").contains("choose with --as-of"));
    restores_both(&env, &format!("--as-of {time}"), &before);
    env.until_printed("has restored the earlier credentials of");
    assert!(!ctl(&env, "orphans list").contains("credentials/"));
    env.until("the certificate in between is revoked", || {
        ctl(&env, "revoke --list").matches("cessationOfOperation").count() == 1
    });

    prune_and_revert(&env);
    assert!(ctl(&env, "forget pump-17").contains("orphaned credentials: 1"));
    assert!(ctl(&env, "orphans restore pump-17").contains("no credentials are orphaned"));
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
