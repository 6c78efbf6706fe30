//! Tests lost or replaced Secrets: every loss is reported, and no CA changes unconfirmed.

use serde_json::{Value, json};

use super::corporate_pki::Company;
use super::rotation::{below, until_phase};
use super::world::World;

const SECRETS: &str = "/api/v1/namespaces/iot/secrets";

/// Extracts the patch from the command suggested in a message.
pub(super) fn confirmation_in(message: &str) -> Value {
    let patch = message.split_once(" -p '").and_then(|(_, rest)| rest.split_once('\''));
    serde_json::from_str(patch.expect(message).0).expect("JSON")
}

async fn until_told(world: &World, words: &str) {
    world.until_cluster_says("CertificatesValid", "CertificateProblem", words).await;
}

/// Runs the command suggested by the condition, and waits until the cluster proceeds.
async fn confirm(world: &World) {
    let patch = confirmation_in(&world.cluster_message("CertificatesValid"));
    world.server.put(&world.cluster_path(), |cluster| {
        cluster["spec"]["tls"]["authority"]["rotation"]["replaceLost"] =
            patch["spec"]["tls"]["authority"]["rotation"]["replaceLost"].clone();
    });
    world.until("everything is ready again", World::is_all_ready).await;
}

fn roots(world: &World) -> Value {
    world.secret("fleet-ca-bundle")["data"]["ca.crt"].take()
}

fn put_data(world: &World, name: &str, data: &Value) {
    world.server.put(&format!("{SECRETS}/{name}"), |secret| secret["data"] = data.clone());
}

#[tokio::test]
async fn a_confirmation_that_stays_in_the_manifest_does_not_cover_the_next_loss() {
    let (world, running) = World::ready().await;
    for _ in 0..2 {
        let before = roots(&world);
        world.delete(&format!("{SECRETS}/fleet-ca"));
        until_told(&world, "Secret fleet-ca: it is missing or empty").await;
        assert!(world.cluster_message("Stalled").contains("fleet-ca: it is missing or empty"));
        assert_eq!((roots(&world), world.secret("fleet-ca")), (before.clone(), Value::Null));
        confirm(&world).await;
        assert_ne!(roots(&world), before);
    }
    assert!(world.has_event("Normal AuthorityReplaced"), "{:#?}", world.cluster_events());
    running.stop().await;
}

#[tokio::test]
async fn no_ca_is_made_after_everything_was_pruned_while_no_operator_ran() {
    let (world, running) = World::ready().await;
    running.stop().await;
    let (copy, before) = (world.secret("fleet-ca"), roots(&world));
    let is_pruned =
        |path: &String| path.contains("/secrets/fleet-") || path.contains("/configmaps/");
    world.server.paths().into_iter().filter(is_pruned).for_each(|path| world.delete(&path));
    let running = world.start();
    until_told(&world, "Secret fleet-ca: it is missing or empty").await;
    assert_eq!(roots(&world), Value::Null);
    world.server.put(&format!("{SECRETS}/fleet-ca"), |secret| *secret = copy);
    world.until("everything is ready again", World::is_all_ready).await;
    assert_eq!(roots(&world), before);
    running.stop().await;
}

#[tokio::test]
async fn a_cluster_that_adopts_volumes_gets_only_their_ca() {
    let (world, running) = World::ready().await;
    let owners = |world: &World| world.secret("fleet-ca")["metadata"]["ownerReferences"].take();
    world.until("the volumes keep the CA", |world| !owners(world)[3].is_null()).await;
    running.stop().await;
    world.delete(&world.cluster_path());
    world.delete(&format!("{SECRETS}/fleet-ca"));
    world.apply_quickstart();
    let running = world.start();
    let is_told =
        |world: &World| world.cluster_message("Ready").contains("fleet-ca: it is missing or empty");
    world.until("the loss is told", is_told).await;
    assert!(world.cluster_message("Stalled").contains("fleet-ca: it is missing or empty"));
    confirm(&world).await;
    running.stop().await;
}

#[tokio::test]
async fn a_copy_from_before_a_rotation_and_one_without_the_old_cas_are_refused() {
    let (world, running) = World::ready().await;
    let outdated = world.secret("fleet-ca")["data"].take();
    world.set_spec("tls", json!({"authority": {"rotation": {"root": 1}}}));
    until_phase(&world, "Retiring", &[0, 1, 2]).await;
    let (right, before) = (world.secret("fleet-ca")["data"].take(), roots(&world));
    let mut forgetful = right.clone();
    forgetful.as_object_mut().expect("entries").remove("rotation.json");
    for wrong in [outdated, forgetful] {
        put_data(&world, "fleet-ca", &wrong);
        until_told(&world, "Secret fleet-ca: it lacks root-").await;
        assert_eq!((roots(&world), &world.secret("fleet-ca")["data"]), (before.clone(), &wrong));
        put_data(&world, "fleet-ca", &right);
        world.until("everything is ready again", World::is_all_ready).await;
    }
    running.stop().await;
}

#[tokio::test]
async fn the_intermediates_below_an_external_ca_are_not_regenerated_without_confirmation() {
    let world = below(&Company::new().0.secret_data());
    let running = world.start_until_ready().await;
    let device = |world: &World| world.secret("pump-2-mqtt")["data"]["tls.crt"].take();
    let before = device(&world);
    world.delete(&format!("{SECRETS}/fleet-ca-in-force"));
    until_told(&world, "Secret fleet-ca-in-force: it is missing or empty").await;
    assert_eq!(device(&world), before);
    confirm(&world).await;
    world.until("the device has a new certificate", |world| device(world) != before).await;
    running.stop().await;
}

