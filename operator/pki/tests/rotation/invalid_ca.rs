//! Tests invalid external CA Secrets: the error identifies the entry, and the active CAs remain.

use jiff::SignedDuration;
use operator_pki::{Phase, Purpose, SecretData};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, KeyUsagePurpose, NameConstraints,
};

use super::corporate_pki::{Ca, put, valid};
use super::world::{DAY, World, start};

const HOUR: SignedDuration = SignedDuration::from_hours(1);

fn assert_refused(world: &World, given: SecretData, entry: &str, words: &str) {
    let new = World::empty(Some(given.clone())).keep().unwrap_err();
    assert!(new.is_external_ca_error(), "{new}");
    let mut after = World { given: Some(given), ..world.clone() };
    assert_eq!(after.settle().phase, Phase::Stable);
    assert!(after.secrets == world.secrets, "{words}");
    for message in [new.to_string(), after.problem.unwrap()] {
        assert!(
            message.starts_with(entry) && message.contains(words),
            "{entry}, {words}: {message}"
        );
    }
}

#[test]
fn an_unsuitable_ca_is_rejected_with_advice() {
    type Change = fn(&mut CertificateParams);
    let root = Ca::root("Root");
    let world = World::founded(Some(root.secret(&root.issue("Plant", |_| {}))));
    let cases: [(Change, &str); 8] = [
        (
            |ca| valid(ca, start() - DAY * 9, start() - HOUR),
            "replace it with a renewed certificate",
        ),
        (|ca| valid(ca, start() + DAY, start() + DAY * 9), "not valid before 2026-11-23T10:00:00Z"),
        (|ca| valid(ca, start() + HOUR, start() + DAY * 9), "correct the clock"),
        (|ca| ca.is_ca = IsCa::ExplicitNoCa, "is not a CA"),
        (|ca| ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), "path length of at least 1"),
        (|ca| ca.key_usages = vec![KeyUsagePurpose::DigitalSignature], "keyCertSign"),
        (|ca| ca.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth], "clientAuth"),
        (|ca| ca.name_constraints = Some(permitting("plant.example")), "forbid fleet.iot.svc"),
    ];
    for (change, words) in cases {
        assert_refused(&world, root.secret(&root.issue("Next", change)), "tls.crt", words);
    }
    let fit = root.issue("Next", |ca| ca.name_constraints = Some(permitting("svc")));
    World::founded(Some(root.secret(&fit))).step();
}

#[test]
fn a_ca_whose_certificates_would_not_verify_is_refused_also_when_it_is_reissued() {
    type Change = fn(&mut CertificateParams);
    let root = Ca::root("Root");
    let plant = root.issue("Plant", |_| {});
    let world = World::founded(Some(root.secret(&plant)));
    let cases: [(Change, &str); 3] = [
        (of_acme_only, "constraints on directory names"),
        (without_addresses, "forbid an address of the brokers"),
        (without_any_policy, "critical extension inhibitAnyPolicy"),
    ];
    for (change, words) in cases {
        for ca in [root.issue("Next", change), root.reissue_with(&plant, change)] {
            assert_refused(&world, root.secret(&ca), "tls.crt", words);
        }
    }
    let four = root.four();
    let world = World::founded(Some(four.clone()));
    let cases: [(Purpose, Change, &str); 3] = [
        (Purpose::Server, without_any_policy, "critical extension"),
        (Purpose::Admin, of_acme_only, "directory names"),
        (Purpose::Peer, |ca| ca.name_constraints = Some(permitting("svc")), "peer.dunlin"),
    ];
    for (purpose, change, words) in cases {
        let mut given = four.clone();
        put(&mut given, purpose, &root.issue("Next", change));
        assert_refused(&world, given, &format!("{purpose}.crt"), words);
    }
}

fn of_acme_only(ca: &mut CertificateParams) {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, "Acme");
    let permitted_subtrees = vec![GeneralSubtree::DirectoryName(name)];
    ca.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: vec![] });
}

