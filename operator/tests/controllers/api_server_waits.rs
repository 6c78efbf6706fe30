//! Edits and waits that the tests against a real API server share.

use std::fmt::Debug;

use jiff::Timestamp;
use kube::api::{Api, Patch, PatchParams, PostParams};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::api_server::wait;

pub(super) async fn create<K>(api: Api<K>, manifest: Value)
where
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    let object = serde_json::from_value(manifest).expect("a manifest");
    api.create(&PostParams::default(), &object).await.expect("created");
}

/// Merges a change into an object.
pub(super) async fn edit<K>(api: Api<K>, name: &str, change: Value)
where
    K: Clone + Debug + DeserializeOwned,
{
    api.patch(name, &PatchParams::default(), &Patch::Merge(change)).await.expect("patched");
}

/// Polls until `holds` accepts the value that `look` finds, and returns that value.
pub(super) async fn until<T: Debug>(
    what: &str,
    look: impl AsyncFn() -> T,
    holds: impl Fn(&T) -> bool,
) -> T {
    let probe = async || {
        let found = look().await;
        anyhow::ensure!(holds(&found), "{found:#?}");
        Ok(found)
    };
    wait().until_async(what, probe).await.expect("in time")
}

/// As [`until`], for an object. A missing object is `null`. A failure prints its conditions.
pub(super) async fn until_object<K>(
    what: &str,
    api: Api<K>,
    name: &str,
    holds: impl Fn(&Value) -> bool,
) -> Value
where
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    let probe = async || {
        let object = serde_json::json!(api.get_opt(name).await.expect("an answer"));
        anyhow::ensure!(holds(&object), "{}", test_servers::summary(&object));
        Ok(object)
    };
    wait().until_async(what, probe).await.expect("in time")
}

/// Waits for the clock's next second: Kubernetes and X.509 can't order two moments within one.
pub(super) async fn until_next_second() {
    let second = async || Timestamp::now().as_second();
    let first = second().await;
    until("the next second begins", second, |now| *now > first).await;
}
