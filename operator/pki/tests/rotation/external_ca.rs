//! Tests rotations of external CAs, and edits to their Secrets.

use operator_pki::{CaStage, Phase, Purpose, share_external_ca};

use super::corporate_pki::{Ca, put, valid};
use super::world::{DAY, World, count, start, text};

/// Gives the device the new bundle, and confirms its distribution.
fn hand_out_next_root(world: &mut World) {
    let held = world.settle();
    let next = world.ids(CaStage::Next).remove(0);
    assert!(held.phase == Phase::Trusting && held.waiting_for.is_empty(), "{held:?}");
    assert!(held.message.ends_with(&format!("trustedRoot to {next}")), "{}", held.message);
    let bundle = world.bundle().into_bytes();
    world.device.as_mut().unwrap().insert("ca.crt".into(), bundle);
    world.trusted_root = Some(next);
}

#[test]
fn an_external_intermediate_signs_four_cas_and_devices_need_only_the_root() {
    let root = Ca::root("Root");
    let policy = root.issue("Policy", |_| {});
    let plant = policy.issue("Plant", |_| {});
    let mut given = root.secret(&plant);
    // Out of order, with Windows' line ends and a byte-order mark.
    let chain = format!("\u{feff}{}{}", policy.pem, plant.pem).replace('\n', "\r\n");
    given.insert("tls.crt".into(), chain.into_bytes());
    let mut world = World::founded(Some(given));
    world.step();
    assert_eq!((world.settle().phase, &world.problem), (Phase::Stable, &None));
    assert_eq!(world.bundle(), root.pem);
    assert_eq!(count(&text(&world.secrets, "server", "tls.crt")), 4);
    assert_eq!(world.authority().not_after(), start() + DAY * 365);
    let key = plant.key.serialize_pem().into_bytes();
    assert!(!world.secrets["in-force"].values().any(|entry| *entry == key));
    let user = &world.secrets["user"]["tls.crt"];
    assert!(!world.accepts_client(&world.secrets["trust"]["admin"], user));
}

#[test]
fn a_root_can_be_the_single_external_ca() {
    let root = Ca::root("Root");
    let mut given = root.secret(&root);
    given.remove("ca.crt");
    let mut world = World::founded(Some(given));
    world.step();
    assert!(world.is_verified_by(&root.pem));
}

#[test]
fn a_ca_that_is_reissued_with_its_key_starts_no_rotation_and_changes_no_leaf() {
    let root = Ca::root("Root");
    let plant = root.issue("Plant", |_| {});
    let mut four = root.four();
    put(&mut four, Purpose::Server, &plant);
    let mut reissued_four = four.clone();
    put(&mut reissued_four, Purpose::Server, &root.reissue(&plant));
    let one = (root.secret(&plant), root.secret(&root.reissue(&plant)));
    for (first, second) in [one, (four, reissued_four)] {
        let mut world = World::founded(Some(first));
        let before = world.secrets.clone();
        world.given = Some(second);
        world.settle();
        assert_eq!(world.phases, [Phase::Stable]);
        assert_ne!(world.secrets["server"]["tls.crt"], before["server"]["tls.crt"], "its chain");
        assert_eq!(world.secrets["server"]["tls.key"], before["server"]["tls.key"]);
        assert_eq!(world.secrets["user"], before["user"]);
    }
}

#[test]
fn a_new_ca_below_the_same_root_rotates_without_user_confirmation() {
    let root = Ca::root("Root");
    let one = || root.secret(&root.issue("Plant", |_| {}));
    for (first, second) in [(one(), one()), (root.four(), root.four()), (root.four(), one())] {
        let mut world = World::founded(Some(first));
        world.given = Some(second);
        world.settle();
        assert_eq!(world.phases, [Phase::Stable, Phase::Trusting, Phase::Issuing, Phase::Retiring]);
        assert_eq!(world.bundle(), root.pem);
    }
}

#[test]
fn a_new_root_waits_until_the_user_confirms_that_devices_trust_it() {
    let (old, new) = (Ca::root("Old"), Ca::root("New"));
    let plant = old.issue("Plant", |_| {});
    let firsts = [None, Some(old.four()), Some(old.secret(&plant))];
    for first in firsts {
        let mut world = World::founded(first);
        world.given = Some(new.secret(&new.reissue(&plant)));
        hand_out_next_root(&mut world);
        assert_eq!(world.settle().phase, Phase::Retiring);
        assert!(world.is_verified_by(&new.pem));
    }
}

