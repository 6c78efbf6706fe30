//! Tests live manifest edits: valid ones are enforced, invalid ones are reported with a remedy.

use super::support::{LocalFixture, is_alive};

#[test]
fn edits_additions_and_deletions_are_enforced_and_reported_in_one_line_each() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    env.until_printed("Ctrl-C stops");
    let revision = |env: &LocalFixture| env.object("mqa", "pumps")["status"]["revision"].clone();
    let before = revision(&env);

    env.edit("acl.yaml", "telemetry", "measurements");
    env.until_printed("MqttAcl pumps changed (acl.yaml): enforced by all 3 brokers in ");
    // The line is printed before the statuses are written.
    env.until("the rule's new revision", || {
        let revision = revision(&env);
        revision.is_string() && revision != before
    });
    env.is_ready_within("30s");

    env.write(
        "more.yaml",
        "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\nmetadata: {name: pump-18, labels: {kind: pump}}\nspec: {clusterRef: {name: fleet}}\n",
    );
    env.until_printed("MqttUser pump-18 created (more.yaml): enforced by all 3 brokers in ");
    env.until("the second subject", || env.object("mqa", "pumps")["status"]["subjects"] == 2);
    env.is_ready_within("30s");
    assert!(env.state("secrets/pump-18-mqtt/password").exists());

    env.remove("more.yaml");
    env.until_printed("MqttUser pump-18 deleted (more.yaml): enforced by all 3 brokers in ");
    assert!(!env.state("secrets/pump-18-mqtt").exists());
    assert!(!env.state("objects/default/mqttusers/pump-18.json").exists());
}

#[test]
fn a_bad_manifest_says_what_to_change_and_stops_nothing_else() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    env.edit("users.yaml", "password: {}", "password: {}\n    x509: {}");
    env.until_printed("authentication requires exactly one of password and x509");
    env.edit("acl.yaml", "telemetry", "measurements");
    env.until_printed("MqttAcl pumps changed (acl.yaml): enforced");
    let status = env.run("status", &[]);
    assert!(!status.status.success());
    assert!(String::from_utf8_lossy(&status.stdout).contains("refused: users.yaml:"));
    env.edit("users.yaml", "password: {}\n    x509: {}", "password: {}");
    env.until_printed("all errors are resolved");
    env.is_ready_within("30s");
}

#[test]
fn manifests_that_are_invalid_at_startup_are_each_reported_and_the_others_run() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let head = "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: ";
    env.write("no-yaml.yaml", "kind: [\n");
    env.write("empty.yaml", "");
    std::fs::write(env.manifest("no-text.yaml"), [0xFF, 0xFE, 0x00]).unwrap();
    std::fs::create_dir(env.manifest("folder.yaml")).unwrap();
    env.write(
        "typo.yaml",
        &format!("{head}MqttUser\nmetadata: {{name: typo}}\nspec: {{clusterRef: {{name: fleet}}, grups: [a]}}\n"),
    );
    env.write(
        "filter.yaml",
        &format!(
            "{head}MqttAcl\nmetadata: {{name: filter}}\nspec:\n  clusterRef: {{name: fleet}}\n  subjects: [{{user: pump-17}}]\n  \
             rules: [{{effect: Allow, actions: [Publish], topics: [\"a/#/b\"]}}]\n"
        ),
    );
    env.write(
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
    env.up();
    env.until("the others to be Ready", || env.condition("mqa", "pumps", "Ready").0 == "True");
    let printed = env.printed();
    let status = env.run("status", &["--wait", "1s"]);
    let status = String::from_utf8_lossy(&status.stdout).into_owned();
    for (file, what) in wrong {
        for text in [&printed, &status] {
            let told = text.lines().any(|line| line.contains(file) && line.contains(what));
            assert!(told, "{file} {what} is not in:\n{text}");
        }
    }
    // Each correction is applied, including the last.
    env.edit("filter.yaml", "a/#/b", "a/b/#");
    env.until("the rule to be Ready", || env.condition("mqa", "filter", "Ready").0 == "True");
    for (file, _) in wrong {
        if !file.starts_with("filter") {
            env.remove(file.trim_end_matches([':', ' ']));
        }
    }
    env.until_printed("all errors are resolved");
    env.is_ready_within("30s");
}

