//! Tests live manifest edits: valid ones are enforced, invalid ones are reported with a remedy.

use super::support::{LocalFixture, is_alive};

#[test]
fn edits_additions_and_deletions_are_enforced_and_told_in_one_line_each() {
    let Some(mut desk) = LocalFixture::with_brokers() else { return };
    desk.up_until_ready();
    desk.until_printed("Ctrl-C stops");
    let revision = |desk: &LocalFixture| desk.object("mqa", "pumps")["status"]["revision"].clone();
    let before = revision(&desk);

    desk.edit("acl.yaml", "telemetry", "measurements");
    desk.until_printed("MqttAcl pumps changed (acl.yaml): enforced by all 3 brokers in ");
    // The line is printed before the statuses are written.
    desk.until("the rule's new revision", || {
        let revision = revision(&desk);
        revision.is_string() && revision != before
    });
    desk.is_ready_within("30s");

    desk.write(
        "more.yaml",
        "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\nmetadata: {name: pump-18, labels: {kind: pump}}\nspec: {clusterRef: {name: fleet}}\n",
    );
    desk.until_printed("MqttUser pump-18 created (more.yaml): enforced by all 3 brokers in ");
    desk.until("the second subject", || desk.object("mqa", "pumps")["status"]["subjects"] == 2);
    desk.is_ready_within("30s");
    assert!(desk.state("secrets/pump-18-mqtt/password").exists());

    desk.remove("more.yaml");
    desk.until_printed("MqttUser pump-18 deleted (more.yaml): enforced by all 3 brokers in ");
    assert!(!desk.state("secrets/pump-18-mqtt").exists());
    assert!(!desk.state("objects/default/mqttusers/pump-18.json").exists());
}

#[test]
fn a_bad_manifest_says_what_to_change_and_stops_nothing_else() {
    let Some(mut desk) = LocalFixture::with_one_broker() else { return };
    desk.up_until_ready();
    desk.edit("users.yaml", "password: {}", "password: {}\n    x509: {}");
    desk.until_printed("authentication requires exactly one of password and x509");
    desk.edit("acl.yaml", "telemetry", "measurements");
    desk.until_printed("MqttAcl pumps changed (acl.yaml): enforced");
    let status = desk.run("status", &[]);
    assert!(!status.status.success());
    assert!(String::from_utf8_lossy(&status.stdout).contains("refused: users.yaml:"));
    desk.edit("users.yaml", "password: {}\n    x509: {}", "password: {}");
    desk.until_printed("all errors are resolved");
    desk.is_ready_within("30s");
}

#[test]
fn manifests_that_are_wrong_from_the_start_are_told_one_by_one_and_the_others_run() {
    let Some(mut desk) = LocalFixture::with_one_broker() else { return };
    let head = "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: ";
    desk.write("no-yaml.yaml", "kind: [\n");
    desk.write("empty.yaml", "");
    std::fs::write(desk.manifest("no-text.yaml"), [0xFF, 0xFE, 0x00]).unwrap();
    std::fs::create_dir(desk.manifest("folder.yaml")).unwrap();
    desk.write(
        "typo.yaml",
        &format!("{head}MqttUser\nmetadata: {{name: typo}}\nspec: {{clusterRef: {{name: fleet}}, grups: [a]}}\n"),
    );
    desk.write(
        "filter.yaml",
        &format!(
            "{head}MqttAcl\nmetadata: {{name: filter}}\nspec:\n  clusterRef: {{name: fleet}}\n  subjects: [{{user: pump-17}}]\n  \
             rules: [{{effect: Allow, actions: [Publish], topics: [\"a/#/b\"]}}]\n"
        ),
    );
    desk.write(
        "even.yaml",
        &format!(
            "{head}MqttCluster\nmetadata: {{name: even}}\nspec: {{version: 0.1.0, replicas: 2}}\n"
        ),
    );
    let wrong = [
        ("no-yaml.yaml:", "invalid YAML"),
        ("no-text.yaml: ", "UTF-8"),
        ("typo.yaml:", "spec.grups"),
        ("filter.yaml:", "#"),
        ("even.yaml:", "spec.replicas"),
    ];
    desk.up();
    desk.until("the others to be Ready", || desk.condition("mqa", "pumps", "Ready").0 == "True");
    let printed = desk.printed();
    let status = desk.run("status", &["--wait", "1s"]);
    let status = String::from_utf8_lossy(&status.stdout).into_owned();
    for (file, what) in wrong {
        for text in [&printed, &status] {
            let told = text.lines().any(|line| line.contains(file) && line.contains(what));
            assert!(told, "{file} {what} is not in:\n{text}");
        }
    }
    // Each put right is taken, the last one too.
    desk.edit("filter.yaml", "a/#/b", "a/b/#");
    desk.until("the rule to be Ready", || desk.condition("mqa", "filter", "Ready").0 == "True");
    for (file, _) in wrong {
        if !file.starts_with("filter") {
            desk.remove(file.trim_end_matches([':', ' ']));
        }
    }
    desk.until_printed("all errors are resolved");
    desk.is_ready_within("30s");
}

