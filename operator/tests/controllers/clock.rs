//! Advances the operator's clock to test renewals, expiry thresholds, old CAs and CRLs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use jiff::{SignedDuration, Timestamp};
use operator::kubernetes::Clock;
use operator_pki::{
    AuthorityRequest, CertificateDates, SecretData, certificate_dates, ensure_authority,
    revocation_list_dates,
};
use serde_json::json;

use super::corporate_pki::{Company, decoded};
use super::integrations::{RULE, apply};
use super::rotation::until_phase;
use super::world::{Running, World};

const CONDITION: &str = "CertificatesRenewed";
const THRESHOLDS: [(i64, &str); 3] =
    [(30, "CertificateNotRenewed"), (14, "CertificateExpiring"), (7, "CertificateAboutToExpire")];
/// More than the hour that the first threshold leaves to a punctual renewal.
const MARGIN: SignedDuration = SignedDuration::from_hours(2);

fn days(count: i64) -> SignedDuration {
    SignedDuration::from_hours(24 * count)
}

impl World {
    /// The operator's running clock, which [`Self::move_clock`] advances.
    pub(crate) fn clock(&self) -> Clock {
        let ahead = Arc::clone(&self.ahead);
        Clock::new(move || {
            Timestamp::now() + SignedDuration::from_secs(ahead.load(Ordering::SeqCst))
        })
    }

    /// Sets the operator's clock, and waits until both controllers have reconciled.
    async fn move_clock(&self, running: &Running, to: Timestamp) {
        self.ahead.store(to.duration_since(Timestamp::now()).as_secs(), Ordering::SeqCst);
        let before =
            ["cluster", "rights"].map(|controller| (controller, running.passes(controller)));
        let have_looked = |world: &Self| {
            // Requeue delays ignore this clock. Editing any labelled Secret triggers a reconcile.
            world.give("tick", &entries(&[("at", Timestamp::now().to_string().as_bytes())]));
            before.iter().all(|(controller, count)| running.passes(controller) >= count + 3)
        };
        self.until("the new time was looked at", have_looked).await;
    }
}

fn entries(all: &[(&str, &[u8])]) -> SecretData {
    all.iter().map(|(key, value)| ((*key).to_owned(), value.to_vec())).collect()
}

fn dates(world: &World, secret: &str, entry: &str) -> CertificateDates {
    certificate_dates(&decoded(&world.secret(secret)["data"][entry])).remove(0)
}

/// Counts the cluster's Warnings with this reason that mention this location.
fn told(world: &World, reason: &str, place: &str) -> usize {
    let (events, start) = (world.cluster_events(), format!("Warning {reason}:"));
    events.iter().filter(|event| event.starts_with(&start) && event.contains(place)).count()
}

/// Advances the clock past an expiry threshold of certificates valid until `end`. The condition and
/// one Event must then report each location, and no Event may do so earlier.
async fn pass_threshold(
    world: &World,
    running: &Running,
    end: Timestamp,
    (left, reason): (i64, &str),
    places: &[&str],
) {
    world.move_clock(running, end - days(left) - MARGIN).await;
    for place in places {
        assert_eq!(told(world, reason, place), 0, "{reason} comes early for {place}");
    }
    world.move_clock(running, end - days(left) + MARGIN).await;
    for place in places {
        world.until_cluster_says(CONDITION, reason, place).await;
        world.until(place, |world| told(world, reason, place) == 1).await;
    }
}

async fn pass_thresholds(world: &World, running: &Running, end: Timestamp, places: &[&str]) {
    for threshold in THRESHOLDS {
        pass_threshold(world, running, end, threshold, places).await;
    }
}

