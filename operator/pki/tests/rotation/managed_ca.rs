//! Tests rotations of operator-managed CAs.

use operator_pki::{Authority, CaStage, CertificateFacts, Counters, Phase, Purpose};

use super::world::{World, count, text};

fn raised(role: &str) -> Counters {
    let of = |own| u32::from(own == role);
    let (root, server, peer) = (of("root"), of("server"), of("peer"));
    Counters { root, server, peer, client: of("client"), admin: of("admin") }
}

#[test]
fn an_authority_that_was_never_rotated_keeps_its_ten_entries() {
    let mut world = World::founded(None);
    let before = world.secrets.clone();
    assert_eq!(world.settle().phase, Phase::Stable);
    assert_eq!(world.secrets, before);
    assert_eq!(world.wait(4 * 365).phase, Phase::Stable);
    assert_ne!(world.secrets["ca"]["peer.crt"], before["ca"]["peer.crt"], "it was renewed");
    assert_eq!(world.secrets["ca"].len(), 10);
    assert!(
        world.authority().is_managed_unrotated() && world.authority().public_record().is_none()
    );
}

#[test]
fn each_ca_is_rotated_without_breaking_mutual_trust_at_any_write() {
    for (seed, role) in (1..).zip(["root", "server", "peer", "client", "admin"].repeat(3)) {
        let mut world = World { seed, ..World::founded(None) };
        let before = world.ids(CaStage::Current);
        world.counters = raised(role);
        world.settle();
        let last = if ["server", "peer"].contains(&role) { Phase::Stable } else { Phase::Retiring };
        assert_eq!(world.phases, [Phase::Stable, Phase::Trusting, Phase::Issuing, last], "{role}");
        for (old, new) in before.iter().zip(world.ids(CaStage::Current)) {
            assert_eq!(*old != new, role == "root" || old.starts_with(role), "{role}: {old}");
        }
        assert_eq!(count(&text(&world.secrets, "peer-0", "ca.crt")), 1);
    }
}

#[test]
fn counters_that_are_raised_during_a_rotation_take_effect_after_it() {
    for steps in [3, 20, 40, 60] {
        let mut world = World::founded(None);
        world.counters = raised("root");
        (0..steps).for_each(|_| world.step());
        world.counters = Counters { peer: 2, client: 1, ..world.counters };
        world.settle();
        let listed = world.authority().list_cas().into_iter().filter_map(|ca| ca.counter);
        assert_eq!(listed.collect::<Vec<_>>(), [1, 0, 2, 1, 0]);
    }
}

#[test]
fn a_counter_that_is_lowered_and_raised_again_replaces_nothing() {
    let mut world = World::founded(None);
    world.counters = raised("peer");
    world.settle();
    let before = world.secrets.clone();
    for counters in [Counters::default(), raised("peer")] {
        world.counters = counters;
        world.settle();
    }
    assert_eq!(world.secrets, before);
    let mut new = World { counters: raised("root"), ..World::empty(None) }.found();
    assert_eq!(new.settle().phase, Phase::Stable, "a new cluster starts at its counters");
}

#[test]
fn an_unresponsive_broker_blocks_each_phase_and_is_named() {
    for phase in [Phase::Trusting, Phase::Issuing] {
        let mut world = World::founded(None);
        world.counters = raised("root");
        while phase == Phase::Issuing && world.ids(CaStage::Retiring).is_empty() {
            world.step();
        }
        world.silent = Some(1);
        let held = world.settle();
        assert_eq!((held.phase, &*held.message), (phase, "fleet-1 does not answer"));
        assert_eq!(held.waiting_for, ["fleet-1"]);
        world.silent = None;
        assert_eq!(world.settle().phase, Phase::Retiring);
    }
}

