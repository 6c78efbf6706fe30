//! Tests that CAs are created once, renewed with the same keys, and never silently replaced.

use jiff::{SignedDuration, Timestamp};

use crate::{
    Authority, AuthorityRequest, CertificateFacts, Ensured, IssueReason, LeafRequest, PkiError,
    Purpose, SecretData, ensure_authority, ensure_leaf, read_external_ca,
};

const YEAR: SignedDuration = SignedDuration::from_hours(365 * 24);

fn now() -> Timestamp {
    "2026-11-22T10:00:00Z".parse().unwrap()
}

fn request() -> AuthorityRequest {
    AuthorityRequest { cluster_name: "fleet".to_owned() }
}

fn made() -> Authority {
    ensure_authority(None, &request(), now()).unwrap().into_value()
}

fn broken_entry(data: &SecretData) -> String {
    match ensure_authority(Some(data), &request(), now()) {
        Err(PkiError::AuthorityBroken { entry, .. }) => entry,
        other => panic!("expected a broken authority, got {other:?}"),
    }
}

#[test]
fn a_missing_ca_is_created() {
    let made = ensure_authority(None, &request(), now()).unwrap();
    assert_eq!(made.reason(), Some(&IssueReason::Missing));
    let names: Vec<_> = made.value().secret_data().into_keys().collect();
    let expected = [
        "admin.crt",
        "admin.key",
        "client.crt",
        "client.key",
        "peer.crt",
        "peer.key",
        "root.crt",
        "root.key",
        "server.crt",
        "server.key",
    ];
    assert_eq!(names, expected);
}

#[test]
fn a_stored_authority_is_kept_as_it_is() {
    let authority = made();
    let again = ensure_authority(Some(&authority.secret_data()), &request(), now()).unwrap();
    assert_eq!(again, Ensured::Unchanged(authority));
}

#[test]
fn a_damaged_entry_is_reported_and_nothing_is_replaced() {
    for entry in ["root.crt", "root.key", "peer.crt", "peer.key", "client.crt", "admin.key"] {
        let mut data = made().secret_data();
        data.insert(entry.to_owned(), b"-----BEGIN NOTHING-----".to_vec());
        assert_eq!(broken_entry(&data), entry);
    }
}

#[test]
fn a_missing_entry_is_reported() {
    for entry in ["root.crt", "server.crt", "admin.key"] {
        let mut data = made().secret_data();
        data.remove(entry);
        assert_eq!(broken_entry(&data), entry);
    }
}

#[test]
fn a_key_of_another_certificate_is_reported() {
    let mut data = made().secret_data();
    let other = made().secret_data();
    data.insert("client.key".to_owned(), other["client.key"].clone());
    assert_eq!(broken_entry(&data), "client.key");
}

#[test]
fn an_intermediate_of_another_root_is_reported() {
    let mut data = made().secret_data();
    let other = made().secret_data();
    data.insert("client.key".to_owned(), other["client.key"].clone());
    data.insert("client.crt".to_owned(), other["client.crt"].clone());
    assert_eq!(broken_entry(&data), "client.crt");
}

#[test]
fn a_leaf_in_place_of_an_intermediate_is_reported() {
    let authority = made();
    let wanted = LeafRequest::client("pump", std::time::Duration::from_secs(86_400));
    let leaf = ensure_leaf(None, &authority, &wanted, now()).unwrap().into_value();
    let mut data = authority.secret_data();
    data.insert("client.crt".to_owned(), leaf.pair.certificate.clone().into_bytes());
    data.insert("client.key".to_owned(), leaf.pair.key.as_bytes().to_vec());
    assert_eq!(broken_entry(&data), "client.crt");
}

#[test]
fn cas_that_are_not_yet_valid_are_signed_again_with_their_keys() {
    let early = ensure_authority(None, &request(), now() + YEAR).unwrap().into_value();
    let renewed = ensure_authority(Some(&early.secret_data()), &request(), now()).unwrap();
    assert!(renewed.reason().unwrap().to_string().contains("the operator's clock"));
    let (before, after) = (early.secret_data(), renewed.value().secret_data());
    for (entry, content) in &after {
        match CertificateFacts::from_pem(content) {
            Ok(facts) => assert!(facts.not_before <= now(), "{entry}"),
            Err(_) => assert_eq!(*content, before[entry], "{entry}"),
        }
    }
}

