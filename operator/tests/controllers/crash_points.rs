//! The operator crashes after its nth write, for every n. The cluster must become Ready and keep
//! its CAs, both after a restart and after it is deleted and recreated.
//!
//! Each scenario runs once, and the API server and the brokers are copied after every write. A
//! crash leaves exactly that state, so no run has to be repeated up to its nth write.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use mock_api::MockApi;
use operator::kubernetes::{Clock, Settings};
use operator::test_support::{FakeBrokers, settings};
use parking_lot::Mutex;
use serde_json::{Value, json};
use test_servers::summary;
use tokio::time::Instant;

use super::corporate_pki::Company;
use super::rotation::{ids, load};
use super::world::{CLAIMS, Running, World, run_pods};

/// In virtual time. It is longer than the pause between a write and the next reconcile.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);

/// The state that a crash leaves.
struct CrashPoint {
    last_write: String,
    server: MockApi,
    brokers: FakeBrokers,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Recovery {
    Restart,
    Recreate,
}

pub(super) struct Scenario {
    world: World,
    clock: Clock,
}

impl Scenario {
    /// A cluster with an enrolment CA, which no operator has seen yet.
    pub(super) fn new(replicas: u16) -> Self {
        let world = World::new();
        world.apply_cluster(json!({"version": "0.4.0", "replicas": replicas, "enrolment": {},
            "rollout": {"minimumStable": "0s"}}));
        // It follows virtual time from a full hour on, ahead of the kubelet's timestamps.
        let hour = (Timestamp::now().as_second() / 3600 + 2) * 3600;
        let (origin, started) = (Timestamp::from_second(hour).expect("a date"), Instant::now());
        Self { world, clock: Clock::new(move || origin + started.elapsed()) }
    }

    /// Runs an operator until the cluster is Ready in this phase of a rotation, and writes cease.
    async fn converge(&self, world: &World, client: kube::Client, phase: &str) -> Result<()> {
        let settings = Settings { clock: self.clock.clone(), ..settings() };
        let running = Running::start(client, None, &world.brokers, settings);
        let mut seen = 0;
        let has_converged = async || {
            let cluster = world.cluster();
            if std::mem::replace(&mut seen, world.server.version()) != world.server.version() {
                load(world, &[0, 1, 2]);
                return false;
            }
            running.passes("cluster") > 0
                && World::is_ready(&cluster)
                && cluster["status"]["authority"]["phase"] == phase
        };
        let wait = test_kit::within(Duration::from_secs(30)).every(PROBE_INTERVAL);
        let outcome = wait.until_async(phase, has_converged).await;
        running.kill().await;
        outcome.with_context(|| summary(&world.cluster()))
    }

    /// Converges without a crash.
    async fn prepare(&self, phase: &str) {
        self.converge(&self.world, self.world.server.client(), phase).await.expect("prepared");
    }

    /// Converges, and returns the state after each write that changed an object or the brokers.
    async fn record(&self, phase: &str) -> Vec<CrashPoint> {
        let points = Arc::new(Mutex::new(Vec::<CrashPoint>::new()));
        let (recorded, brokers) = (Arc::clone(&points), Arc::clone(&self.world.brokers));
        let client = self.world.server.observed_client(move |server, write| {
            let mut points = recorded.lock();
            // The operator reads no Event of its own, but one follows each membership change.
            let is_same = |last: &CrashPoint| last.brokers.changes() == brokers.changes();
            if !write.contains("/events") || !points.last().is_none_or(is_same) {
                let (server, brokers) = (server.fork(), brokers.fork());
                points.push(CrashPoint { last_write: write.to_owned(), server, brokers });
            }
        });
        self.converge(&self.world, client, phase).await.expect("the run without a crash");
        std::mem::take(&mut *points.lock())
    }

    async fn recover(&self, point: &CrashPoint, recovery: Recovery, phase: &str) -> Result<()> {
        let world = World::of(point.server.fork(), point.brokers.fork());
        // Kubernetes keeps running while the operator is down.
        run_pods(&world.server, &world.brokers, "iot");
        let is_bootstrapped = has_raft_state(&world);
        let cluster_id = || world.cluster()["status"]["clusterID"].take();
        let (before, on_disk) = (issuers(&world), cluster_id());
        if recovery == Recovery::Recreate {
            recreate(&world);
        }
        self.converge(&world, world.server.client(), phase).await?;
        // A real broker refuses another cluster ID once its data directory has Raft state.
        ensure!(!is_bootstrapped || cluster_id() == on_disk, "the data belongs to {on_disk}");
        // Before the bootstrap no device depends on a CA, so it may be deleted with its cluster.
        if is_bootstrapped || recovery == Recovery::Restart {
            let trusted = world.secret_text("fleet-ca-bundle", "ca.crt")
                + &world.secret_text("fleet-enrolment-ca", "tls.crt");
            ensure!(before.iter().all(|ca| trusted.contains(ca)), "a CA was replaced");
        }
        Ok(())
    }