#[test]
fn a_problem_that_only_the_operator_can_detect_becomes_a_condition_of_its_object() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.write(
        "odd.yaml",
        "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\nmetadata: {name: chosen}\nspec: {clusterRef: {name: fleet}, authentication: {password: {secretRef: {name: chosen}}}}\n\
         ---\napiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\nmetadata: {name: lost}\nspec: {clusterRef: {name: elsewhere}}\n",
    );
    env.up();
    env.until("the user to have a condition", || {
        env.condition("mqu", "chosen", "Ready").1.contains("Secret chosen not found")
    });
    assert!(env.condition("mqu", "lost", "Ready").1.contains("elsewhere"));
    env.until("the others to be Ready", || env.condition("mqu", "pump-17", "Ready").0 == "True");
    env.write("secret.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: chosen}\nstringData: {password: tea at five}\n");
    env.until("the user to be Ready", || env.condition("mqu", "chosen", "Ready").0 == "True");
    assert_eq!(env.read("secrets/chosen-mqtt/password"), "tea at five");
}

#[test]
fn an_older_version_runs_with_the_program_and_a_newer_one_becomes_a_condition() {
    let Some(mut env) = LocalFixture::with_brokers_after("export DUNLIN_VERSION=7.2.0") else {
        return;
    };
    let head = "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttCluster\nmetadata: {name: fleet}";
    env.write("cluster.yaml", &format!("{head}\nspec: {{version: 0.1.0, replicas: 1}}\n"));
    env.up_until_ready();
    let status = &env.object("mqc", "fleet")["status"];
    assert!(status["version"] == "7.2.0" && status["targetVersion"].is_null(), "{status}");
    env.edit("cluster.yaml", "version: 0.1.0", "version: 7.3.0");
    env.until("a condition", || {
        env.condition("mqc", "fleet", "Upgrading").1.contains("set spec.version to that")
    });
    assert_eq!(env.condition("mqc", "fleet", "Ready").0, "False");
    env.edit("cluster.yaml", "version: 7.3.0", "version: 7.2.0");
    env.is_ready_within("30s");
}

#[test]
fn brokers_are_added_and_removed_while_the_others_run_on() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    let before = env.broker_pids();
    env.edit("cluster.yaml", "replicas: 3", "replicas: 5");
    env.until_printed("MqttCluster fleet changed (cluster.yaml): applied after ");
    env.is_ready_within("60s");
    let with_five = env.broker_pids();
    assert_eq!((with_five.len(), &with_five[..3]), (5, &before[..]), "nobody was restarted");
    let aligned =
        ("True".to_owned(), "3 of 5 brokers are voters, the others are learners".to_owned());
    env.until("two to follow", || env.condition("mqc", "fleet", "MembersAligned") == aligned);
    assert_eq!(env.ready_cluster()["status"]["readyBrokers"], "5/5");

    env.edit("cluster.yaml", "replicas: 5", "replicas: 5\n  voters: 5");
    env.until("all to vote", || {
        env.condition("mqc", "fleet", "MembersAligned").1 == "every broker is a voter"
    });
    env.edit("cluster.yaml", "replicas: 5\n  voters: 5", "replicas: 3");
    env.until("the two to end", || with_five[3..].iter().all(|pid| !is_alive(*pid)));
    env.is_ready_within("60s");
    assert!(before.iter().all(|pid| is_alive(*pid)), "the others ran on");
    env.until("the status to list three", || {
        env.ready_cluster()["status"]["brokers"].as_array().unwrap().len() == 3
    });
    let printed = env.printed();
    for step in
        ["fleet-4: was demoted to learner: NotWanted", "was removed from the cluster: NotWanted"]
    {
        assert!(printed.contains(step), "{step} in\n{printed}");
    }
}