#[tokio::test]
async fn four_external_intermediates_are_copied_again_without_confirmation() {
    let world = World::new();
    world.give("plant", &Company::new().0.secret_data());
    world.apply_quickstart();
    world.set_spec("tls", json!({"authority": {"secretName": "plant"}}));
    let running = world.start_until_ready().await;
    let key = |world: &World| world.secret("fleet-ca-in-force")["data"]["client.key"].take();
    let before = key(&world);
    world.delete(&format!("{SECRETS}/fleet-ca-in-force"));
    world.until("it is there again", |world| key(world) == before).await;
    running.stop().await;
}

#[tokio::test]
async fn a_regenerated_password_causes_a_warning_and_can_be_restored() {
    const WARNING: &str = "Warning CredentialsReplaced";
    let (world, running) = World::ready().await;
    let before = world.secret("pump-1-mqtt")["data"].take();
    assert!(!world.has_event(WARNING), "a first password replaces none");
    world.delete(&format!("{SECRETS}/pump-1-mqtt"));
    let start = format!("{WARNING}: the password or key of pump-1 has changed");
    world.until("a Warning says so", |world| world.has_event(&start)).await;
    world.restore("pump-1-mqtt", "password", &before["password"]);
    world.until("it is as before", |world| world.secret("pump-1-mqtt")["data"] == before).await;
    running.stop().await;
}

const ENROLMENT_CA: &str = "fleet-enrolment-ca";
const CLAIM: &str = "/api/v1/namespaces/iot/persistentvolumeclaims/data-fleet-";

/// A cluster that enrols devices. Its operator has noted that on the claims, and is stopped.
async fn enrolling() -> World {
    let (world, running) = World::ready().await;
    world.set_spec("enrolment", json!({}));
    let is_marked = |world: &World, ordinal: u16| {
        let claim = world.server.object(&format!("{CLAIM}{ordinal}")).unwrap_or_default();
        claim["metadata"]["annotations"]["mqtt.dunlin.io/had-enrolment-ca"] == "true"
    };
    let is_done = |world: &World| world.is_all_ready() && (0..3).all(|at| is_marked(world, at));
    world.until("the claims name the enrolment CA", is_done).await;
    running.stop().await;
    world
}

#[tokio::test]
async fn a_cluster_that_adopts_volumes_waits_for_their_enrolment_ca() {
    let world = enrolling().await;
    let (root, enrolment) = (world.secret("fleet-ca"), world.secret(ENROLMENT_CA));
    let spec = world.cluster()["spec"].take();
    world.delete(&world.cluster_path());
    world.delete(&format!("{SECRETS}/fleet-ca"));
    world.apply_cluster(spec);
    let running = world.start();
    for (name, copy) in [("fleet-ca", root), (ENROLMENT_CA, enrolment)] {
        until_told(&world, &format!("Secret {name}: it is missing or empty")).await;
        assert_eq!(world.secret(name), Value::Null);
        world.server.put(&format!("{SECRETS}/{name}"), |secret| {
            *secret = copy.clone();
            secret["metadata"]["ownerReferences"] = json!([]);
        });
        let is_owned =
            |world: &World| !world.secret(name)["metadata"]["ownerReferences"][0].is_null();
        world.until("it is taken up", is_owned).await;
        assert_eq!(world.secret(name)["data"], copy["data"]);
    }
    world.until("everything is ready again", World::is_all_ready).await;
    running.stop().await;
}

#[tokio::test]
async fn the_brokers_copy_vouches_for_an_enrolment_ca_that_nothing_else_names() {
    let world = enrolling().await;
    for ordinal in 0..3 {
        let path = format!("{CLAIM}{ordinal}");
        world.server.put(&path, |claim| claim["metadata"]["annotations"] = json!({}));
    }
    world.server.put(&world.cluster_path(), |it| it["status"]["authority"] = Value::Null);
    world.delete(&format!("{SECRETS}/{ENROLMENT_CA}"));
    let running = world.start();
    until_told(&world, "Secret fleet-enrolment-ca: it is missing or empty").await;
    confirm(&world).await;
    running.stop().await;
}

#[tokio::test]
async fn listing_the_current_root_in_retire_does_not_admit_an_outdated_copy() {
    let (world, running) = World::ready().await;
    let outdated = world.secret("fleet-ca")["data"].take();
    world.set_spec("tls", json!({"authority": {"rotation": {"root": 1}}}));
    until_phase(&world, "Retiring", &[0, 1, 2]).await;
    running.stop().await;
    let listed = world.cluster()["status"]["authority"]["certificates"].take();
    let is_it = |ca: &&Value| ca["state"] == "Current" && ca["id"].to_string().contains("root-");
    let root = &listed.as_array().expect("CAs").iter().find(is_it).expect("a root")["id"];
    world.set_spec("tls", json!({"authority": {"rotation": {"root": 1, "retire": [root]}}}));
    put_data(&world, "fleet-ca", &outdated);
    let running = world.start();
    until_told(&world, "Secret fleet-ca: it lacks root-").await;
    running.stop().await;
}
