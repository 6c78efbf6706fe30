//! Tests that the statuses and Events of users and ACLs reflect actual enforcement.

use broker_policy::{Record, RecordKey};
use serde_json::{Value, json};

use super::world::World;

/// An ACL that selects users by label.
fn by_kind(kind: &str) -> Value {
    let rule = json!({"effect": "Allow", "actions": ["Publish"], "topics": [kind]});
    json!({"clusterRef": {"name": "fleet"}, "rules": [rule],
        "subjects": [{"users": {"matchLabels": {"kind": kind}}}]})
}

fn is_propagating(object: &Value) -> bool {
    World::reason(object, "Ready") == "Propagating"
        && World::reason(object, "Enforced") == "Propagating"
}

#[tokio::test]
async fn an_edit_is_not_ready_while_one_broker_lags() {
    let (world, running) = World::ready().await;
    world.brokers.set_lag("fleet-2", usize::MAX);
    world.edit_rule("fleet/%u/state");
    world.until("the rules wait", |world| is_propagating(&world.acl("pumps"))).await;
    let waiting = world.acl("pumps");
    assert_eq!(waiting["status"]["observedGeneration"], 2);
    assert!(waiting["status"]["revision"].is_null(), "{waiting:#}");
    assert!(World::is_ready(&world.user("pump-1")), "whom the edit does not concern stays ready");

    world.brokers.set_lag("fleet-2", 0);
    world.until("the edit is enforced", |world| World::is_ready(&world.acl("pumps"))).await;
    assert!(world.acl("pumps")["status"]["revision"].is_string());
    running.stop().await;
}

#[tokio::test]
async fn an_edited_label_makes_the_user_and_its_rules_wait_for_the_lagging_broker() {
    let world = World::quickstart();
    world.apply_acl("pumps", by_kind("pump"));
    world.apply_acl("valves", by_kind("valve"));
    let running = world.start_until_ready().await;
    world.until("the valves are ready", |world| World::is_ready(&world.acl("valves"))).await;
    world.brokers.set_lag("fleet-2", usize::MAX);
    world.server.put(&world.user_path("pump-1"), |user| {
        user["metadata"]["labels"] = json!({"kind": "valve"});
    });
    world.until("the user waits", |world| is_propagating(&world.user("pump-1"))).await;
    world.until("its rules wait", |world| is_propagating(&world.acl("valves"))).await;
    assert_eq!(world.user("pump-1")["metadata"]["generation"], 1);
    assert!(World::is_ready(&world.user("pump-2")) && World::is_ready(&world.acl("pumps")));

    world.brokers.set_lag("fleet-2", 0);
    world
        .until("the label is enforced", |world| {
            World::is_ready(&world.user("pump-1")) && World::is_ready(&world.acl("valves"))
        })
        .await;
    running.stop().await;
}

#[tokio::test]
async fn a_restarted_operator_reports_an_edit_made_during_its_downtime_as_not_yet_enforced() {
    let world = World::quickstart();
    world.apply_acl("pumps", by_kind("pump"));
    let running = world.start_until_ready().await;
    world.until_at_rest(&running).await;
    running.stop().await;
    world.brokers.set_lag("fleet-2", usize::MAX);
    world.server.put(&world.user_path("pump-1"), |user| {
        user["metadata"]["labels"] = json!({"kind": "pump"});
    });
    let restarted = world.start();
    world.until("the user waits", |world| is_propagating(&world.user("pump-1"))).await;
    assert!(World::is_ready(&world.user("pump-2")));
    world.brokers.set_lag("fleet-2", 0);
    world.until("everything is ready again", World::is_all_ready).await;
    restarted.stop().await;
}

#[tokio::test]
async fn a_rejected_policy_is_reported_on_the_affected_objects_until_it_is_accepted() {
    let (world, running) = World::ready().await;
    world.brokers.refuse_policy(true);
    world.edit_rule("fleet/%u/state");
    world
        .until("the rules say why", |world| {
            World::message(&world.acl("pumps"), "Ready").contains("not such a policy")
        })
        .await;
    assert_eq!(World::reason(&world.acl("pumps"), "Ready"), "PolicyRefused");
    assert!(World::is_ready(&world.user("pump-1")));
    world
        .until("the cluster says why", |world| {
            world.cluster_message("PolicyInSync").contains("not such a policy")
        })
        .await;

    world.brokers.refuse_policy(false);
    world.edit_rule("fleet/%u/other");
    world.until("an edit is taken at once", World::is_all_ready).await;
    world.until_cluster_reason("PolicyInSync", "Enforced").await;
    running.stop().await;
}

#[tokio::test]
async fn sent_records_are_counted_by_operation() {
    let (world, running) = World::ready().await;
    // Two clients, the role and the settings.
    assert_eq!((running.records_sent("upsert"), running.records_sent("removal")), (4, 0));
    world.delete(&world.user_path("pump-1"));
    world.until_deleted(&world.user_path("pump-1")).await;
    assert_eq!((running.records_sent("upsert"), running.records_sent("removal")), (4, 1));
    running.stop().await;
}