#[test]
fn what_only_the_operator_can_see_becomes_a_condition_of_that_object() {
    let Some(mut desk) = LocalFixture::with_one_broker() else { return };
    desk.write(
        "odd.yaml",
        "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\nmetadata: {name: chosen}\nspec: {clusterRef: {name: fleet}, authentication: {password: {secretRef: {name: chosen}}}}\n\
         ---\napiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\nmetadata: {name: lost}\nspec: {clusterRef: {name: elsewhere}}\n",
    );
    desk.up();
    desk.until("the user to have a condition", || {
        desk.condition("mqu", "chosen", "Ready").1.contains("Secret chosen not found")
    });
    assert!(desk.condition("mqu", "lost", "Ready").1.contains("elsewhere"));
    desk.until("the others to be Ready", || desk.condition("mqu", "pump-17", "Ready").0 == "True");
    desk.write("secret.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: chosen}\nstringData: {password: tea at five}\n");
    desk.until("the user to be Ready", || desk.condition("mqu", "chosen", "Ready").0 == "True");
    assert_eq!(desk.read("secrets/chosen-mqtt/password"), "tea at five");
}

#[test]
fn an_older_version_runs_with_the_program_and_a_newer_one_becomes_a_condition() {
    let Some(mut desk) = LocalFixture::with_brokers_after("export DUNLIN_VERSION=7.2.0") else {
        return;
    };
    let head = "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttCluster\nmetadata: {name: fleet}";
    desk.write("cluster.yaml", &format!("{head}\nspec: {{version: 0.1.0, replicas: 1}}\n"));
    desk.up_until_ready();
    let status = &desk.object("mqc", "fleet")["status"];
    assert!(status["version"] == "7.2.0" && status["targetVersion"].is_null(), "{status}");
    desk.edit("cluster.yaml", "version: 0.1.0", "version: 7.3.0");
    desk.until("a condition", || {
        desk.condition("mqc", "fleet", "Upgrading").1.contains("set spec.version to that")
    });
    assert_eq!(desk.condition("mqc", "fleet", "Ready").0, "False");
    desk.edit("cluster.yaml", "version: 7.3.0", "version: 7.2.0");
    desk.is_ready_within("30s");
}

#[test]
fn brokers_are_added_and_removed_while_the_others_run_on() {
    let Some(mut desk) = LocalFixture::with_brokers() else { return };
    desk.up_until_ready();
    let before = desk.broker_pids();
    desk.edit("cluster.yaml", "replicas: 3", "replicas: 5");
    desk.until_printed("MqttCluster fleet changed (cluster.yaml): applied after ");
    desk.is_ready_within("60s");
    let with_five = desk.broker_pids();
    assert_eq!((with_five.len(), &with_five[..3]), (5, &before[..]), "nobody was restarted");
    let aligned =
        ("True".to_owned(), "3 of 5 brokers are voters, the others are learners".to_owned());
    desk.until("two to follow", || desk.condition("mqc", "fleet", "MembersAligned") == aligned);
    assert_eq!(desk.ready_cluster()["status"]["readyBrokers"], "5/5");

    desk.edit("cluster.yaml", "replicas: 5", "replicas: 5\n  voters: 5");
    desk.until("all to vote", || {
        desk.condition("mqc", "fleet", "MembersAligned").1 == "every broker is a voter"
    });
    desk.edit("cluster.yaml", "replicas: 5\n  voters: 5", "replicas: 3");
    desk.until("the two to end", || with_five[3..].iter().all(|pid| !is_alive(*pid)));
    desk.is_ready_within("60s");
    assert!(before.iter().all(|pid| is_alive(*pid)), "the others ran on");
    assert_eq!(desk.ready_cluster()["status"]["brokers"].as_array().unwrap().len(), 3);
    let printed = desk.printed();
    for step in
        ["fleet-4: was demoted to learner: NotWanted", "was removed from the cluster: NotWanted"]
    {
        assert!(printed.contains(step), "{step} in\n{printed}");
    }
}

