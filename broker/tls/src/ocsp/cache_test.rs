//! Tests of OCSP scheduling and stapling, on an injected clock.

use super::cache::{Cache, StatusQuery};
use super::message::{Responder, Status, VerifiedResponse};
use super::staple::State;

const NOW: i64 = 1_000_000;

fn show(cache: &mut Cache, serial: u8) -> bool {
    let responder = Responder { url: "http://ca".into(), issuer: vec![1], key: vec![2] };
    cache.track(responder, &[serial], NOW + 100_000)
}

const fn says(status: Status, this_update: i64) -> VerifiedResponse {
    VerifiedResponse { status, this_update, valid_until: this_update + 1_000 }
}

fn due(cache: &mut Cache, now: i64) -> Vec<StatusQuery> {
    std::iter::from_fn(|| cache.next_query(now)).collect()
}

fn serials(questions: &[StatusQuery]) -> Vec<u8> {
    questions.iter().map(|question| question.serial[0]).collect()
}

#[test]
fn a_storm_makes_one_ocsp_request_per_certificate_and_new_ones_come_first() {
    let mut cache = Cache::new(10, 86_400);
    for serial in [1, 2, 1, 1, 2] {
        assert!(!show(&mut cache, serial));
    }
    let asked = due(&mut cache, NOW);
    assert_eq!(serials(&asked), [1, 2]);
    show(&mut cache, 1);
    assert!(due(&mut cache, NOW).is_empty(), "its question is under way");
    cache.record_response(&asked[0], Ok(says(Status::Good, NOW)), NOW);
    assert!(due(&mut cache, NOW + 499).is_empty());
    show(&mut cache, 3);
    assert_eq!(serials(&due(&mut cache, NOW + 500)), [3, 1]);
}

#[test]
fn only_a_newer_good_response_clears_a_revocation() {
    let mut cache = Cache::new(10, 86_400);
    show(&mut cache, 1);
    let question = due(&mut cache, NOW).remove(0);
    for (result, is_revoked) in [
        (Ok(says(Status::Unknown, NOW + 9)), false),
        (Ok(says(Status::Revoked, NOW)), true),
        (Err("down".to_owned()), true),
        (Ok(says(Status::Unknown, NOW + 9)), true),
        (Ok(says(Status::Good, NOW - 1)), true),
        (Ok(says(Status::Good, NOW)), true),
        (Ok(says(Status::Good, NOW + 1)), false),
        (Ok(says(Status::Revoked, NOW)), false),
    ] {
        cache.record_response(&question, result.clone(), NOW);
        assert_eq!(show(&mut cache, 1), is_revoked, "{result:?}");
        assert_eq!(cache.revoked().count(), usize::from(is_revoked));
    }
    assert_eq!(cache.generation(), 2);
}

#[test]
fn a_full_cache_evicts_the_least_recently_seen_and_keeps_revoked_entries() {
    let mut cache = Cache::new(3, 86_400);
    show(&mut cache, 1);
    let question = due(&mut cache, NOW).remove(0);
    cache.record_response(&question, Ok(says(Status::Revoked, NOW)), NOW);
    for serial in [2, 3, 2, 4] {
        show(&mut cache, serial);
    }
    let counts = cache.counts(NOW);
    assert_eq!((counts.entries, counts.waiting, counts.evicted), (3, 2, 1));
    assert_eq!(serials(&due(&mut cache, NOW)), [2, 4]);
    assert!(show(&mut cache, 1));
}

#[test]
fn a_failed_request_is_retried_with_backoff_until_the_certificate_expires() {
    let mut cache = Cache::new(3, 86_400);
    show(&mut cache, 1);
    let mut now = NOW;
    for wait in [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300] {
        let question = due(&mut cache, now).remove(0);
        cache.record_response(&question, Err("down".into()), now);
        now += wait;
        assert!(due(&mut cache, now - 1).is_empty(), "{wait}");
    }
    let question = due(&mut cache, now).remove(0);
    cache.record_response(&question, Err("down".into()), NOW + 100_001);
    assert_eq!(cache.counts(now).entries, 0);
}

#[test]
fn a_staple_is_refreshed_at_half_life_and_dropped_at_its_end() {
    let mut state = State::new();
    state.record_response(Ok((says(Status::Good, NOW), "first")), NOW);
    assert_eq!(state.due, NOW + 500);
    for result in [
        Err("down".to_owned()),
        Ok((says(Status::Good, NOW - 1), "older")),
        Ok((says(Status::Unknown, NOW + 1), "unknown")),
    ] {
        state.record_response(result, NOW + 500);
        assert_eq!(state.response_to_staple(NOW + 1_000), Some(&"first"));
    }
    assert_eq!(state.response_to_staple(NOW + 1_001), None);
    state.record_response(Ok((says(Status::Good, NOW + 600), "second")), NOW + 600);
    assert_eq!(state.response_to_staple(NOW + 1_001), Some(&"second"));
    state.record_response(Ok((says(Status::Revoked, NOW + 700), "revoked")), NOW + 700);
    assert_eq!(state.response_to_staple(NOW + 700), None);
}