#[tokio::test]
async fn brokers_and_users_get_new_certificates_at_two_thirds_without_a_restart_or_a_warning() {
    let (world, running) = World::ready().await;
    let start = Timestamp::now();
    let secrets = ["fleet-server", "fleet-peer-0", "fleet-peer-2", "fleet-admin", "pump-2-mqtt"];
    let all = |world: &World| secrets.map(|secret| dates(world, secret, "tls.crt"));
    let first = all(&world);
    // The jitter is at most four and a half days.
    world.move_clock(&running, start + days(55)).await;
    assert_eq!(all(&world), first);

    world.move_clock(&running, start + days(60) + SignedDuration::from_mins(1)).await;
    let are_new = |world: &World| all(world).iter().all(|one| one.not_after > start + days(149));
    world.until("all are renewed", are_new).await;
    let note = "Normal CertificateIssued: issued the certificate in Secret fleet-server: renewed";
    world.until("it is told", |world| world.has_event(note) && world.is_all_ready()).await;
    assert!(world.deleted_pods().is_empty());
    let events = world.events();
    assert!(!events.iter().any(|event| event.starts_with("Warning Certificate")), "{events:?}");
    running.stop().await;
}

#[tokio::test]
async fn stuck_renewals_of_brokers_and_of_a_user_are_reported_at_30_14_and_7_days() {
    let (world, running) = World::ready().await;
    let end = dates(&world, "fleet-server", "tls.crt").not_after;
    let key = world.damage("fleet-ca", "server.key");
    world.until_cluster_says("CertificatesValid", "CertificateProblem", "server.key").await;
    let places =
        ["Secret fleet-server,", "Secret fleet-peer-1,", "Secret fleet-admin,", "MqttUsers report"];
    let of_user = |world: &World| World::reason(&world.user("pump-2"), "CertificateRenewed");
    for (left, reason) in THRESHOLDS {
        pass_threshold(&world, &running, end, (left, reason), &places).await;
        let event = format!("Warning {reason} MqttUser pump-2");
        let is_told = |world: &World| of_user(world) == reason && world.events().contains(&event);
        world.until(&event, is_told).await;
    }
    let is_counted = |line: &str| {
        line.contains(r#"certificates_expiring{certificate="user",days="7","#)
            && line.ends_with("} 1")
    };
    let metrics = || running.metrics.encode_text().unwrap();
    world.until("the alert has its series", |_| metrics().lines().any(is_counted)).await;

    world.restore("fleet-ca", "server.key", &key);
    world.until_cluster_says("CertificatesValid", "Valid", "").await;
    // A user's failed renewal is tried again after a minute.
    world.move_clock(&running, end - days(6)).await;
    world.until("the user's warning ends", |world| of_user(world).is_empty()).await;
    world.until_cluster_says(CONDITION, "InTime", "").await;
    running.stop().await;
}

#[tokio::test]
async fn external_certificates_of_every_kind_are_reported_at_30_14_and_7_days() {
    let (world, running) = World::ready().await;
    let (company, end) = (Company::new(), Timestamp::now() + days(90));
    // An intermediate is valid for five years.
    let wanted = AuthorityRequest { cluster_name: "works".into() };
    let works = ensure_authority(None, &wanted, end - days(5 * 365)).unwrap().value().secret_data();
    let (ca, key) = (&works["client.crt"][..], &works["client.key"][..]);
    world.give("chain", &company.server("old.example", 0));
    world.give("devices", &entries(&[("tls.crt", ca), ("tls.key", key)]));
    world.give("factory", &entries(&[("ca.crt", ca)]));
    world.give("db", &entries(&[("username", b"mqtt"), ("password", b"hunter2"), ("ca.crt", ca)]));
    world.give("far", &company.server("bridge.example", 0));
    world.apply_cluster(json!({"version": "0.4.0", "rollout": {"minimumStable": "0s"},
        "tls": {"serverCertificates": [{"secretRef": {"name": "chain"}}]},
        "enrolment": {"caSecretRef": {"name": "devices"}},
        "authentication": [{"name": "factory",
            "certificates": {"caSecretRef": {"name": "factory"}}}]}));
    let sink = "postgresql: {address: db, database: t, credentialsSecretRef: {name: db},
        tls: {caSecretRef: {name: db}}}";
    let bridge = "topics: [{filter: 'a/#'}],
        remote: {address: 'mqtts://far', tls: {certificateSecretRef: {name: far}}}";
    for (key, fields) in [("sink/db", sink), ("rule/hot", RULE), ("bridge/far", bridge)] {
        apply(&world, key, fields);
    }
    world.until("it is rolled out", World::is_all_ready).await;
    let places = [
        "Secret chain, entry tls.crt",
        "Secret devices, entry tls.crt",
        "Secret factory, entry ca.crt",
        "Secret db, entry ca.crt",
        "Secret far, entry tls.crt",
    ];
    pass_thresholds(&world, &running, end, &places).await;
    running.stop().await;
}

