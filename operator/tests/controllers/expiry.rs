//! Tests expiring certificates, with an injected clock or backdated certificates.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use operator_api::{MqttClusterStatus, MqttUser, MqttUserStatus};
use operator_core::certificate_expiry::{Certificate, Inventory, Place, Role, Stage, Validity};
use operator_core::events::event_for_change;
use operator_core::policy::{Enforcement, Problem, ProblemReason, UserFacts};
use operator_core::user::status::{UserStatusInput, changed_status};
use operator_pki::{
    Authority, AuthorityRequest, LeafRequest, Purpose, certificate_dates, ensure_authority,
    ensure_crls, ensure_leaf, read_external_ca, renew_at,
};
use rustls_pki_types::CertificateRevocationListDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::{Value, json};

use super::corporate_pki::days_ago;
use super::world::World;

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
const CONDITION: &str = "CertificatesRenewed";

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

fn valid(from: i64, to: i64) -> Validity {
    Validity { not_before: at(from), not_after: at(to) }
}

fn certificate(role: Role, secret: &str, validity: Validity) -> Certificate {
    Certificate {
        role,
        location: Place::secret(secret, "tls.crt"),
        name: "name".into(),
        identity: format!("{validity:?}"),
        is_authority: false,
        is_managed: role != Role::Given,
        validity,
    }
}

fn user_with(validity: Validity) -> (MqttUser, MqttUserStatus) {
    let spec = json!({"clusterRef": {"name": "fleet"}, "authentication": {"x509": {}}});
    let status = json!({"certificate": {"notBefore": validity.not_before.to_string(),
        "notAfter": validity.not_after.to_string()}});
    let user = MqttUser::new("pump", serde_json::from_value(spec).expect("a spec"));
    (user, serde_json::from_value(status).expect("a status"))
}

#[test]
fn a_status_changes_and_causes_an_event_exactly_at_30_14_and_7_days_and_at_expiry() {
    let mut inventory = Inventory::default();
    inventory.add(vec![certificate(Role::Given, "own", valid(0, 365 * DAY))]);
    let mut status = MqttClusterStatus::default();
    inventory.forecast(at(0)).report(&mut status, None, at(0));
    let mut told = Vec::new();
    for now in (1..400 * 24).map(|hour| at(hour * HOUR)) {
        let (before, forecast) = (status.clone(), inventory.forecast(now));
        forecast.report(&mut status, None, now);
        let news: Vec<_> = forecast.new_warnings(&before).collect();
        assert_eq!(status != before, !news.is_empty(), "{now}");
        for warning in news {
            assert!(warning.message.contains("Secret own, entry tls.crt"), "{warning:?}");
            assert!(warning.message.contains("put a renewed certificate"), "{warning:?}");
            let second_before = now - Duration::from_secs(1);
            let pause =
                inventory.forecast(second_before).cap_requeue_delay(Duration::MAX, second_before);
            assert_eq!(pause, Duration::from_secs(1));
            told.push((365 * DAY - now.as_second(), warning.stage));
        }
    }
    let stages = [Stage::NotRenewed, Stage::Expiring, Stage::AboutToExpire, Stage::Expired];
    assert_eq!(
        told,
        [30, 14, 7, 0].map(|days| days * DAY).into_iter().zip(stages).collect::<Vec<_>>()
    );
}

#[test]
fn the_status_names_the_clock_until_a_certificate_becomes_valid() {
    let mut inventory = Inventory::default();
    inventory.add(vec![certificate(Role::Given, "own", valid(70 * DAY, 365 * DAY))]);
    let (mut status, forecast) = (MqttClusterStatus::default(), inventory.forecast(at(0)));
    forecast.report(&mut status, None, at(0));
    let condition = &status.conditions[0];
    assert_eq!((&*condition.status, &*condition.reason), ("False", "CertificateNotYetValid"));
    assert!(condition.message.contains("Secret own") && condition.message.contains("clock"));
    let later = at(0) + forecast.cap_requeue_delay(Duration::MAX, at(0));
    inventory.forecast(later).report(&mut status, None, later);
    assert!(later <= at(70 * DAY) && status.conditions[0].status == "True", "{status:?}");
}

