//! Tests for revocation requests and incremental list synchronisation.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

use broker_policy::Policy;
use broker_policy::records::json_bytes;
use broker_revocation::{
    EXPIRY_GRACE_SECONDS, IssuerId, KeyId, List, REQUEST_ENTRIES_MAX, Reason, Revocation, Serial,
    SpentToken, revoke,
};

const NOW: i64 = 1_800_000_000;

fn entry(number: u64) -> Revocation {
    let serial = Serial::from_bytes(&((1 << 126) | u128::from(number)).to_be_bytes()).unwrap();
    Revocation {
        issuer: Some(IssuerId::of_name(b"name")),
        expires_at: Some(NOW + 100),
        ..Revocation::of_serial(serial, Reason::KeyCompromise)
    }
}

fn revoked(policy: &Policy, entries: &[Revocation], now: i64) -> Policy {
    policy.edited(&revoke(policy, entries, now, true).unwrap().0).unwrap()
}

/// Updates the copy, and returns the number of shards loaded.
fn follow(list: &mut List, policy: &Policy) -> usize {
    let mut shards = 0;
    loop {
        let changes = list.query().missing_changes(policy);
        shards += changes.shards.len();
        if list.apply(changes) {
            return shards;
        }
    }
}

#[test]
fn a_serial_number_is_read_in_every_usual_form() {
    for text in ["0a4f", "A4F", "0A:4F", "00:0a:4f", " 0a 4f\r\n", "0a-4f", "0xA4F", "serial=0A4F"]
    {
        assert_eq!(text.parse::<Serial>().unwrap().to_string(), "0a4f", "{text}");
    }
    assert_eq!("000".parse::<Serial>().unwrap().to_string(), "00");
    for text in ["", "0x", "::", "4g", "pump-17", "４f", &"1".repeat(129)] {
        assert!(text.parse::<Serial>().is_err(), "{text}");
    }
}

#[test]
fn a_short_serial_number_needs_its_issuer_and_a_hold_is_no_revocation() {
    let short = Revocation::of_serial("01".parse().unwrap(), Reason::Unspecified);
    let refusal = |entry| revoke(&Policy::default(), &[entry], NOW, true).err().unwrap_or_default();
    assert!(refusal(short.clone()).contains("by its file"));
    assert_eq!(refusal(Revocation { issuer: entry(0).issuer, ..short }), "");
    assert!(
        refusal(Revocation { reason: Reason::CertificateHold, ..entry(0) }).contains("suspend")
    );
}

#[test]
fn a_second_revocation_changes_nothing() {
    let policy = revoked(&Policy::default(), &[entry(1), entry(1)], NOW);
    let (edit, added) = revoke(&policy, &[entry(1)], NOW + 5, true).unwrap();
    assert!(edit.is_empty() && added == 0);
}

#[test]
fn an_entry_is_dropped_a_day_after_its_certificate_expires_and_one_without_a_date_stays() {
    let undated = Revocation { expires_at: None, ..entry(2) };
    let policy = revoked(&Policy::default(), &[entry(1), undated], NOW);
    let mut list = List::default();
    let last = NOW + 100 + EXPIRY_GRACE_SECONDS;
    follow(&mut list, &revoked(&policy, &[], last));
    assert!(list.covers(&entry(1)));
    follow(&mut list, &revoked(&policy, &[], last + 1));
    assert!(!list.covers(&entry(1)) && list.covers(&entry(2)));
}

#[test]
fn a_date_that_has_just_jumped_ahead_drops_no_entry() {
    let policy = revoked(&Policy::default(), &[entry(1)], NOW);
    assert!(revoke(&policy, &[], 2 * NOW, false).unwrap().0.is_empty());
    assert_eq!(revoke(&policy, &[entry(2)], 2 * NOW, false).unwrap().1, 1);
}

#[test]
fn an_entry_covers_its_own_issuer_or_all() {
    let of_all = Revocation { issuer: None, ..entry(2) };
    let mut list = List::default();
    follow(&mut list, &revoked(&Policy::default(), &[entry(1), of_all], NOW));
    let foreign = |number| Revocation { issuer: Some(IssuerId::of_name(b"x")), ..entry(number) };
    assert!(!list.covers(&foreign(1)) && list.covers(&foreign(2)));
}

#[test]
fn one_more_of_100_000_entries_costs_one_small_record() {
    let all: Vec<_> = (0..100_000).map(entry).collect();
    let chunks = all.chunks(REQUEST_ENTRIES_MAX);
    let policy = chunks.fold(Policy::default(), |policy, chunk| revoked(&policy, chunk, NOW));
    let mut list = List::default();
    follow(&mut list, &policy);
    assert_eq!(list.entries().count(), all.len());
    let (edit, added) = revoke(&policy, &[entry(100_000)], NOW, true).unwrap();
    assert_eq!((added, edit.upserts.len()), (1, 1));
    assert!(json_bytes(&edit) < 20_000, "{}", json_bytes(&edit));
    let before = list.fingerprint();
    assert_eq!(follow(&mut list, &policy.edited(&edit).unwrap()), 1);
    assert!(list.fingerprint() != before && list.covers(&entry(100_000)));
}

#[test]
fn a_serial_number_with_a_key_id_revokes_the_key_permanently_unless_superseded() {
    let (stolen, kept) = (KeyId::of(b"stolen"), KeyId::of(b"kept"));
    let certificates = [
        Revocation { serial: stolen.serial([1; 8]), ..entry(0) },
        Revocation { serial: kept.serial([1; 8]), reason: Reason::Superseded, ..entry(0) },
    ];
    assert_eq!(revoke(&Policy::default(), &certificates, NOW, true).unwrap().1, 2);
    let (policy, mut list) = (revoked(&Policy::default(), &certificates, NOW), List::default());
    follow(&mut list, &revoked(&policy, &[], NOW + 2 * EXPIRY_GRACE_SECONDS));
    assert_eq!(list.entries().count(), 0);
    assert!(list.has_key(stolen) && !list.has_key(kept));
    assert!(List::default().with_entries(certificates.to_vec()).has_key(stolen));
}

#[test]
fn a_spent_token_allows_only_the_same_request_and_only_for_an_hour() {
    let used = |name, key: &[u8], after| SpentToken::new(&[7; 32], name, key, NOW + after);
    let first = used("d-1", b"key", 0);
    assert!(used("d-1", b"key", 3_599).is_retry_of(&first));
    for other in [used("d-1", b"key", 3_600), used("d-2", b"key", 0), used("d-1", b"other", 0)] {
        assert!(!other.is_retry_of(&first), "{other:?}");
    }
}