#[test]
fn another_configuration_restarts_the_brokers_one_at_a_time() {
    let Some(mut desk) = LocalFixture::with_brokers() else { return };
    desk.edit("cluster.yaml", "replicas: 3", "replicas: 3\n  rollout: {minimumStable: 1s}");
    desk.up_until_ready();
    let before = desk.broker_pids();
    desk.edit("cluster.yaml", "rollout:", "sessions: {inflightMax: 50}\n  rollout:");
    desk.until_printed("MqttCluster fleet changed (cluster.yaml): applied after ");
    desk.is_ready_within("30s");
    let after = desk.broker_pids();
    assert!(before.iter().all(|pid| !after.contains(pid)), "{before:?} {after:?}");
    let printed = desk.printed();
    let restarts = printed.lines().filter(|line| line.contains("restarting: TemplateChanged"));
    assert_eq!(restarts.count(), 3, "{printed}");
}

#[test]
fn a_deleted_cluster_stops_its_brokers_and_comes_back_with_all_it_had() {
    let Some(mut desk) = LocalFixture::with_brokers() else { return };
    desk.up_until_ready();
    let id = desk.object("mqc", "fleet")["status"]["clusterID"].clone();
    let text = "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttCluster\nmetadata: {name: fleet}\nspec: {version: 0.1.0, replicas: 3}\n";
    desk.remove("cluster.yaml");
    desk.until_printed("deleted: stopping its brokers");
    desk.until("the brokers to end", || desk.printed().matches(": stopped in ").count() == 3);
    desk.write("cluster.yaml", text);
    desk.until("the cluster to be Ready", || desk.condition("mqc", "fleet", "Ready").0 == "True");
    assert_eq!(desk.object("mqc", "fleet")["status"]["clusterID"], id);
    desk.is_ready_within("30s");
}

#[test]
fn a_user_that_is_deleted_and_made_again_has_a_status_of_its_own() {
    let Some(mut desk) = LocalFixture::with_one_broker() else { return };
    desk.up_until_ready();
    desk.until_printed("Ctrl-C stops");
    let users = std::fs::read_to_string(desk.manifest("users.yaml")).unwrap();
    desk.remove("users.yaml");
    desk.until_printed("MqttUser pump-17 deleted (users.yaml)");
    desk.edit("acl.yaml", "telemetry", "measurements");
    desk.until_printed("MqttAcl pumps changed (acl.yaml): enforced");
    desk.write("users.yaml", &users);
    desk.until_printed("MqttUser pump-17 created (users.yaml)");
    desk.is_ready_within("30s");
    let user = desk.object("mqu", "pump-17");
    let enforced = &desk.ready_cluster()["status"]["policy"]["revision"];
    assert_eq!(user["status"]["revision"], *enforced);
    let created = user["metadata"]["creationTimestamp"].as_str().unwrap();
    for condition in user["status"]["conditions"].as_array().unwrap() {
        assert!(condition["lastTransitionTime"].as_str().unwrap() >= created, "{user:#}");
    }
}

#[test]
fn credentials_of_a_user_that_was_deleted_while_nothing_ran_go_and_a_slip_keeps_them() {
    let Some(mut desk) = LocalFixture::with_brokers() else { return };
    desk.up_until_ready();
    desk.stop();
    let password = desk.read("secrets/pump-17-mqtt/password");
    let manifests = ["cluster.yaml", "acl.yaml", "users.yaml"];
    let texts = manifests.map(|name| std::fs::read_to_string(desk.manifest(name)).unwrap());

    desk.write("users.yaml", "kind: [\n");
    desk.up();
    desk.until_printed("fleet-2: started, process ");
    desk.stop();
    manifests.iter().for_each(|name| desk.remove(name));
    desk.up();
    desk.until("the objects to go", || {
        !desk.state("objects/default/mqttusers/pump-17.json").exists()
    });
    // So early a signal may end it before it listens for one.
    test_kit::signal("TERM", desk.operator_pid());
    desk.ended();
    manifests.iter().zip(&texts).for_each(|(name, text)| desk.write(name, text));
    desk.up_until_ready();
    assert_eq!(desk.read("secrets/pump-17-mqtt/password"), password);
    desk.stop();

    let (pump, _) = texts[2].split_once("---").unwrap();
    desk.write("users.yaml", pump);
    desk.up();
    desk.until("its credentials to go", || !desk.state("secrets/control-room-mqtt").exists());
    desk.is_ready_within("60s");
    assert_eq!(desk.read("secrets/pump-17-mqtt/password"), password);
}