#[tokio::test]
async fn events_report_enforcement_problems_and_repairs_of_objects() {
    let world = World::quickstart();
    let running = world.start();
    let is_said = |event: &str| world.events().iter().any(|said| said == event);
    world.until("everything is ready", World::is_all_ready).await;
    world
        .until("that is said", |_| {
            is_said("Normal Enforced MqttUser pump-1") && is_said("Normal Enforced MqttAcl pumps")
        })
        .await;

    let taken = json!({"clusterRef": {"name": "fleet"}, "username": "pump-1"});
    world.apply_user("thief", taken);
    world.edit_rule("fleet/#/state");
    world
        .until("the problems are said", |_| {
            is_said("Warning UsernameTaken MqttUser thief")
                && is_said("Warning InvalidTopic MqttAcl pumps")
        })
        .await;
    assert!(!is_said("Normal Enforced MqttUser thief"));
    world.server.put(&world.user_path("thief"), |user| {
        user["spec"]["username"] = json!("honest");
    });
    world.until("that it is mended is said", |_| is_said("Normal Enforced MqttUser thief")).await;
    running.stop().await;
}

#[tokio::test]
async fn many_new_users_cause_a_few_events_and_a_summary_and_a_restart_causes_none() {
    const USERS: usize = 200;
    let world = World::quickstart();
    for number in 0..USERS {
        world.apply_user(&format!("sensor-{number}"), json!({"clusterRef": {"name": "fleet"}}));
    }
    let running = world.start();
    world
        .until("every user is ready", |world| {
            world.is_all_ready()
                && (0..USERS).all(|at| World::is_ready(&world.user(&format!("sensor-{at}"))))
        })
        .await;
    world
        .until("the sum is said", |world| {
            world.events().iter().any(|said| said == "Normal ManyEnforced MqttCluster fleet")
        })
        .await;
    let about_users =
        |world: &World| world.events().iter().filter(|said| said.contains(" MqttUser ")).count();
    assert!(about_users(&world) < USERS / 2, "{}", about_users(&world));
    world.until_at_rest(&running).await;
    running.stop().await;

    let before = about_users(&world);
    let restarted = world.start();
    world.until_at_rest(&restarted).await;
    restarted.stop().await;
    assert_eq!(about_users(&world), before);
}

#[tokio::test(start_paused = true)]
async fn users_and_rules_without_a_cluster_are_reported_and_cost_nothing_until_it_exists() {
    let world = World::new();
    world.apply_user("pump-1", json!({"clusterRef": {"name": "fleet"}}));
    world.apply_acl("pumps", by_kind("pump"));
    let running = world.start();
    let is_told = |object: &Value| World::reason(object, "Ready") == "UnknownCluster";
    world
        .until("both are told", |world| {
            is_told(&world.user("pump-1")) && is_told(&world.acl("pumps"))
        })
        .await;
    // This is virtual time, which advances whenever the runtime is idle.
    let started = tokio::time::Instant::now();
    world
        .until("a while has passed", |_| started.elapsed() > std::time::Duration::from_secs(50))
        .await;
    let passes = running.passes("rights");
    assert!(passes < 20, "{passes} passes");
    world.apply_quickstart();
    world.until("the cluster is there", World::is_all_ready).await;
    running.stop().await;
}

#[tokio::test]
async fn an_edit_is_not_enforced_while_a_ready_broker_does_not_answer() {
    let (world, running) = World::ready().await;
    world.brokers.set_up("fleet-2", false);
    world.edit_rule("fleet/%u/state");
    world
        .until("the rules wait for the silent broker", |world| {
            let acl = world.acl("pumps");
            is_propagating(&acl) && World::message(&acl, "Enforced").contains("fleet-2")
        })
        .await;
    world
        .until("the cluster says so", |world| {
            World::reason(&world.cluster(), "PolicyInSync") != "Enforced"
        })
        .await;
    world.server.put("/api/v1/namespaces/iot/pods/fleet-2", |pod| {
        pod["status"]["conditions"][0]["status"] = json!("False");
    });
    world
        .until("a broker whose pod is not ready holds nothing up", |world| {
            World::is_ready(&world.acl("pumps"))
        })
        .await;
    running.stop().await;
}

#[tokio::test]
async fn revoking_a_permission_does_not_wait_for_new_users() {
    let (world, running) = World::ready().await;
    world.server.hold("PATCH /api/v1/namespaces/iot/secrets/sensor-");
    for number in 0..50 {
        world.apply_user(&format!("sensor-{number}"), json!({"clusterRef": {"name": "fleet"}}));
    }
    let suspend = |user: &mut Value| user["spec"]["suspended"] = json!(true);
    world.server.put(&world.user_path("pump-1"), suspend);
    let client = |world: &World, name: &str| {
        let record = world.brokers.policy().get(&RecordKey::client(name)).cloned()?;
        let Record::Client(client) = &*record else { return None };
        Some(client.clone())
    };
    world
        .until("the suspension is in force", |world| {
            client(world, "pump-1").is_some_and(|pump| pump.disabled && pump.password.is_some())
        })
        .await;
    world.until("the user says so", |world| World::is_ready(&world.user("pump-1"))).await;
    world.edit_rule("fleet/%u/less");
    world.until("a narrowed rule is in force", |world| world.is_enforced("fleet/%u/less")).await;
    world.delete(&world.user_path("pump-2"));
    world.until("a deleted user is gone", |world| world.user("pump-2").is_null()).await;
    assert!(client(&world, "pump-2").is_none());
    assert!(client(&world, "sensor-1").is_none(), "it has no credentials yet");
    world.server.release_all();
    world.until("new users follow", |world| World::is_ready(&world.user("sensor-49"))).await;
    running.stop().await;
}

