//! Tests `mqtt-operator ctl` and backups with hung brokers and user errors.

use super::support::LocalFixture;

/// A process that hangs until this is dropped.
struct Hung(u32);

impl Hung {
    fn new(pid: u32) -> Self {
        test_kit::signal("STOP", pid);
        Self(pid)
    }
}

impl Drop for Hung {
    fn drop(&mut self) {
        test_kit::signal("CONT", self.0);
    }
}

fn running(replicas: u8) -> Option<LocalFixture> {
    let mut env = LocalFixture::with_brokers()?;
    env.edit("cluster.yaml", "replicas: 3", &format!("replicas: {replicas}"));
    env.up_until_ready();
    Some(env)
}

#[track_caller]
fn assert_says(env: &LocalFixture, line: &str, part: &str) {
    let text = env.said(line);
    assert!(text.contains(part), "{line}: {text}");
}

fn apply_backup(env: &LocalFixture, name: &str, cluster: &str, schedule: &str) {
    let text = format!(
        "{{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttBackup, metadata: {{name: {name}}}, \
         spec: {{clusterRef: {{name: {cluster}}}, schedule: '{schedule}', \
         destination: {{volumeClaim: {{name: {name}}}}}}}}}"
    );
    env.write(&format!("{name}.yaml"), &text);
    env.until("the backup's status", || !env.condition("mqk", name, "Ready").0.is_empty());
}

#[test]
fn a_backup_that_is_deleted_during_a_slow_pass_does_not_run_again() {
    let Some(env) = running(3) else { return };
    apply_backup(&env, "gone", "fleet", "@yearly");
    env.until_printed("read back");
    let _hung = Hung::new(env.broker_pids()[2]);
    env.until_printed("fleet: not Ready");
    env.remove("gone.yaml");
    env.until("the deletion", || env.object("mqk", "gone").is_null());
    apply_backup(&env, "later", "fleet", "@yearly");
    let printed = env.printed();
    assert_eq!(printed.matches("volume gone is running").count(), 1, "{printed}");
}

#[test]
fn a_backup_with_a_mistake_is_not_waited_for() {
    let Some(env) = running(1) else { return };
    apply_backup(&env, "never", "fleet", "0 3 30 2 *");
    apply_backup(&env, "stray", "flet", "@yearly");
    assert_says(&env, "backup --run never", "cannot start the backup: the schedule");
    assert_says(&env, "backup --run stray", "cannot start");
}

#[test]
fn a_failed_restore_and_its_backup_point_to_the_page_with_their_reasons() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.edit("cluster.yaml", "replicas: 3", "foundedFrom: {backup: {name: empty}}");
    env.up();
    apply_backup(&env, "empty", "fleet", "@yearly");
    for reason in ["ArchiveMissing", "ClusterNotReady"] {
        let advice = format!("{reason} under Conditions in docs/reference/backups.md");
        env.until(&advice, || env.said("status").contains(&advice));
    }
}

#[test]
fn a_restore_waits_until_the_enrolment_ca_of_its_archive_is_stored() {
    let (Some(mut first), Some(mut second)) =
        (LocalFixture::with_brokers(), LocalFixture::with_brokers())
    else {
        return;
    };
    first.write(
        "tokens.yaml",
        "{apiVersion: v1, kind: Secret, metadata: {name: tokens, labels: \
         {mqtt.dunlin.io/watch: 'true'}}, stringData: {tokens: '0123456789abcdef name=d-* #'}}",
    );
    let enrolment = "replicas: 1\n  enrolment: {tokensSecretRef: {name: tokens}}";
    first.edit("cluster.yaml", "replicas: 3", enrolment);
    first.up();
    first.is_ready_within("120s");
    apply_backup(&first, "kept", "fleet", "@yearly");
    first.until_printed("read back");
    first.stop();

    second.edit(
        "cluster.yaml",
        "replicas: 3",
        "replicas: 1\n  foundedFrom: {backup: {name: kept}}",
    );
    std::fs::copy(first.manifest("kept.yaml"), second.manifest("kept.yaml")).unwrap();
    std::fs::create_dir_all(second.state("secrets")).unwrap();
    std::fs::rename(first.state("volumes"), second.state("volumes")).unwrap();
    // Replace the Secret's directory with a file.
    let secret = "secrets/fleet-enrolment-ca";
    std::fs::write(second.state(secret), "").unwrap();
    second.up();
    second.until_printed(secret);
    let is_awaited = || second.object("mqc", "fleet").to_string().contains("BackupAwaited");
    second.until("the broker awaits the archive", is_awaited);
    // These need further reconciles, the first of which could start the restore.
    for name in ["one", "two"] {
        apply_backup(&second, name, "fleet", "@yearly");
    }
    assert!(is_awaited(), "{}", second.printed());

    second.stop();
    std::fs::remove_file(second.state(secret)).unwrap();
    second.up();
    second.is_ready_within("120s");
    let [kept, restored] = [&first, &second].map(|env| env.read(&format!("{secret}/tls.key")));
    assert!(!kept.is_empty() && kept == restored);
}

