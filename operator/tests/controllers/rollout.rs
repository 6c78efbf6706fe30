//! Tests rollout plans, rollbacks and concurrency limits across namespaces and operator restarts.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use operator::kubernetes::RolloutLimiter;
use operator::kubernetes::Settings;
use operator::test_support::FakeBrokers;
use operator::test_support::settings;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::world::{MISSING_VERSION, Running, World, kubelet};

fn spec(version: &str, mut rollout: Value) -> Value {
    rollout["minimumStable"] = json!("0s");
    json!({"version": version, "rollout": rollout})
}

async fn until_back(world: &World, restarts: usize) {
    let is_back = |world: &World| {
        let cluster = world.cluster();
        world.deleted_pods().len() == restarts
            && World::reason(&cluster, "Ready") == "Reverted"
            && cluster["status"]["readyBrokers"] == "3/3"
    };
    world.until("the old version serves", is_back).await;
}

/// The writes of several reconciles, during which clients connect and the clock advances.
async fn writes_of_passes(world: &World, running: &Running) -> Vec<String> {
    let passes = running.metrics.reconcile_seconds.with_label_values(&["cluster"]);
    let second = || jiff::Timestamp::now().as_second();
    let mut before = 0;
    // The first round lets pending writes finish.
    for _ in 0..2 {
        before = world.writes().len();
        let (first, began) = (passes.get_sample_count(), second());
        let have_passed = |world: &World| {
            world.brokers.set_connections("fleet-1", passes.get_sample_count());
            world.touch();
            passes.get_sample_count() > first + 4 && second() > began
        };
        world.until("some passes", have_passed).await;
    }
    world.brokers.set_connections("fleet-1", 0);
    world.writes().split_off(before)
}

#[tokio::test]
async fn a_revert_leaves_the_spec_survives_a_restart_and_can_be_tried_again() {
    let (world, running) = World::ready().await;
    let bad = spec(MISSING_VERSION, json!({"progressDeadline": "1s"}));
    world.apply_cluster(bad.clone());
    until_back(&world, 2).await;
    assert_eq!(world.cluster()["spec"], bad);
    assert_eq!(World::reason(&world.cluster(), "Stalled"), "Reverted");
    assert!(world.cluster_message("Reverted").contains("ImagePullBackOff: no image"));
    world.until("an Event", |world| world.has_event("Warning Reverted")).await;
    running.stop().await;

    let running = world.start();
    assert_eq!(writes_of_passes(&world, &running).await, [""; 0]);
    assert_eq!(world.deleted_pods(), ["fleet-2"; 2]);
    world.apply_cluster(spec(MISSING_VERSION, json!({"progressDeadline": "1s", "attempt": 1})));
    until_back(&world, 4).await;
    world.apply_cluster(spec("0.5.0", json!({})));
    world.until("a good version is rolled out", World::is_all_ready).await;
    assert_eq!(World::reason(&world.cluster(), "Reverted"), "NotReverted");
    running.stop().await;
}

#[tokio::test]
async fn a_paused_plan_can_be_read_and_is_not_written_again_for_each_client() {
    let (world, running) = World::ready().await;
    assert!(!world.cluster_events().concat().contains("to replace"), "it is new");
    world.brokers.set_connections("fleet-2", 2_000);
    world.apply_cluster(spec("0.5.0", json!({"paused": true})));
    world.until_cluster_reason("Upgrading", "Paused").await;
    let plan = world.cluster()["status"]["plan"].to_string();
    assert!(plan.contains("clients: 2000; about 20s") && plan.contains("40s in total"), "{plan}");
    assert_eq!(writes_of_passes(&world, &running).await, [""; 0]);
    running.stop().await;
}

#[tokio::test]
async fn a_refused_version_skip_leaves_the_running_cluster_in_effect() {
    let (world, running) = World::ready().await;
    world.apply_cluster(spec("0.6.0", json!({})));
    world.until_cluster_reason("Ready", "VersionSkipRefused").await;
    assert_eq!(writes_of_passes(&world, &running).await, [""; 0]);
    assert_eq!(image(&world, "iot"), "0.4.0");
    world.edit_rule("still/%u");
    world.until("rights are kept up to date", |world| world.is_enforced("still/")).await;
    running.stop().await;
}

#[tokio::test]
async fn a_downgrade_below_the_feature_level_is_refused_also_after_a_restart() {
    let (world, running) = World::ready().await;
    world.apply_cluster(spec("0.5.0", json!({})));
    world.until("it is rolled out", World::is_all_ready).await;
    world.brokers.set_feature_level(11);
    writes_of_passes(&world, &running).await;
    running.stop().await;

    world.apply_cluster(spec("0.4.0", json!({})));
    let running = world.start();
    world.until_cluster_reason("Ready", "DowngradeRefused").await;
    assert_eq!((&*image(&world, "iot"), world.deleted_pods().len()), ("0.5.0", 3));
    running.stop().await;
}

