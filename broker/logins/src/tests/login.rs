//! Tests of the login lifecycle, from provider response to disconnection.

use broker_policy::RefusalReason::{
    CredentialExpired, SourceUnavailable, UnknownUser, WrongPassword,
};
use broker_policy::external_user::{ExternalUser, LoginEnd};
use broker_policy::{PasswordHash, Quotas};

use super::{source, user};
use crate::LoginResult::{NotMine, Refused, Unavailable};
use crate::{Chain, Identity, Lease, LoginResult, Reply, UnusableIdentity, User};

#[test]
fn the_first_provider_that_knows_the_user_or_fails_decides() {
    let ann = || LoginResult::User(user("ann", &[]));
    for (findings, continues, expected) in [
        ([NotMine, ann()], false, Ok(())),
        ([NotMine, NotMine], false, Err(UnknownUser)),
        ([Refused(WrongPassword), ann()], false, Err(WrongPassword)),
        ([Unavailable, ann()], false, Err(SourceUnavailable)),
        ([Unavailable, ann()], true, Ok(())),
        ([Refused(WrongPassword), NotMine], true, Err(WrongPassword)),
        ([Unavailable, Refused(WrongPassword)], true, Err(SourceUnavailable)),
    ] {
        let mut chain = Chain::default();
        let found = findings
            .iter()
            .find_map(|one| chain.apply_result(one.clone(), continues).break_value());
        assert_eq!(found.flatten().map(drop).ok_or(chain.refusal()), expected, "{findings:?}");
    }
}

#[test]
fn reserved_groups_are_dropped_and_the_providers_own_groups_are_added() {
    let ann = user("ann", &["z", "$user:bob", "k8s:anonymous", "", "a\0b", "/a + #", "z"]);
    assert_eq!(ExternalUser::parse(&ann.stored_name).unwrap().groups, ["/a + #", "devices", "z"]);
}

#[test]
fn a_broken_identity_is_unusable() {
    let ann = || Identity::named("ann");
    let quotas = Quotas { bytes_per_second: Some(0), ..Quotas::default() };
    for (identity, expected) in [
        (Identity::named(""), UnusableIdentity::Name),
        (Identity::named("ann\0staff\0{}"), UnusableIdentity::Name),
        (Identity::named("a".repeat(5_000)), UnusableIdentity::Name),
        (Identity { quotas, ..ann() }, UnusableIdentity::ZeroRate),
        (Identity { groups: vec!["g".repeat(70_000)], ..ann() }, UnusableIdentity::TooLarge),
    ] {
        assert_eq!(User::new(&source(), identity, None), Err(expected));
    }
}

#[test]
fn lease_rechecks_are_spread_out_within_the_cache_ttl() {
    let mut by_second = [0; 60];
    for number in 0..1_000 {
        let lease = Lease::new(&source(), user(&format!("pump-{number}"), &[]), 0);
        assert!((30_000..=54_000).contains(&lease.due_at()));
        by_second[lease.due_at() as usize / 1_000] += 1;
    }
    assert!(by_second.iter().all(|checks| *checks < 100), "{by_second:?}");
}

#[test]
fn only_the_same_identity_renews_a_lease() {
    let ann = user("ann", &["a", "b"]);
    let hash = PasswordHash::pbkdf2_sha512(b"new", &[1; 16], 1).ok();
    for (result, expected) in [
        (LoginResult::User(user("ann", &["b", "a"])), Ok(())),
        (LoginResult::User(user("ann", &["a"])), Err(LoginEnd::Changed)),
        (LoginResult::User(restricted()), Err(LoginEnd::Changed)),
        (LoginResult::User(User { hash: hash.clone(), ..restricted() }), Err(LoginEnd::Changed)),
        (LoginResult::User(User { hash, ..ann.clone() }), Err(LoginEnd::PasswordChanged)),
        (NotMine, Err(LoginEnd::Revoked)),
        (Refused(CredentialExpired), Err(LoginEnd::Expired)),
    ] {
        let mut lease = Lease::new(&source(), ann.clone(), 0);
        assert_eq!(lease.renew(55_000, Reply { result, requested_at: 55_000 }), expected);
        assert_eq!(lease.due_at() > 55_000, expected.is_ok());
    }
}

#[test]
fn an_outage_ends_a_lease_after_the_cache_ttl_and_the_grace_period() {
    let mut lease = Lease::new(&source(), user("ann", &[]), 0);
    let end = (0..10).find_map(|_| {
        let now = lease.due_at();
        Some((now, lease.renew(now, Reply { result: Unavailable, requested_at: now }).err()?))
    });
    assert_eq!(end, Some((160_000, LoginEnd::Unconfirmed)));
}

/// The user `ann` of the groups `a` and `b`, with an ACL that denies everything.
fn restricted() -> User {
    let acl = broker_policy::login_acl::parse(&"{}".parse().unwrap()).unwrap();
    let groups = vec!["a".into(), "b".into()];
    User::new(&source(), Identity { groups, acl, ..Identity::named("ann") }, None).unwrap()
}
