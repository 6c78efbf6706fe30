//! Authentication logic tests under virtual time.

mod login;
mod scheduler;

use broker_config::{FileProvider, ProviderConfig, RawProvider};

use crate::{Identity, User};

/// Caches three successes for 60 s and three rejections for 10 s. Allows two concurrent requests.
fn source() -> ProviderConfig {
    let raw = RawProvider {
        name: "registry".into(),
        cache_entries_max: Some(3),
        requests_max: Some(2),
        grace_seconds: Some(100),
        groups: vec!["devices".into()],
        file: Some(FileProvider { path: "/passwords".into(), ..FileProvider::default() }),
        ..RawProvider::default()
    };
    raw.try_into().unwrap()
}

fn user(name: &str, groups: &[&str]) -> User {
    let groups = groups.iter().map(ToString::to_string).collect();
    User::new(&source(), Identity { groups, ..Identity::named(name) }, None).unwrap()
}