/// The tag of the image that a new pod would get.
fn image(world: &World, namespace: &str) -> String {
    let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/fleet");
    let set = world.server.object(&path).expect("a StatefulSet");
    let image = set["spec"]["template"]["spec"]["containers"][0]["image"].as_str();
    image.and_then(|image| image.rsplit(':').next()).expect("a tag").to_owned()
}

#[tokio::test]
async fn a_bad_image_reaches_two_of_three_namespaces_although_the_operator_restarts() {
    let (world, mut tasks) = (World::new(), JoinSet::new());
    let [lab, plant] = ["lab", "plant"].map(|namespace| {
        let brokers = Arc::new(FakeBrokers::new("", &["fleet-0", "fleet-1", "fleet-2"]));
        tasks.spawn(kubelet(world.server.clone(), Arc::clone(&brokers), namespace));
        brokers
    });
    let start = || {
        let fleet = RolloutLimiter::new(1);
        fleet.await_scopes(3);
        [("lab", &lab), ("plant", &plant), ("iot", &world.brokers)].map(|(namespace, brokers)| {
            let settings = Settings { rollout_limiter: fleet.clone(), ..settings() };
            Running::start(world.server.client(), Some(namespace), brokers, settings)
        })
    };
    let path = |namespace: &str| world.cluster_path().replace("/iot/", &format!("/{namespace}/"));
    let cluster = |namespace: &str| world.server.object(&path(namespace)).unwrap_or_default();
    let apply = |namespace: &str, version: &str| {
        let spec = spec(version, json!({"progressDeadline": "1s"}));
        world.server.put(&path(namespace), |it| super::world::fill(it, "MqttCluster", spec));
    };
    let all = ["iot", "lab", "plant"];
    all.iter().for_each(|namespace| apply(namespace, "0.4.0"));
    let running = start();
    world.until("all are ready", |_| all.iter().all(|it| World::is_ready(&cluster(it)))).await;
    world.brokers.set_connections("fleet-2", 1);
    apply("iot", MISSING_VERSION);
    world.until_cluster_reason("Upgrading", "Draining").await;
    futures::future::join_all(running.map(Running::stop)).await;

    apply("lab", MISSING_VERSION);
    let running = start();
    let says = async |namespace: &str, text: &str| {
        let says = |world: &World| {
            world.touch_in(namespace);
            World::message(&cluster(namespace), "Ready").contains(text)
        };
        world.until(text, says).await;
    };
    says("lab", "a rollout is in progress in iot/fleet").await;
    world.brokers.set_connections("fleet-2", 0);
    // One tenant's failure does not block the image for another.
    says("lab", "the operator rolled back").await;
    apply("plant", MISSING_VERSION);
    says("plant", "failed in lab/fleet").await;
    world.until("new pods get the old image", |world| image(world, "plant") == "0.4.0").await;
    assert!(!world.writes().concat().contains("DELETE /api/v1/namespaces/plant/pods"));
    apply("plant", "0.5.0");
    world
        .until("a good version passes", |_| cluster("plant")["status"]["version"] == "0.5.0")
        .await;
    futures::future::join_all(running.map(Running::stop)).await;
}

#[tokio::test]
async fn ready_waits_until_a_version_is_stable_so_that_a_revert_goes_back_one_version() {
    let world = World::new();
    let apply = |version: &str| {
        let rollout = json!({"minimumStable": "1h", "progressDeadline": "1s"});
        world.apply_cluster(json!({"version": version, "replicas": 1, "rollout": rollout}));
    };
    let pass_two_hours = || world.ahead.fetch_add(7_200, Ordering::Relaxed);
    let is_ready = |world: &World| {
        world.touch();
        World::is_ready(&world.cluster())
    };
    apply("0.4.0");
    let running = world.start();
    world.until("a first start waits for nothing", |world| World::is_ready(&world.cluster())).await;
    // The pod is replaced as in a node drain, so the clock need not move.
    apply("0.4.1");
    world.until("new pods get the version", |world| image(world, "iot") == "0.4.1").await;
    world.delete("/api/v1/namespaces/iot/pods/fleet-0");
    let is_tried = |world: &World| world.cluster_message("Ready").contains("yet to prove stable");
    world
        .until("it is on trial", |world| {
            is_tried(world) && world.cluster()["status"]["readyBrokers"] == "1/1"
        })
        .await;
    pass_two_hours();
    world.until("it has proved stable", is_ready).await;
    apply(MISSING_VERSION);
    world.until_cluster_reason("Ready", "Reverted").await;
    assert!(world.cluster_message("Ready").contains("rolled back to 0.4.1"));
    running.stop().await;
}

