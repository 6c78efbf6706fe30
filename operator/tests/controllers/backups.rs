//! Backups follow their schedule. Their failures are reported, and harm no cluster.

use operator_api::backup::{Destination, ENDPOINTS_ANNOTATION};
use serde_json::json;

use super::world::{World, fill};

const NIGHTLY: &str = "/apis/mqtt.dunlin.io/v1alpha1/namespaces/iot/mqttbackups/nightly";

#[tokio::test]
async fn clusters_work_while_backups_or_jobs_cannot_be_listed() {
    for (refused, advice) in [
        ("GET /apis/mqtt.dunlin.io/v1alpha1/mqttbackups", ""),
        ("GET /apis/batch/v1/jobs", "upgrade its chart"),
    ] {
        let world = World::new();
        world.server.refuse(refused);
        world.apply_quickstart();
        world.server.put(NIGHTLY, |backup| {
            backup["apiVersion"] = json!("mqtt.dunlin.io/v1alpha1");
            backup["kind"] = json!("MqttBackup");
            backup["spec"] = json!({"clusterRef": {"name": "fleet"},
                "destination": {"volumeClaim": {"name": "b"}}});
        });
        let running = world.start();
        world.until("everything else is ready", World::is_all_ready).await;
        let said = |world: &World| World::message(&world.server.object(NIGHTLY).unwrap(), "Ready");
        world.until("the backup says why not", |world| said(world).contains(advice)).await;
        world.until("it was refused", |world| !world.server.refusals().is_empty()).await;
        running.stop().await;
    }
}

#[tokio::test]
async fn permissions_are_enforced_while_a_leftover_of_a_restore_cannot_be_deleted() {
    const ROLE: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/iot/roles/fleet.restore";
    let (world, running) = World::ready().await;
    running.stop().await;
    let owned = world.secret("fleet-ca")["metadata"].take();
    world.server.put(ROLE, |role| {
        role["metadata"]["labels"] = owned["labels"].clone();
        role["metadata"]["ownerReferences"] = owned["ownerReferences"].clone();
    });
    world.server.refuse(&format!("DELETE {ROLE}"));

    let running = world.start();
    world.edit_rule("still/%u");
    world.until("the rule is enforced", |world| world.is_enforced("still/")).await;
    world.until("it was refused", |world| !world.server.refusals().is_empty()).await;
    world.server.allow_all();
    world.touch();
    world.until_deleted(ROLE).await;
    running.stop().await;
}

#[tokio::test]
async fn a_failing_backup_is_a_metric_while_its_schedule_is_in_effect() {
    let world = World::new();
    let running = world.start();
    let series = r#"failing_backups{mqtt_cluster="gone",mqtt_namespace="iot"}"#;
    for (mut spec, value) in [
        (json!({"schedule": "@daily"}), 1),
        (json!({}), 0),
        (json!({"schedule": "never"}), 1),
        (json!({"schedule": "never", "suspended": true}), 0),
    ] {
        spec["clusterRef"] = json!({"name": "gone"});
        spec["destination"] = json!({"volumeClaim": {"name": "b"}});
        world.server.put(NIGHTLY, |backup| fill(backup, "MqttBackup", spec));
        let line = format!("{series} {value}");
        world.until(&line, |_| running.metrics.encode_text().unwrap().contains(&line)).await;
    }
    world.delete(NIGHTLY);
    world.until("it is gone", |_| !running.metrics.encode_text().unwrap().contains(series)).await;
    running.stop().await;
}

#[tokio::test]
async fn a_schedule_that_is_due_starts_a_job() {
    let world = World::quickstart();
    let to: Destination = serde_json::from_value(json!({"volumeClaim": {"name": "b"}})).unwrap();
    let spec = json!({"clusterRef": {"name": "fleet"}, "schedule": "@daily", "destination": to});
    world.server.put(NIGHTLY, |backup| {
        fill(backup, "MqttBackup", spec);
        // After a success at this destination, only the schedule makes a backup due.
        backup["status"]["attempt"] = json!({"generation": 1, "failures": 0,
            "startedAt": "2020-01-01T00:00:00Z", "endedAt": "2020-01-01T00:01:00Z",
            "destination": to.to_string()});
    });
    let running = world.start();
    let has_job = |world: &World| world.server.paths().concat().contains("/jobs/nightly-backup-");
    world.until("its Job exists", has_job).await;
    running.stop().await;
}

#[tokio::test]
async fn jobs_run_as_an_account_only_for_an_endpoint_that_it_lists() {
    const ACCOUNT: &str = "/api/v1/namespaces/iot/serviceaccounts/backups";
    let job = |world: &World| {
        let path = world.server.paths().into_iter().find(|path| path.contains("/jobs/"))?;
        Some(world.server.object(&path)?["spec"]["template"]["spec"].take())
    };
    for is_restore in [false, true] {
        let world = World::new();
        match is_restore {
            true => world.apply_cluster(
                json!({"version": "0.4.0", "foundedFrom": {"backup": {"name": "nightly"}}}),
            ),
            false => world.apply_quickstart(),
        }
        let s3 = json!({"endpoint": "https://s3.example", "bucket": "b", "serviceAccountName": "backups"});
        let said = |world: &World| match is_restore {
            true => world.cluster_message("Ready"),
            false => World::message(&world.server.object(NIGHTLY).unwrap(), "Ready"),
        };
        for (keep, (listed, words)) in (1..).zip([
            (None, "ServiceAccount backups is missing"),
            (Some("https://s3.example.org"), "does not allow backups to https://s3.example:"),
            (Some("https://other.example, https://s3.example/"), ""),
        ]) {
            if let Some(listed) = listed {
                world.server.put(ACCOUNT, |account| {
                    account["metadata"]["annotations"] = json!({ENDPOINTS_ANNOTATION: listed});
                });
            }
            let spec =
                json!({"clusterRef": {"name": "fleet"}, "destination": {"s3": s3}, "keep": keep});
            world.server.put(NIGHTLY, |backup| fill(backup, "MqttBackup", spec));
            let running = world.start();
            let is_done = |world: &World| {
                said(world).contains(words) && job(world).is_some() == words.is_empty()
            };
            world.until(words, is_done).await;
            running.stop().await;
        }
        let pod = job(&world).unwrap();
        assert_eq!(pod["serviceAccountName"], "backups");
        assert_eq!(pod["automountServiceAccountToken"], is_restore);
        assert!(!pod["volumes"].to_string().contains("destination"), "there is no Secret to mount");
        let binding =
            "/apis/rbac.authorization.k8s.io/v1/namespaces/iot/rolebindings/fleet.restore";
        let subject = world.server.object(binding).map(|mut one| one["subjects"][0]["name"].take());
        assert_eq!(subject, is_restore.then(|| json!("backups")));
    }
}