#[test]
fn a_certificate_that_is_renewed_on_time_raises_nothing_however_short_its_life() {
    for life in [HOUR, DAY, 9 * DAY, 90 * DAY, 91 * DAY, 3650 * DAY] {
        let validity = valid(-300, life);
        for seed in 0..2_000_u32 {
            let due = renew_at(validity.not_before, validity.not_after, &seed.to_be_bytes());
            assert_eq!(validity.stage(due + Duration::from_mins(4)), None, "{life} {seed}");
        }
        assert_eq!(validity.stage(at(life - life / 20)) > Some(Stage::Expiring), life < 140 * DAY);
    }
}

#[test]
fn a_reissued_ca_counts_by_its_newer_certificate_and_a_trust_store_by_its_last() {
    let given = |end| certificate(Role::Given, "bundle", valid(0, end * DAY));
    let warnings = |entry: Vec<Certificate>| {
        let mut inventory = Inventory::default();
        inventory.add(entry);
        inventory.forecast(at(200 * DAY)).warnings.len()
    };
    assert_eq!(warnings(vec![given(201), given(900)]), 1);
    let again = Certificate { identity: given(201).identity, ..given(900) };
    assert_eq!(warnings(vec![given(201), again]), 0);
    assert_eq!(warnings((190..300).map(given).collect()), 0);
}

#[test]
fn the_budget_names_the_next_expiry_and_is_stable_while_25000_users_are_renewed() {
    let budget = |first: i64, server_end: i64| {
        let mut inventory = Inventory::default();
        inventory.add(vec![certificate(Role::Server, "fleet-server", valid(0, server_end))]);
        inventory.add(vec![certificate(Role::Given, "ended", valid(0, DAY))]);
        let (user, mut status) = user_with(valid(0, 0));
        for start in (first..first + 25_000).map(|number| number * 200) {
            let report = status.certificate.as_mut().unwrap();
            report.not_before.as_mut().unwrap().0 = at(start);
            report.not_after.as_mut().unwrap().0 = at(start + 90 * DAY);
            inventory.add_user(&user, Some(&status));
        }
        inventory.forecast(at(58 * DAY)).budget.unwrap().to_string()
    };
    let users = "lasts until 1970-04-01T00:00:00Z; then brokers refuse MqttUsers";
    assert!(budget(1, 120 * DAY).starts_with(users));
    assert_eq!(budget(1, 120 * DAY), budget(400, 120 * DAY));
    assert_eq!(
        budget(1, 89 * DAY),
        "lasts until 1970-03-31T00:00:00Z; then clients refuse the brokers: the certificate \
         \"name\" in Secret fleet-server, entry tls.crt, expires"
    );
}

#[test]
fn a_user_whose_renewal_is_stuck_is_reported_at_each_threshold_until_it_is_renewed() {
    let (user, mut status) = user_with(valid(0, 365 * DAY));
    let stuck = Problem { reason: ProblemReason::CredentialsMissing, message: "no key".into() };
    let facts = UserFacts { has_record: true, ..UserFacts::default() };
    let input = UserStatusInput {
        user: &user,
        before: None,
        credentials: Some(&stuck),
        certificate: None,
        facts: Some(&facts),
        enforcement: &Enforcement::Enforced { revision: "r".into() },
        now: at(0),
    };
    let mut told = Vec::new();
    for day in 300..370 {
        let next = UserStatusInput { before: Some(&status), now: at(day * DAY), ..input.clone() };
        let Some(after) = changed_status(&next) else { continue };
        let news = event_for_change((&status).into(), (&after).into()).unwrap();
        assert!(day == 300 || news.note.contains("Secret pump-mqtt, entry tls.crt"), "{news:?}");
        told.push(format!("{} {}", 365 - day, news.reason));
        status = after;
    }
    let expected = "65 CredentialsMissing, 30 CertificateNotRenewed, 14 CertificateExpiring, \
        7 CertificateAboutToExpire, 0 CertificateExpired";
    assert_eq!(told.join(", "), expected);
    let renewed = user_with(valid(370 * DAY, 700 * DAY)).1.certificate;
    let (before, certificate, now) = (Some(&status), renewed.as_ref(), at(370 * DAY));
    let after =
        changed_status(&UserStatusInput { before, certificate, credentials: None, now, ..input });
    assert!(after.unwrap().conditions.iter().all(|condition| condition.status == "True"));
}

/// A CA whose five-year intermediates expire in `days_left` days.
fn authority(days_left: u64) -> Authority {
    let wanted = AuthorityRequest { cluster_name: "factory".into() };
    ensure_authority(None, &wanted, days_ago(5 * 365 - days_left)).expect("a CA").into_value()
}

