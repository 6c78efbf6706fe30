//! Test helpers that build requests and summarise responses.

use std::time::{Duration, UNIX_EPOCH};

use broker_config::{RawProvider, RemoteTls, TlsMode};
use broker_identity::Driver;
use broker_logins::{Identity, ProviderRequest, ProviderResponse};

pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// A driver for one table: `driver!(redis, config)`.
macro_rules! driver {
    ($kind:ident, $config:expr) => {
        $crate::support::build(broker_config::RawProvider {
            $kind: Some($config),
            ..Default::default()
        })
    };
}
pub(crate) use driver;

pub(crate) fn build(mut raw: RawProvider) -> Driver {
    raw.name = "test".into();
    raw.timeout_milliseconds.get_or_insert(60_000);
    Driver::new(&raw.try_into().unwrap()).unwrap().unwrap()
}

pub(crate) fn mode(mode: TlsMode) -> RemoteTls {
    RemoteTls { mode, ..RemoteTls::default() }
}

pub(crate) fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

pub(crate) async fn ask(
    driver: &Driver,
    user: &str,
    password: Option<&str>,
    now: u64,
) -> ProviderResponse {
    let password = password.map(|password| password.as_bytes().to_vec().into());
    let question = ProviderRequest {
        username: user.into(),
        client_id: "c1".into(),
        password,
        ..ProviderRequest::default()
    };
    tokio::time::timeout(DEADLINE, driver.query(&question, now)).await.unwrap()
}

/// Returns `name [group|group]` for an accepted user, and otherwise the response.
pub(crate) async fn login_at(driver: &Driver, user: &str, password: &str, now: u64) -> String {
    match ask(driver, user, Some(password), now).await {
        ProviderResponse::Hash(hash, _) if !hash.verify(password.as_bytes()) => {
            "WrongPassword".into()
        }
        ProviderResponse::Hash(_, mut who) | ProviderResponse::Accepted(mut who) => {
            who.groups.sort();
            who.groups.dedup();
            format!("{} [{}]", who.name, who.groups.join("|"))
        }
        ProviderResponse::Refused(refusal) => format!("{refusal:?}"),
        other => format!("{other:?}"),
    }
}

pub(crate) async fn login(driver: &Driver, user: &str, password: &str) -> String {
    login_at(driver, user, password, now()).await
}

/// Asserts that `outcome` is `expected`, in which `…` stands for any text.
#[track_caller]
pub(crate) fn assert_like(outcome: &str, expected: &str) {
    let fits = match expected.split_once('…') {
        Some((start, part)) => outcome.starts_with(start) && outcome.contains(part),
        None => outcome == expected,
    };
    assert!(fits, "got {outcome}, expected {expected}");
}

/// Logs in with the password `pw`.
pub(crate) async fn expect(driver: &Driver, user: &str, expected: &str) {
    assert_like(&login(driver, user, "pw").await, expected);
}

pub(crate) async fn identity(driver: &Driver, user: &str, password: Option<&str>) -> Identity {
    match ask(driver, user, password, now()).await {
        ProviderResponse::Hash(_, identity) | ProviderResponse::Accepted(identity) => identity,
        other => panic!("{user}: {other:?}"),
    }
}

pub(crate) fn grants(identity: &Identity) -> Vec<String> {
    let mut grants: Vec<_> = identity
        .grants
        .iter()
        .map(|grant| format!("{} {:?}", grant.topic, grant.acl_type))
        .collect();
    grants.sort();
    grants
}