    /// Tries both recoveries from every crash point on the way to this phase.
    pub(super) async fn survives_every_crash(&self, phase: &str) {
        let points = self.record(phase).await;
        assert!(!points.is_empty(), "the scenario writes nothing");
        let mut failures = Vec::new();
        for (n, point) in (1..).zip(&points) {
            for recovery in [Recovery::Restart, Recovery::Recreate] {
                if let Err(error) = self.recover(point, recovery, phase).await {
                    let (write, count) = (&point.last_write, points.len());
                    failures.push(format!(
                        "{recovery:?} after write {n} of {count}, {write}: {error:#}"
                    ));
                }
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }

    /// Supplies the Secret `plant` with one external CA.
    fn give_ca(&self) {
        let company = Company::new().0.secret_data();
        let entries = [("tls.crt", "root.crt"), ("tls.key", "root.key"), ("ca.crt", "root.crt")];
        let entries = entries.map(|(key, source)| (key.to_owned(), company[source].clone()));
        self.world.give("plant", &entries.into());
    }

    /// A Ready cluster whose CAs come from the Secret `plant`.
    async fn prepare_external(&self) {
        self.set_authority(&json!({"secretName": "plant"}));
        self.prepare("Stable").await;
    }

    /// Rotates from the operator's root to that of the Secret `plant`.
    async fn rotate_to_external(&self) {
        self.prepare("Stable").await;
        self.set_authority(&json!({"secretName": "plant"}));
        self.prepare("Trusting").await;
        let next = ids(&self.world, "Next").remove(0);
        self.set_authority(&json!({"secretName": "plant", "rotation": {"trustedRoot": next}}));
        self.prepare("Retiring").await;
    }

    fn set_authority(&self, authority: &Value) {
        self.world.set_spec("tls", json!({"authority": authority}));
    }
}

fn has_raft_state(world: &World) -> bool {
    world.brokers.changes().iter().any(|change| change.starts_with("bootstrap"))
}

/// The certificates of the root and of the enrolment CA.
fn issuers(world: &World) -> [String; 2] {
    let is_external = !world.secret("fleet-ca-in-force").is_null();
    let secret = if is_external { "fleet-ca-in-force" } else { "fleet-ca" };
    [world.secret_text(secret, "root.crt"), world.secret_text("fleet-enrolment-ca", "tls.crt")]
}

/// Deletes the cluster, which collects its garbage, and applies its spec again.
fn recreate(world: &World) {
    let spec = world.cluster()["spec"].take();
    world.delete(&world.cluster_path());
    // The mock gives all objects one timestamp, but retained claims predate the new cluster.
    for path in world.server.paths().iter().filter(|path| path.starts_with(CLAIMS)) {
        world.server.put(path, |claim| {
            claim["metadata"]["creationTimestamp"] = json!("2001-01-01T00:00:00Z");
        });
    }
    world.apply_cluster(spec);
}

#[tokio::test(start_paused = true)]
async fn scaling_up_survives_a_crash_after_every_write() {
    let scenario = Scenario::new(1);
    scenario.prepare("Stable").await;
    scenario.world.set_spec("replicas", json!(3));
    scenario.survives_every_crash("Stable").await;
}

#[tokio::test(start_paused = true)]
async fn a_root_rotation_survives_a_crash_after_every_write() {
    let scenario = Scenario::new(3);
    scenario.prepare("Stable").await;
    scenario.set_authority(&json!({"rotation": {"root": 1}}));
    scenario.survives_every_crash("Retiring").await;
    let old = ids(&scenario.world, "Retiring").remove(0);
    scenario.set_authority(&json!({"rotation": {"root": 1, "retire": [old]}}));
    scenario.survives_every_crash("Stable").await;
}

#[tokio::test(start_paused = true)]
async fn leaving_an_external_ca_survives_a_crash_after_every_write() {
    let scenario = Scenario::new(1);
    scenario.give_ca();
    scenario.prepare_external().await;
    scenario.set_authority(&json!({}));
    scenario.survives_every_crash("Trusting").await;
    assert!(scenario.world.secret("fleet-ca-in-force").is_null());
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_retention_policy_survives_a_crash_after_every_write() {
    let scenario = Scenario::new(1);
    scenario.prepare("Stable").await;
    scenario.world.set_spec("storage", json!({"whenDeleted": "Delete"}));
    scenario.survives_every_crash("Stable").await;

    // Only now does the StatefulSet controller apply the policy to the claim.
    let world = &scenario.world;
    let set = world.server.object("/apis/apps/v1/namespaces/iot/statefulsets/fleet");
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "fleet",
        "uid": set.expect("the StatefulSet")["metadata"]["uid"]});
    world.server.put(&format!("{CLAIMS}/data-fleet-0"), |claim| {
        claim["metadata"]["ownerReferences"] = json!([owner]);
    });
    world.delete(&world.cluster_path());
    assert!(world.secret("fleet-ca").is_null() && world.secret("fleet-enrolment-ca").is_null());
}

#[tokio::test(start_paused = true)]
async fn neither_a_bootstrap_nor_a_restore_starts_before_the_claims_are_annotated() {
    let scenario = Scenario::new(1);
    let world = &scenario.world;
    world.server.refuse(&format!("PATCH {CLAIMS}"));
    for source in ["Backup", "New"] {
        world.set_spec("foundedFrom", json!(source));
        let running = world.start();
        world.until("it has reconciled", |_| running.passes("cluster") > 5).await;
        running.kill().await;
        assert_eq!(World::reason(&world.cluster(), "MembersAligned"), "VolumesPending");
    }
    assert!(!has_raft_state(world));
    world.server.allow_all();
    scenario.prepare("Stable").await;
}

#[tokio::test(start_paused = true)]
async fn four_external_intermediates_retain_the_enrolment_ca_and_a_retiring_root() {
    let scenario = Scenario::new(1);
    scenario.world.give("plant", &Company::new().0.secret_data());
    scenario.rotate_to_external().await;
    let cas = || (ids(&scenario.world, "Current"), ids(&scenario.world, "Retiring"));
    let before = cas();
    recreate(&scenario.world);
    scenario.prepare("Retiring").await;
    assert_eq!(cas(), before);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_is_recreated_without_its_external_ca_rotates_away_from_it() {
    let scenario = Scenario::new(1);
    scenario.give_ca();
    scenario.prepare_external().await;
    let before = ids(&scenario.world, "Current");
    scenario.set_authority(&json!({}));
    recreate(&scenario.world);
    scenario.prepare("Trusting").await;
    assert_eq!(ids(&scenario.world, "Current"), before);
    assert!(scenario.world.secret("fleet-ca-in-force").is_null(), "no unused keys stay");
}

#[tokio::test(start_paused = true)]
async fn a_recreated_cluster_refuses_a_foreign_ca_that_copies_the_owner_references() {
    let scenario = Scenario::new(1);
    let world = &scenario.world;
    scenario.give_ca();
    scenario.prepare_external().await;
    scenario.set_authority(&json!({}));
    recreate(world);
    let retained = world.secret("fleet-ca-in-force");
    world.give("fleet-ca", &Company::new().0.secret_data());
    world.server.put("/api/v1/namespaces/iot/secrets/fleet-ca", |secret| {
        for field in ["labels", "ownerReferences"] {
            secret["metadata"][field] = retained["metadata"][field].clone();
        }
    });
    let foreign = world.secret("fleet-ca");
    let outcome = scenario.converge(world, world.server.client(), "Trusting").await;
    let conditions = format!("{:#}", outcome.expect_err("the foreign CA was adopted"));
    assert!(conditions.contains("Secret iot/fleet-ca"), "{conditions}");
    assert_eq!((world.secret("fleet-ca"), world.secret("fleet-ca-in-force")), (foreign, retained));
}

#[tokio::test(start_paused = true)]
async fn a_recreated_cluster_can_return_to_the_root_that_its_predecessor_left() {
    let scenario = Scenario::new(1);
    scenario.give_ca();
    scenario.rotate_to_external().await;
    let root = scenario.world.secret_text("fleet-ca", "root.key");
    recreate(&scenario.world);
    scenario.prepare("Retiring").await;
    scenario.set_authority(&json!({}));
    scenario.prepare("Trusting").await;
    assert_eq!(scenario.world.secret_text("fleet-ca", "next.root.key"), root);
}

#[tokio::test(start_paused = true)]
async fn a_retained_enrolment_ca_outlives_the_external_ca_while_enrolment_is_off() {
    let scenario = Scenario::new(1);
    scenario.give_ca();
    scenario.prepare_external().await;
    let world = &scenario.world;
    let before = world.secret_text("fleet-enrolment-ca", "tls.crt");
    world.set_spec("enrolment", Value::Null);
    recreate(world);
    scenario.prepare("Stable").await;
    scenario.set_authority(&json!({}));
    scenario.prepare("Trusting").await;
    assert!(world.secret("fleet-ca-in-force").is_null());
    assert_eq!(world.secret_text("fleet-enrolment-ca", "tls.crt"), before);
}

#[tokio::test(start_paused = true)]
async fn an_empty_volume_that_changes_clusters_requires_none_of_its_old_cas() {
    let scenario = Scenario::new(3);
    let (world, path) = (&scenario.world, format!("{CLAIMS}/data-fleet-1"));
    world.set_spec("enrolment", Value::Null);
    scenario.prepare("Stable").await;
    world.server.put(&path, |claim| {
        claim["metadata"]["annotations"] = json!({"mqtt.dunlin.io/cluster-id": "01AAA",
            "mqtt.dunlin.io/had-enrolment-ca": "true"});
    });
    scenario.prepare("Stable").await;
    world.set_spec("enrolment", json!({}));
    scenario.prepare("Stable").await;
}