#[test]
fn old_cas_are_removed_once_their_leaves_expire_and_a_device_with_the_old_root_connects() {
    let mut world = World::founded(None);
    let old_root = world.bundle();
    world.counters = raised("root");
    world.settle();
    assert_eq!(count(&world.bundle()), 2);
    assert_eq!(world.authority().client_authorities().len(), 2);
    assert_eq!(world.wait(89).phase, Phase::Retiring);
    assert_eq!(count(&text(&world.secrets, "trust", "admin")), 1);
    assert_eq!(count(&text(&world.secrets, "trust", "client")), 2);
    assert_eq!(count(&world.bundle()), 2);

    assert_eq!(world.wait(2).phase, Phase::Stable);
    assert_eq!(world.bundle(), world.authority().root_pem());
    assert_eq!(world.authority().client_authorities().len(), 1);
    assert!(world.is_verified_by(&old_root));
    world.retire = world.ids(CaStage::CrossSigning);
    world.settle();
    assert!(!world.is_verified_by(&old_root));
}

#[test]
fn a_root_that_the_user_retires_is_removed_at_once_with_its_intermediates() {
    let mut world = World::founded(None);
    let (old_root, old_device) = (world.bundle(), world.device.take().unwrap());
    world.retire = world.ids(CaStage::Current)[..1].to_vec();
    world.counters = raised("root");
    assert_eq!(world.settle().phase, Phase::Stable);
    assert!(!world.is_verified_by(&old_root));
    assert!(!world.accepts_client(&world.loaded[0]["trust"]["client"], &old_device["tls.crt"]));
    assert_eq!(world.secrets["ca"].len(), 11, "no old key is left");
}

#[test]
fn a_device_with_the_first_root_outlasts_three_rotations_and_the_fourth_waits_for_the_user() {
    let mut world = World::founded(None);
    let first = world.ids(CaStage::Current).remove(0);
    let mut names = Vec::new();
    for root in 1..=3 {
        world.counters.root = root;
        assert_eq!(world.settle().phase, Phase::Retiring);
        let client = world.authority().trust_anchor_pem(Purpose::Client);
        let name = CertificateFacts::from_pem(client.as_bytes()).unwrap().common_name;
        assert!(!names.contains(&name) && name != "fleet client CA", "{name}");
        names.push(name);
    }
    world.counters.root = 4;
    let held = world.settle();
    assert!(held.phase == Phase::Trusting && held.message.contains(&first), "{held:?}");
    (world.device, world.retire) = (None, vec![first]);
    assert_eq!(world.settle().phase, Phase::Retiring);
}

#[test]
fn a_backup_of_any_moment_restores_a_cluster_that_its_devices_reach() {
    let mut world = World::founded(None);
    world.counters = raised("root");
    let mut archived = world.secrets["ca"].clone();
    while world.phases.last() != Some(&Phase::Retiring) {
        world.step();
        if std::mem::replace(&mut archived, world.secrets["ca"].clone()) == archived {
            continue;
        }
        let mut restored = World::empty(None);
        restored.secrets.insert("ca".into(), archived.clone());
        (restored.counters, restored.device) = (world.counters, world.device.clone());
        let mut restored = restored.found();
        assert_eq!(restored.settle().phase, Phase::Retiring);
        assert_eq!(count(&restored.bundle()), 2, "it goes on, and begins no second rotation");
    }
}

#[test]
fn the_public_record_gives_the_same_bundles_and_chain_and_holds_no_key() {
    let mut world = World::founded(None);
    world.counters = raised("root");
    world.settle();
    let (whole, record) = (world.authority(), world.authority().public_record().unwrap());
    assert!(!record.contains("PRIVATE"));
    let left = Authority::from_public_record(&record).unwrap();
    assert_eq!(left.root_bundle_pem(), whole.root_bundle_pem());
    for purpose in Purpose::ALL {
        assert_eq!(left.trust_bundle_pem(purpose), whole.trust_bundle_pem(purpose));
        assert_eq!(left.chain_pem(purpose), whole.chain_pem(purpose));
    }
}