#[test]
fn another_configuration_restarts_the_brokers_one_at_a_time() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.edit("cluster.yaml", "replicas: 3", "replicas: 3\n  rollout: {minimumStable: 1s}");
    env.up_until_ready();
    let before = env.broker_pids();
    env.edit("cluster.yaml", "rollout:", "sessions: {inflightMax: 50}\n  rollout:");
    env.until_printed("MqttCluster fleet changed (cluster.yaml): applied after ");
    env.is_ready_within("30s");
    let after = env.broker_pids();
    assert!(before.iter().all(|pid| !after.contains(pid)), "{before:?} {after:?}");
    let printed = env.printed();
    let restarts = printed.lines().filter(|line| line.contains("restarting: TemplateChanged"));
    assert_eq!(restarts.count(), 3, "{printed}");
}

#[test]
fn a_deleted_cluster_stops_its_brokers_and_comes_back_with_all_it_had() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    let id = env.object("mqc", "fleet")["status"]["clusterID"].clone();
    let text = "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttCluster\nmetadata: {name: fleet}\nspec: {version: 0.1.0, replicas: 3}\n";
    env.remove("cluster.yaml");
    env.until_printed("deleted: stopping its brokers");
    env.until("the brokers to end", || env.printed().matches(": stopped in ").count() == 3);
    env.write("cluster.yaml", text);
    env.until("the cluster to be Ready", || env.condition("mqc", "fleet", "Ready").0 == "True");
    assert_eq!(env.object("mqc", "fleet")["status"]["clusterID"], id);
    env.is_ready_within("30s");
}

#[test]
fn a_user_that_is_deleted_and_made_again_has_a_status_of_its_own() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    env.until_printed("Ctrl-C stops");
    let users = std::fs::read_to_string(env.manifest("users.yaml")).unwrap();
    env.remove("users.yaml");
    env.until_printed("MqttUser pump-17 deleted (users.yaml)");
    env.edit("acl.yaml", "telemetry", "measurements");
    env.until_printed("MqttAcl pumps changed (acl.yaml): enforced");
    env.write("users.yaml", &users);
    env.until_printed("MqttUser pump-17 created (users.yaml)");
    env.is_ready_within("30s");
    let user = env.object("mqu", "pump-17");
    let enforced = &env.ready_cluster()["status"]["policy"]["revision"];
    assert_eq!(user["status"]["revision"], *enforced);
    let created = user["metadata"]["creationTimestamp"].as_str().unwrap();
    for condition in user["status"]["conditions"].as_array().unwrap() {
        assert!(condition["lastTransitionTime"].as_str().unwrap() >= created, "{user:#}");
    }
}

#[test]
fn an_offline_user_deletion_removes_its_credentials_but_a_broken_manifest_keeps_them() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    env.stop();
    let password = env.read("secrets/pump-17-mqtt/password");
    let manifests = ["cluster.yaml", "acl.yaml", "users.yaml"];
    let texts = manifests.map(|name| std::fs::read_to_string(env.manifest(name)).unwrap());

    env.write("users.yaml", "kind: [\n");
    env.up();
    env.until_printed("fleet-2: started, process ");
    env.stop();
    manifests.iter().for_each(|name| env.remove(name));
    env.up();
    env.until("the objects to go", || {
        !env.state("objects/default/mqttusers/pump-17.json").exists()
    });
    // The signal may arrive before the handler is installed.
    test_kit::signal("TERM", env.operator_pid());
    env.ended();
    manifests.iter().zip(&texts).for_each(|(name, text)| env.write(name, text));
    env.up_until_ready();
    assert_eq!(env.read("secrets/pump-17-mqtt/password"), password);
    env.stop();

    let (pump, _) = texts[2].split_once("---").unwrap();
    env.write("users.yaml", pump);
    env.up();
    env.until("its credentials to go", || !env.state("secrets/control-room-mqtt").exists());
    env.is_ready_within("60s");
    assert_eq!(env.read("secrets/pump-17-mqtt/password"), password);
}