#[test]
fn certificates_are_found_among_keys_and_damage_and_with_windows_line_ends() {
    let authority = authority(100);
    let (root, client) = (authority.root_pem(), authority.trust_anchor_pem(Purpose::Client));
    let key = String::from_utf8(authority.secret_data()["root.key"].clone()).unwrap();
    let damaged = "-----BEGIN CERTIFICATE-----\n!!\n-----END CERTIFICATE-----\n";
    let text = format!("\u{FEFF}{root}{key}{damaged}{client}{}", &root[..99]).replace('\n', "\r\n");
    let found = certificate_dates(text.as_bytes());
    assert_eq!(found, [root, client].map(|pem| certificate_dates(pem.as_bytes())).concat());
    assert_eq!(found.len(), 2);
    assert_eq!(certificate_dates(b"0\x82 a password"), []);
}

async fn until_reason(world: &World, reason: &str) {
    world.until("everything is ready", World::is_all_ready).await;
    let holds = |world: &World| {
        world.touch();
        World::reason(&world.cluster(), CONDITION) == reason && world.is_all_ready()
    };
    world.until(reason, holds).await;
}

#[tokio::test]
async fn a_providers_ca_is_named_by_its_own_secret_and_reported_once_across_a_restart() {
    let world = World::quickstart();
    let put_ca = |days_left| {
        let pem = authority(days_left).trust_anchor_pem(Purpose::Client).as_bytes().to_vec();
        world.give("factory.ca", &[("my_ca.crt".to_owned(), pem)].into());
    };
    put_ca(10);
    let source = json!({"name": "factory",
        "certificates": {"caSecretRef": {"name": "factory.ca", "key": "my_ca.crt"}}});
    world.apply_cluster(json!({"version": "0.4.0", "rollout": {"minimumStable": "0s"},
        "authentication": [source]}));
    let running = world.start();
    until_reason(&world, "CertificateExpiring").await;
    let place = "in Secret factory.ca, entry my_ca.crt";
    assert!(world.cluster_message(CONDITION).contains(place));
    let budget = world.cluster()["status"]["operatorDownBudget"].clone();
    assert!(budget["breaksFirst"].as_str().unwrap().contains(place), "{budget}");
    let until: Timestamp = budget["until"].as_str().unwrap().parse().unwrap();
    let cluster = r#"mqtt_cluster="fleet",mqtt_namespace="iot""#;
    let text = running.metrics.encode_text().unwrap();
    for line in [
        format!(
            r#"certificate="given",days="14",entry="my_ca.crt",{cluster},secret="factory.ca"}} 1"#
        ),
        format!("mqtt_operator_down_budget_end_seconds{{{cluster}}} {}", until.as_second()),
    ] {
        assert!(text.contains(&line), "{line} in {text}");
    }
    world.until("it is told", |world| world.has_event("Warning CertificateExpiring")).await;
    running.stop().await;

    let restarted = world.start();
    world.until_at_rest(&restarted).await;
    assert_eq!(world.cluster_events().iter().filter(|event| event.contains(place)).count(), 1);
    let replaced = world.deleted_pods();
    put_ca(1000);
    until_reason(&world, "InTime").await;
    let text = restarted.metrics.encode_text().unwrap();
    let expiring: Vec<_> =
        text.lines().filter(|it| it.contains("certificates_expiring{")).collect();
    assert!(matches!(expiring[..], [only] if only.ends_with("} 0")), "{expiring:?}");
    assert_eq!(world.deleted_pods(), replaced);
    restarted.stop().await;
}

#[tokio::test]
async fn each_intermediate_of_an_external_ca_is_named_once_with_its_entry() {
    let world = World::quickstart();
    world.give("own-ca", &authority(20).secret_data());
    world.set_spec("tls", json!({"authority": {"secretName": "own-ca"}, "leafLifetime": "24h"}));
    let running = world.start();
    until_reason(&world, "CertificateNotRenewed").await;
    let message = world.cluster_message(CONDITION);
    assert_eq!(message.matches("put a renewed one there").count(), 4, "{message}");
    for entry in ["server", "peer", "client", "admin"] {
        let place = format!("Secret own-ca, entry {entry}.crt");
        let is_told = |event: &String| event.starts_with("Warning") && event.contains(&place);
        world.until(&place, |world| world.cluster_events().iter().any(is_told)).await;
    }
    let budget = world.cluster()["status"]["operatorDownBudget"].to_string();
    assert!(budget.contains("fleet-server"), "{budget}");
    running.stop().await;
}