#[tokio::test]
async fn a_new_user_costs_three_writes_and_no_secret_read() {
    let (world, running) = World::ready().await;
    world.server.refuse("GET /api/v1/namespaces/iot/secrets/sensor-");
    world.apply_user("sensor-1", json!({"clusterRef": {"name": "fleet"}}));
    world.until("it is ready", |world| World::is_ready(&world.user("sensor-1"))).await;
    world.until_at_rest(&running).await;
    running.stop().await;
    let mut writes = world.writes();
    writes.retain(|write| write.contains("sensor-1"));
    writes.sort_unstable();
    let user = world.user_path("sensor-1");
    let secret = "PATCH /api/v1/namespaces/iot/secrets/sensor-1-mqtt".to_owned();
    assert_eq!(writes, [secret, format!("PATCH {user}"), format!("PATCH {user}/status")]);
    assert!(world.server.refusals().is_empty(), "{:?}", world.server.refusals());
}

#[tokio::test]
async fn a_secret_that_the_operator_does_not_see_is_left_alone() {
    let world = World::quickstart();
    world.server.put("/api/v1/namespaces/iot/secrets/sensor-1-mqtt", |secret| {
        secret["apiVersion"] = json!("v1");
        secret["kind"] = json!("Secret");
        secret["data"] = json!({"token": "bm9uc2Vuc2U="});
    });
    let theirs = world.secret("sensor-1-mqtt");
    world.apply_user("sensor-1", json!({"clusterRef": {"name": "fleet"}}));
    let running = world.start();
    world
        .until("it is told", |world| {
            World::message(&world.user("sensor-1"), "Ready").contains("iot/sensor-1-mqtt")
        })
        .await;
    assert_eq!(world.secret("sensor-1-mqtt"), theirs);
    running.stop().await;
}

#[tokio::test]
async fn a_restarted_operator_revokes_nothing_from_users_that_it_has_not_reconciled_yet() {
    let (world, running) = World::ready().await;
    running.stop().await;
    // Its Secret was deleted while the operator was down, and the replacement is delayed.
    world.delete("/api/v1/namespaces/iot/secrets/pump-1-mqtt");
    world.server.hold("PATCH /api/v1/namespaces/iot/secrets/pump-1-mqtt");
    let restarted = world.start();
    world.edit_rule("fleet/%u/after");
    world.until("an edit is in force", |world| world.is_enforced("fleet/%u/after")).await;
    assert_eq!(restarted.records_sent("removal"), 0, "its clients stay connected");
    world.server.release_all();
    world.until("everything is ready again", World::is_all_ready).await;
    restarted.stop().await;
}

#[tokio::test]
async fn a_provided_secret_without_its_label_is_distinguished_from_a_missing_one() {
    let world = World::quickstart();
    let given = |name: &str| {
        json!({"clusterRef": {"name": "fleet"},
            "authentication": {"password": {"secretRef": {"name": name}}}})
    };
    world.server.put("/api/v1/namespaces/iot/secrets/mine", |secret| {
        secret["apiVersion"] = json!("v1");
        secret["kind"] = json!("Secret");
        secret["data"] = json!({"password": "c2VjcmV0LXBhc3N3b3Jk"});
    });
    world.apply_user("labelled", given("mine"));
    world.apply_user("created", given("theirs"));
    let running = world.start();
    let says = |world: &World, user: &str, what: &str| {
        World::message(&world.user(user), "Ready").contains(what)
    };
    world
        .until("both are told", |world| {
            says(world, "labelled", "the Secret mine lacks a label")
                && says(world, "created", "the Secret theirs does not exist")
        })
        .await;
    world.server.put("/api/v1/namespaces/iot/secrets/mine", |secret| {
        secret["metadata"]["labels"] = json!({"mqtt.dunlin.io/watch": "true"});
    });
    world.until("the label is enough", |world| World::is_ready(&world.user("labelled"))).await;
    running.stop().await;
}

#[tokio::test]
async fn a_warning_event_counts_the_dormant_subscriptions_of_all_brokers() {
    let (world, running) = World::ready().await;
    world.until_at_rest(&running).await;
    assert!(!world.has_event("Warning SubscriptionsDormant"));
    world.brokers.report_dormant(2);
    world.edit_rule("fleet/%u/typo");
    let event = "Warning SubscriptionsDormant: ACLs now deny existing subscriptions (count: 6)";
    world.until(event, |world| world.has_event(event)).await;
    running.stop().await;
}