#[tokio::test]
async fn a_start_an_upgrade_and_a_scale_out_cause_no_warning_but_a_lost_broker_does() {
    let world = World::with_brokers(4);
    world.apply_quickstart();
    let running = world.start_until_ready().await;
    world.brokers.set_connections("fleet-1", 1);
    world.apply_cluster(spec("0.5.0", json!({})));
    world.until_cluster_reason("Upgrading", "Draining").await;
    world.brokers.set_connections("fleet-1", 0);
    world.until("it is rolled out", World::is_all_ready).await;
    world.set_spec("replicas", json!(4));
    world.until("it has grown", World::is_all_ready).await;
    let revision = |world: &World| world.cluster()["status"]["policy"]["revision"].clone();
    let before = revision(&world);
    world.edit_rule("other/%u");
    let is_enforced = |world: &World| {
        world.touch();
        revision(world).is_string() && revision(world) != before && world.is_all_ready()
    };
    world.until("the rule is enforced", is_enforced).await;
    let warnings =
        Vec::from_iter(world.cluster_events().into_iter().filter(|it| it.starts_with("Warning")));
    assert_eq!(warnings, [""; 0]);

    world.brokers.set_up("fleet-3", false);
    world.touch();
    world.until("the loss is told", |world| world.has_event("Warning BrokersNotServing")).await;
    running.stop().await;
}

#[tokio::test]
async fn a_hold_reaches_the_brokers_without_a_number_and_the_status_has_the_level() {
    let (world, running) = World::ready().await;
    let is_capped = |world: &World| {
        let found = world.server.object("/api/v1/namespaces/iot/configmaps/fleet-config");
        found.unwrap_or_default().to_string().contains("feature_level_max")
    };
    assert_eq!(world.cluster()["status"]["featureLevel"], 10);
    for (is_held, restarts) in [(true, 3), (false, 6)] {
        world.apply_cluster(spec("0.4.0", json!({"holdFeatureLevel": is_held})));
        world.until("every broker has it", World::is_all_ready).await;
        assert_eq!((is_capped(&world), world.deleted_pods().len()), (is_held, restarts));
    }
    running.stop().await;
}

#[tokio::test]
async fn the_default_image_is_next_to_the_operators_unless_brokers_already_run_from_it() {
    for (is_new, expected) in [(true, "registry.example:5000/iot"), (false, "ghcr.io/dunlin")] {
        let world = World::quickstart();
        if !is_new {
            world.start_until_ready().await.stop().await;
        }
        let image = "registry.example:5000/iot/mqtt-operator:0.4.0".to_owned();
        let settings =
            operator::kubernetes::Settings { image, ..operator::test_support::settings() };
        let running =
            super::world::Running::start(world.server.client(), None, &world.brokers, settings);
        world.until("everything is ready", World::is_all_ready).await;
        world.set_spec("version", json!("0.5.0"));
        world.until("it is upgraded", |it| it.cluster()["status"]["version"] == "0.5.0").await;
        let pod = world.server.object("/api/v1/namespaces/iot/pods/fleet-0").unwrap();
        assert_eq!(pod["spec"]["containers"][0]["image"], format!("{expected}/mqtt-broker:0.5.0"));
        running.stop().await;
    }
}

#[tokio::test]
async fn an_older_cluster_is_left_running_until_the_previous_operator_has_raised_its_level() {
    let (world, running) = World::ready().await;
    running.stop().await;
    let policy = world.brokers.policy().revision();
    let set_level = |level: u32| {
        world.server.put(&world.cluster_path(), |it| it["status"]["featureLevel"] = json!(level));
    };

    set_level(9);
    world.apply_cluster(spec("0.5.0", json!({})));
    world.edit_rule("fleet/%u/after");
    let running = world.start();
    world.until_cluster_says("Ready", "BrokersTooOld", "return to the 0.4.0 operator").await;
    world.until_cluster_says("PolicyInSync", "BrokersTooOld", "no changes to users or ACLs").await;
    let acl_says =
        |it: &World| World::message(&it.acl("pumps"), "Ready").contains("0.4.0 operator");
    world.until("the edited ACL says that it is not enforced", acl_says).await;
    assert_eq!((&*image(&world, "iot"), world.deleted_pods().len()), ("0.4.0", 0));
    assert_eq!(world.brokers.policy().revision(), policy);
    running.stop().await;

    set_level(10);
    let running = world.start();
    world.until("it is upgraded", |it| it.is_all_ready() && image(it, "iot") == "0.5.0").await;
    assert_ne!(world.brokers.policy().revision(), policy);
    running.stop().await;
}

#[tokio::test]
async fn a_version_before_the_previous_release_is_refused() {
    let (world, running) = World::ready().await;
    world.apply_cluster(spec("0.3.0", json!({})));
    world.until_cluster_says("Ready", "InvalidValue", "manages brokers from 0.4.0").await;
    assert_eq!(image(&world, "iot"), "0.4.0");
    running.stop().await;
}