#[tokio::test]
async fn a_certificate_past_two_thirds_is_renewed_without_a_restart_or_a_warning() {
    let world = World::quickstart();
    let authority = authority(1000).secret_data();
    world.give("own-ca", &authority);
    world.set_spec("tls", json!({"authority": {"secretName": "own-ca"}}));
    let running = world.start();
    until_reason(&world, "InTime").await;
    let stored = || {
        let pem = world.secret("fleet-server")["data"]["tls.crt"].clone();
        STANDARD.decode(pem.as_str().unwrap()).unwrap()
    };
    let facts = operator_pki::CertificateFacts::from_pem(&stored()).unwrap();
    let wanted = LeafRequest::server("fleet", facts.names, Duration::from_hours(90 * 24));
    let authority = read_external_ca(&authority, Timestamp::now()).unwrap();
    let old = ensure_leaf(None, &authority, &wanted, days_ago(60)).unwrap().into_value();
    world.server.put("/api/v1/namespaces/iot/secrets/fleet-server", |secret| {
        for (key, value) in old.secret_data() {
            secret["data"][key] = json!(STANDARD.encode(value));
        }
    });
    let note = "Normal CertificateIssued: issued the certificate in Secret fleet-server: renewed";
    world.until("it is renewed", |world| world.has_event(note)).await;
    world.until_at_rest(&running).await;
    assert!(certificate_dates(&stored())[0].not_before > days_ago(1));
    assert!(world.deleted_pods().is_empty() && !world.has_event("Warning Certificate"));
    running.stop().await;
}

#[tokio::test]
async fn the_next_update_of_a_signed_crl_limits_the_expiry_budget() {
    let world = World::quickstart();
    // Longer than the CRL prefix that is read.
    let serials =
        (1000..1100).map(|number| json!({"serialNumber": format!("4F0A1C77D203{number}")}));
    let revocation =
        json!({"crl": {"lifetime": "48h"}, "certificates": serials.collect::<Value>()});
    world.set_spec("tls", json!({"revocation": revocation}));
    let started = Timestamp::now().as_second();
    let running = world.start();
    until_reason(&world, "InTime").await;
    let budget = || world.cluster()["status"]["operatorDownBudget"].clone();
    world.until("the CRL is named", |_| budget().to_string().contains("CRL")).await;
    let until: Timestamp = budget()["until"].as_str().unwrap().parse().unwrap();
    let signed = until.as_second() - 48 * HOUR;
    assert!((started - HOUR..=Timestamp::now().as_second()).contains(&signed), "{until}");
    running.stop().await;
}

#[tokio::test]
async fn the_next_update_of_a_crl_in_a_secret_limits_the_expiry_budget_if_it_locks_devices_out() {
    let ((world, running), works) = (World::ready().await, authority(1000));
    let today = Timestamp::now().as_second();
    let list = |age: i64| {
        let (lifetime, signed) = (Duration::from_hours(10 * 24), at(today - age * DAY));
        ensure_crls("", &works, |_| Vec::new(), lifetime, signed).unwrap().pem.into_bytes()
    };
    let editions = [list(5), list(1), list(3)].concat();
    let der = CertificateRevocationListDer::from_pem_slice(&list(2)).unwrap().to_vec();
    for (content, mut source, days_left) in [
        (&editions, json!({}), Some(9)),
        (&editions, json!({"whenStale": "Keep"}), None),
        (&der, json!({"whenStale": "Refuse"}), Some(8)),
        (&der, json!({"crlURLs": ["http://pki.example/works.crl"]}), None),
    ] {
        let ca = works.trust_anchor_pem(Purpose::Client).as_bytes().to_vec();
        world.give("works", &[("ca.crt".into(), ca), ("ca.crl".into(), content.clone())].into());
        source["caSecretRef"] = json!({"name": "works"});
        source["crlSecretRef"] = json!({"name": "works"});
        world.set_spec("authentication", json!([{"name": "plant", "certificates": source}]));
        let wanted = days_left.map(|days| {
            json!({"until": at(today + days * DAY).to_string(), "breaksFirst":
                "brokers refuse the devices of identity provider \"plant\": the CRL in Secret \
                 works, entry ca.crl, passes its next update"})
        });
        let is_as_wanted = |world: &World| {
            let budget = world.cluster()["status"]["operatorDownBudget"].take();
            budget.to_string().contains("ca.crl").then_some(budget) == wanted
        };
        world.until(&source.to_string(), is_as_wanted).await;
    }
    running.stop().await;
}