#[test]
fn a_cluster_goes_back_to_the_root_that_the_operator_had_made() {
    let mut world = World::founded(None);
    let own = world.bundle();
    world.given = Some(Ca::root("Root").four());
    hand_out_next_root(&mut world);
    world.settle();
    assert!(!world.is_verified_by(&own));
    world.given = None;
    hand_out_next_root(&mut world);
    world.settle();
    assert!(world.is_verified_by(&own) && !world.secrets.contains_key("in-force"));
}

#[test]
fn putting_the_old_secret_back_cancels_a_rotation_that_waits() {
    let first = Ca::root("Old").four();
    let mut world = World::founded(Some(first.clone()));
    let before = world.secrets["user"].clone();
    world.given = Some(Ca::root("New").four());
    assert_eq!(world.settle().phase, Phase::Trusting);
    world.given = Some(first);
    assert_eq!(world.settle().phase, Phase::Stable);
    assert_eq!(world.secrets["user"], before);
}

#[test]
fn rotation_counters_replace_only_the_intermediates_that_the_operator_created() {
    let root = Ca::root("Root");
    let mut world = World::founded(Some(root.secret(&root.issue("Plant", |_| {}))));
    world.counters.client = 1;
    assert_eq!(world.settle().phase, Phase::Retiring);
    assert_eq!(world.ids(CaStage::Retiring).len(), 1);
    world.counters.root = 1;
    assert!(world.settle().message.contains("cannot replace an external CA"));

    let mut world = World::founded(Some(root.four()));
    world.counters.client = 1;
    let rest = world.settle();
    assert!(rest.phase == Phase::Stable && rest.message.contains("change its Secret"), "{rest:?}");
}

#[test]
fn a_client_ca_that_external_issuers_use_stays_until_it_expires() {
    let root = Ca::root("Root");
    let mut world = World::founded(Some(root.four()));
    world.given = Some(root.four());
    world.settle();
    assert_eq!(world.wait(300).phase, Phase::Retiring);
}

#[test]
fn an_expired_ca_is_replaced_without_confirmation_from_brokers() {
    let root = Ca::root("Root");
    let mut world = World::founded(Some(root.secret(&root.issue("Old", |_| {}))));
    world.now += DAY * 366;
    world.given = Some(root.secret(&root.reissue(&root.issue("New", |_| {}))));
    assert!(world.keep().unwrap().authority.not_after() > world.now);
}

#[test]
fn a_cluster_of_an_older_operator_keeps_its_external_ca_and_not_an_unused_managed_one() {
    let mut world = World::founded(Some(Ca::root("Root").four()));
    world.secrets.remove("in-force");
    world.secrets.insert("ca".into(), World::founded(None).secrets["ca"].clone());
    let before = world.secrets.clone();
    world.settle();
    assert_eq!(world.phases, [Phase::Stable]);
    assert!(before.iter().all(|(name, data)| world.secrets[name] == *data));
}

#[test]
fn an_archive_is_recognised_by_the_ca_that_it_was_made_below() {
    let root = Ca::root("Root");
    let plant = root.issue("Plant", |_| {});
    let archived = World::founded(Some(root.secret(&plant))).secrets["in-force"].clone();
    assert!(share_external_ca(&archived, &root.secret(&root.reissue(&plant))));
    assert!(!share_external_ca(&archived, &root.secret(&root.issue("Plant", |_| {}))));
    assert!(!share_external_ca(&archived, &root.four()));
}

#[test]
fn of_several_certificates_of_a_ca_the_valid_one_that_expires_last_is_used() {
    let root = Ca::root("Root");
    let plant = root.issue("Plant", |_| {});
    let edition = |ca: &Ca, from: i32, until: i32| {
        root.reissue_with(ca, |ca| valid(ca, start() + DAY * from, start() + DAY * until)).pem
    };
    let editions = [(-9, -1), (-1, 100), (-1, 200), (5, 900)];
    let chain: String = editions.map(|(from, until)| edition(&plant, from, until)).concat();
    let mut given = root.secret(&plant);
    given.insert("tls.crt".into(), chain.into_bytes());
    given.insert("ca.crt".into(), (edition(&root, -9, -1) + &root.pem).into_bytes());
    let world = World::founded(Some(given));
    assert_eq!(world.authority().not_after(), start() + DAY * 200);
    assert_eq!(world.bundle(), root.pem);
}