#[tokio::test]
async fn the_operators_enrolment_ca_is_renewed_and_a_failed_renewal_is_reported() {
    const CA: &str = "fleet-enrolment-ca";
    let (world, running) = World::ready().await;
    world.give("tokens", &entries(&[("tokens", b"0123456789abcdef name=*\n")]));
    world.set_spec("enrolment", json!({"tokensSecretRef": {"name": "tokens"}}));
    world.until("it is rolled out", World::is_all_ready).await;
    let first = dates(&world, CA, "tls.crt");
    world.move_clock(&running, first.not_after - days(6 * 365)).await;
    world.until("it is renewed", |world| dates(world, CA, "tls.crt") != first).await;
    let renewed = dates(&world, CA, "tls.crt");
    assert_eq!(renewed.identity, first.identity);
    let is_copied = |world: &World| {
        let copies = world.secret("fleet-secret-copies").to_string();
        copies.contains(&world.secret(CA)["data"]["tls.crt"].to_string())
    };
    world.until("the brokers have it", is_copied).await;

    world.damage(CA, "tls.key");
    world.until_cluster_says("CertificatesValid", "CertificateProblem", CA).await;
    let place = "Secret fleet-enrolment-ca, entry tls.crt";
    pass_thresholds(&world, &running, renewed.not_after, &[place]).await;
    running.stop().await;
}

#[tokio::test]
async fn old_cas_are_removed_after_their_last_certificate_and_the_old_root_warns_until_expiry() {
    let (world, running) = World::ready().await;
    let end = dates(&world, "fleet-ca", "root.crt").not_after;
    world.set_spec("tls", json!({"authority": {"rotation": {"root": 1}}}));
    until_phase(&world, "Retiring", &[0, 1, 2]).await;
    let served = Timestamp::now();
    let roots = || certificate_dates(&decoded(&world.secret("fleet-ca-bundle")["data"]["ca.crt"]));
    world.move_clock(&running, served + days(89)).await;
    assert_eq!(roots().len(), 2);
    world.move_clock(&running, served + days(91)).await;
    until_phase(&world, "Stable", &[0, 1, 2]).await;
    assert_eq!(roots().len(), 1);

    pass_thresholds(&world, &running, end, &["Secret fleet-ca, entry old.root-"]).await;
    assert!(world.cluster_message(CONDITION).contains("it is retired"));
    world.move_clock(&running, end + MARGIN).await;
    world.until_cluster_says(CONDITION, "InTime", "").await;
    running.stop().await;
}

#[tokio::test]
async fn the_crl_is_signed_again_at_half_its_life() {
    let (world, running) = World::ready().await;
    world.set_spec("tls", json!({"revocation": {"crl": {"lifetime": "96h"}}}));
    let next_update = |world: &World| {
        let published = world.server.object("/api/v1/namespaces/iot/configmaps/fleet-crl")?;
        Some(revocation_list_dates(published["data"]["crl.pem"].as_str()?).first()?.1)
    };
    world.until("it is published", |world| next_update(world).is_some()).await;
    let first = next_update(&world).unwrap();
    world.move_clock(&running, first - days(2) - MARGIN).await;
    assert_eq!(next_update(&world), Some(first));
    world.move_clock(&running, first - days(2) + MARGIN).await;
    world.until("it is signed again", |world| next_update(world) > Some(first + days(2))).await;
    running.stop().await;
}
