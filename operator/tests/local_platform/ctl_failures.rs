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
    let mut desk = LocalFixture::with_brokers()?;
    desk.edit("cluster.yaml", "replicas: 3", &format!("replicas: {replicas}"));
    desk.up_until_ready();
    Some(desk)
}

/// Both outputs of a command.
fn said(desk: &LocalFixture, line: &str) -> String {
    let output = desk.ctl(line).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[track_caller]
fn assert_says(desk: &LocalFixture, line: &str, part: &str) {
    let text = said(desk, line);
    assert!(text.contains(part), "{line}: {text}");
}

fn apply_backup(desk: &LocalFixture, name: &str, cluster: &str, schedule: &str) {
    let text = format!(
        "{{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttBackup, metadata: {{name: {name}}}, \
         spec: {{clusterRef: {{name: {cluster}}}, schedule: '{schedule}', \
         destination: {{volumeClaim: {{name: {name}}}}}}}}}"
    );
    desk.write(&format!("{name}.yaml"), &text);
    desk.until("the backup's status", || !desk.condition("mqk", name, "Ready").0.is_empty());
}

#[test]
fn a_backup_that_is_deleted_during_a_slow_pass_does_not_run_again() {
    let Some(desk) = running(3) else { return };
    apply_backup(&desk, "gone", "fleet", "@yearly");
    desk.until_printed("read back");
    let _hung = Hung::new(desk.broker_pids()[2]);
    desk.until_printed("fleet: not Ready");
    desk.remove("gone.yaml");
    desk.until("the deletion", || desk.object("mqk", "gone").is_null());
    apply_backup(&desk, "later", "fleet", "@yearly");
    let printed = desk.printed();
    assert_eq!(printed.matches("volume gone is running").count(), 1, "{printed}");
}

#[test]
fn a_backup_with_a_mistake_is_not_waited_for() {
    let Some(desk) = running(1) else { return };
    apply_backup(&desk, "never", "fleet", "0 3 30 2 *");
    apply_backup(&desk, "stray", "flet", "@yearly");
    assert_says(&desk, "backup --run never", "cannot start the backup: the schedule");
    assert_says(&desk, "backup --run stray", "cannot start");
}

#[test]
fn a_failed_restore_and_its_backup_point_to_the_page_with_their_reasons() {
    let Some(mut desk) = LocalFixture::with_brokers() else { return };
    desk.edit("cluster.yaml", "replicas: 3", "foundedFrom: {backup: {name: empty}}");
    desk.up();
    apply_backup(&desk, "empty", "fleet", "@yearly");
    for reason in ["ArchiveMissing", "ClusterNotReady"] {
        let advice = format!("{reason} under Conditions in docs/reference/backups.md");
        desk.until(&advice, || said(&desk, "status").contains(&advice));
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
    // These take further passes, of which the first could start the restore.
    for name in ["one", "two"] {
        apply_backup(&second, name, "fleet", "@yearly");
    }
    assert!(is_awaited(), "{}", second.printed());

    second.stop();
    std::fs::remove_file(second.state(secret)).unwrap();
    second.up();
    second.is_ready_within("120s");
    let [kept, restored] = [&first, &second].map(|desk| desk.read(&format!("{secret}/tls.key")));
    assert!(!kept.is_empty() && kept == restored);
}

#[test]
fn the_last_broker_answers_for_a_cluster_without_quorum_and_operator() {
    let Some(desk) = running(3) else { return };
    let (_operator, brokers) = (Hung::new(desk.operator_pid()), desk.broker_pids());
    test_kit::signal("KILL", brokers[0]);
    desk.until("one loss", || said(&desk, "status").contains("  2 of 3 voters are reachable"));
    test_kit::signal("KILL", brokers[1]);
    desk.until("no leader", || said(&desk, "status -o json").contains("\"caught_up\": false"));
    assert_says(&desk, "status", "it has no quorum: 1 of 3 voters are reachable");
    assert_says(&desk, "can pump-17 publish fleet/pump-17/telemetry/a", "yes\n");
    desk.until("a refusal", || said(&desk, "backup -f m").contains("a backup needs a quorum"));
}

#[test]
fn a_publisher_passes_over_a_broker_that_hangs() {
    let Some(desk) = running(3) else { return };
    let _hung = Hung::new(desk.broker_pids()[0]);
    desk.until("the report", || {
        desk.object("mqc", "fleet")["status"]["brokers"][0]["state"] != "Serving"
    });
    let text = said(&desk, "publish -u pump-17 -q 0 denied x");
    assert!(text.contains("does not report a denial") && !text.contains("fleet-0"), "{text}");
}

#[test]
fn names_are_taken_as_the_commands_print_them() {
    let Some(desk) = running(1) else { return };
    desk.edit("users.yaml", "password: {}", "password: {}\n  username: Pump_17");
    desk.until("the username", || said(&desk, "why Pump_17").contains("mqttuser/pump-17"));
    assert_says(&desk, "why user Pump_17", "mqttuser/pump-17");
    assert_says(&desk, "drain broker/fleet-0 --undo", "fleet-0 accepts clients");
    assert_says(&desk, "logs pod/fleet-0", "listening");
}

#[test]
fn a_pipe_gets_no_archive_and_a_closed_one_changes_no_exit_status() {
    let desk = LocalFixture::with_script("");
    for command in ["backup", "restore", "report"] {
        assert_says(&desk, &format!("{command} -f -"), "specify a file");
    }
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(desk.ctl("status").stderr(writer).status().unwrap().code(), Some(2));
}

#[test]
fn a_cluster_that_awaits_a_file_has_one_problem_and_names_the_command() {
    let Some(mut desk) = LocalFixture::with_brokers() else { return };
    desk.edit("cluster.yaml", "replicas: 3", "replicas: 1\n  foundedFrom: Backup");
    desk.up();
    desk.until("one problem", || said(&desk, "status").contains("ctl restore fleet -f FILE\n\n"));
    assert_says(&desk, "status", "1. mqttcluster/fleet: BackupAwaited");
}