#[test]
fn the_last_broker_answers_for_a_cluster_without_quorum_and_operator() {
    let Some(env) = running(3) else { return };
    let (_operator, brokers) = (Hung::new(env.operator_pid()), env.broker_pids());
    test_kit::signal("KILL", brokers[0]);
    env.until("one loss", || env.said("status").contains("  2 of 3 voters are reachable"));
    test_kit::signal("KILL", brokers[1]);
    env.until("a fenced broker", || env.said("status").contains("all clients are disconnected"));
    let status = env.said("status");
    let problem = "1. mqttcluster/fleet: it has no quorum: 1 of 3 voters are reachable";
    assert!(status.contains(problem) && !status.contains("\n2. "), "{status}");
    assert!(status.contains("NoQuorum") && !status.contains("Leader"), "{status}");
    assert_says(&env, "devices -o json", "\"devices\"");
    assert_says(&env, "why device/pump-17", "Its state is unknown");
    assert_says(&env, "can pump-17 publish fleet/pump-17/telemetry/a", "yes\n");
    env.until("a plan", || env.said("recover --dry-run").contains("log of fleet-2 ends"));
    assert_says(&env, "backup -f m", "fleet-2 has no quorum, so this backup may lack");
}

#[test]
fn a_cluster_that_lost_two_disks_is_recovered_only_after_confirmation() {
    let Some(mut env) = running(3) else { return };
    assert_says(
        &env,
        "publish -u pump-17 --broker fleet-2 -r fleet/pump-17/telemetry/a 1450",
        "published",
    );
    assert_says(&env, "recover --yes", "has a quorum");
    apply_backup(&env, "yearly", "fleet", "0 0 1 1 *");
    env.until("an archive", || env.said("backup --run yearly").contains("yearly wrote"));
    env.stop();
    for lost in ["data/fleet-0", "data/fleet-1"] {
        std::fs::remove_dir_all(env.state(lost)).unwrap();
    }
    env.up();
    env.until("the advice", || env.condition("mqc", "fleet", "Stalled").1.contains("ctl recover"));
    assert_says(&env, "status", "1. mqttcluster/fleet: QuorumLost: 2 of 3 voters have lost data");
    assert_says(&env, "backup -f survivor", "wrote and checked");
    assert_says(&env, "recover --dry-run", "The latest archive is from");
    for (typed, outcome) in [("y", "not confirmed"), ("fleet", "recovered fleet from fleet-2")] {
        std::fs::write(env.state("typed"), typed).unwrap();
        let input = std::fs::File::open(env.state("typed")).unwrap();
        let output = env.ctl("recover").stdin(input).output().unwrap();
        let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
        assert!(text.contains("will be lost") && text.contains(outcome), "{text}");
    }
    env.is_ready_within("120s");
    let read = "subscribe -u control-room --broker fleet-0 -C 1 --timeout 30s fleet/+/telemetry/a";
    assert_says(&env, read, "1450");
    assert_says(&env, "audit", "forced a recovery from fleet-2");
}

#[test]
fn a_publisher_skips_a_broker_that_hangs() {
    let Some(env) = running(3) else { return };
    let _hung = Hung::new(env.broker_pids()[0]);
    env.until("the report", || {
        env.object("mqc", "fleet")["status"]["brokers"][0]["state"] != "Serving"
    });
    let text = env.said("publish -u pump-17 -q 0 denied x");
    assert!(text.contains("does not report a denial") && !text.contains("fleet-0"), "{text}");
}

#[test]
fn commands_accept_names_in_the_form_that_they_print() {
    let Some(env) = running(1) else { return };
    env.edit("users.yaml", "password: {}", "password: {}\n  username: Pump_17");
    env.until("the username", || env.said("why Pump_17").contains("mqttuser/pump-17"));
    assert_says(&env, "why user Pump_17", "mqttuser/pump-17");
    assert_says(&env, "drain broker/fleet-0 --undo", "fleet-0 accepts clients");
    assert_says(&env, "logs pod/fleet-0", "listening");
}

#[test]
fn a_pipe_gets_no_archive_and_a_closed_one_changes_no_exit_status() {
    let env = LocalFixture::with_script("");
    for command in ["backup", "restore", "report"] {
        assert_says(&env, &format!("{command} -f -"), "specify a file");
    }
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(env.ctl("status").stderr(writer).status().unwrap().code(), Some(2));
}

#[test]
fn a_cluster_that_awaits_a_file_has_one_problem_and_names_the_command() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.edit("cluster.yaml", "replicas: 3", "replicas: 1\n  foundedFrom: Backup");
    env.up();
    env.until("one problem", || env.said("status").contains("ctl restore fleet -f FILE\n\n"));
    assert_says(&env, "status", "1. mqttcluster/fleet: BackupAwaited");
}