fn without_addresses(ca: &mut CertificateParams) {
    let excluded_subtrees = vec![GeneralSubtree::IpAddress(CidrSubnet::V4([0; 4], [0; 4]))];
    ca.name_constraints = Some(NameConstraints { permitted_subtrees: vec![], excluded_subtrees });
}

fn without_any_policy(ca: &mut CertificateParams) {
    let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, 54], vec![2, 1, 0]);
    extension.set_criticality(true);
    ca.custom_extensions.push(extension);
}

#[test]
fn a_ca_that_forbids_a_new_name_stays_until_another_comes_and_is_then_replaced_at_once() {
    let root = Ca::root("Root");
    let narrow = root.issue("Narrow", |ca| ca.name_constraints = Some(permitting("svc")));
    let mut world = World::founded(Some(root.secret(&narrow)));
    world.server_names.push("mqtt.example".into());
    assert_eq!(world.keep().unwrap().authority, *world.authority());
    let wide = root.issue("Wide", |_| {});
    world.given = Some(root.secret(&wide));
    assert_eq!(world.keep().unwrap().authority.upper_chain_pem(), wide.pem);
}

fn permitting(domain: &str) -> NameConstraints {
    let permitted_subtrees = vec![GeneralSubtree::DnsName(domain.to_owned())];
    NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() }
}

#[test]
fn a_secret_that_is_half_written_is_refused_by_its_entry() {
    let root = Ca::root("Root");
    let (old, new) = (root.issue("Old", |_| {}), root.issue("New", |_| {}));
    let world = World::founded(Some(root.secret(&old)));
    let cases = [
        ("tls.key", old.key.serialize_pem(), "update both entries together"),
        ("tls.key", String::new(), "missing or empty"),
        ("tls.key", new.key.serialize_pem()[..90].to_owned(), "no readable key"),
        ("tls.crt", "\n".to_owned(), "missing or empty"),
        ("tls.crt", new.pem[..200].to_owned(), "truncated"),
        ("tls.crt", "nonsense".to_owned(), "damaged"),
        ("ca.crt", String::new(), "put the root into ca.crt"),
        ("ca.crt", new.pem.clone(), "the issuer \"CN=Root\" is missing"),
        ("ca.crt", Ca::root("Root").pem, "put the root into ca.crt"),
    ];
    for (entry, content, words) in cases {
        let mut given = root.secret(&new);
        given.insert(entry.into(), content.into_bytes());
        assert_refused(&world, given, entry, words);
    }
    assert_refused(&world, SecretData::new(), "tls.crt", "needs tls.crt, tls.key and ca.crt");
}

#[test]
fn four_intermediates_are_checked_each_for_its_purpose() {
    let root = Ca::root("Root");
    let four = root.four();
    let world = World::founded(Some(four.clone()));
    let with = |entry: &str, content: Option<&Vec<u8>>| {
        let mut data = four.clone();
        data.remove(entry);
        data.extend(content.map(|content| (entry.to_owned(), content.clone())));
        data
    };
    assert_refused(&world, with("peer.key", root.four().get("peer.key")), "peer.key", "not belong");
    assert_refused(&world, with("admin.key", None), "admin.key", "all entries in one edit");
    assert_refused(&world, with("root.crt", None), "root.crt", "it is missing");
    let mut given = four.clone();
    let usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    put(&mut given, Purpose::Server, &root.issue("S", |ca| ca.extended_key_usages = usages));
    assert_refused(&world, given, "server.crt", "serverAuth");
}

#[test]
fn a_ca_from_a_clock_that_is_an_hour_ahead_is_accepted_an_hour_later() {
    let root = Ca::root("Root");
    let mut world = World::founded(Some(root.four()));
    let early = root.issue("Next", |ca| valid(ca, start() + HOUR, start() + DAY * 9));
    world.given = Some(root.secret(&early));
    assert_eq!(world.settle().phase, Phase::Stable);
    world.now += HOUR;
    assert_eq!((world.settle().phase, world.problem), (Phase::Retiring, None));
}