#[test]
fn intermediates_are_renewed_with_their_keys_so_that_their_leaves_stay_valid() {
    let authority = made();
    let later = now() + YEAR * 4;
    let wanted = LeafRequest::client("pump", std::time::Duration::from_secs(9 * 365 * 86_400));
    let leaf = ensure_leaf(None, &authority, &wanted, now()).unwrap().into_value();

    let renewed = ensure_authority(Some(&authority.secret_data()), &request(), later).unwrap();

    assert!(matches!(renewed.reason(), Some(IssueReason::RenewalDue { .. })), "{renewed:?}");
    let renewed = renewed.into_value();
    assert_eq!(renewed.root_pem(), authority.root_pem());
    for purpose in Purpose::ALL {
        let facts = |authority: &Authority| {
            CertificateFacts::from_pem(authority.trust_anchor_pem(purpose).as_bytes()).unwrap()
        };
        assert!(facts(&renewed).not_after > facts(&authority).not_after);
        assert_ne!(facts(&renewed).serial_number, facts(&authority).serial_number);
    }
    let kept = ensure_leaf(Some(&leaf.secret_data()), &renewed, &wanted, later).unwrap();
    assert!(matches!(kept.reason(), Some(IssueReason::Changed { .. })), "{kept:?}");
    assert_eq!(kept.value().pair.key, leaf.pair.key, "only the chain is written anew");
    assert!(kept.value().pair.certificate.ends_with(renewed.trust_anchor_pem(Purpose::Client)));
}

#[test]
fn a_root_whose_renewal_is_due_keeps_its_key_and_name() {
    let authority = made();
    let later = now() + YEAR * 14;
    let renewed = ensure_authority(Some(&authority.secret_data()), &request(), later).unwrap();
    let renewed = renewed.into_value();
    let facts = |pem: &str| CertificateFacts::from_pem(pem.as_bytes()).unwrap();
    assert_eq!(facts(renewed.root_pem()).common_name, "fleet root CA");
    assert!(facts(renewed.root_pem()).not_after > facts(authority.root_pem()).not_after);
    let data = renewed.secret_data();
    assert_eq!(data["root.key"], authority.secret_data()["root.key"]);
    assert!(ensure_authority(Some(&data), &request(), later).unwrap().reason().is_none());
}

#[test]
fn an_offline_root_is_enough_until_an_intermediate_expires() {
    let mut data = made().secret_data();
    data.remove("root.key");
    let kept = ensure_authority(Some(&data), &request(), now() + YEAR * 4).unwrap();
    assert_eq!(kept.reason(), None);
    let ended = ensure_authority(Some(&data), &request(), now() + YEAR * 6);
    assert!(matches!(ended, Err(PkiError::RootKeyMissing { .. })), "{ended:?}");
}

#[test]
fn a_debug_text_shows_no_key() {
    let authority = made();
    let text = format!("{authority:?}");
    let key = String::from_utf8(authority.secret_data()["peer.key"].clone()).unwrap();
    let line = key.lines().nth(1).unwrap();
    assert!(!text.contains(line));
    assert!(!text.contains("PRIVATE KEY"));
}

#[test]
fn an_external_ca_is_used_unchanged_until_it_expires() {
    let given = made();
    for at in [now(), now() + YEAR * 4] {
        assert_eq!(read_external_ca(&given.secret_data(), at).unwrap(), given, "at {at}");
    }
    let ended = read_external_ca(&given.secret_data(), now() + YEAR * 6).unwrap_err();
    assert!(matches!(ended, PkiError::GivenAuthorityEnded { .. }), "{ended}");
    assert!(ended.to_string().contains("replace it with a renewed certificate"), "{ended}");
    let mut damaged = given.secret_data();
    damaged.remove("peer.key");
    let broken = read_external_ca(&damaged, now()).unwrap_err();
    assert!(matches!(broken, PkiError::AuthorityBroken { .. }), "{broken}");
}

#[test]
fn brokers_get_an_external_intermediate_without_the_stray_lines_around_it() {
    let made = made();
    let pem = made.trust_anchor_pem(Purpose::Client);
    let commented = format!("subject=plant\n{pem}");
    for (given, passed_on) in [
        (format!("{pem}-----BE"), pem),
        (format!("{pem}-----END CERTIFICATE-----\n"), pem),
        (format!("\u{feff}{commented}"), pem),
        (commented.clone(), commented.as_str()),
    ] {
        let mut data = made.secret_data();
        data.insert("client.crt".to_owned(), given.into_bytes());
        let authority = read_external_ca(&data, now()).unwrap();
        assert_eq!(authority.trust_bundle_pem(Purpose::Client), passed_on);
        assert_eq!(authority.chain_pem(Purpose::Client), passed_on);
    }
}
