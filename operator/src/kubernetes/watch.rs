//! Typed watches on top of one untyped watcher. IO.
//!
//! kube's watcher is generic, and each kind would compile it again with two more deserialisers.

use std::any::Any;

use futures::stream::{self, BoxStream, StreamExt as _};
use kube::api::{ApiResource, DynamicObject};
use kube::{Api, Client};
use kube_runtime::WatchStreamExt as _;
use kube_runtime::watcher::{Config, Error, Event, watcher};
use operator_api::kinds::Namespaced;

type Events<T> = BoxStream<'static, Result<Event<T>, Error>>;
type AnyObject = Box<dyn Any + Send>;
type Decode = fn(DynamicObject) -> serde_json::Result<AnyObject>;

/// Lists and watches a kind in one namespace or in all, and retries with back-off after an error.
pub(super) fn watch<K: Namespaced>(
    client: Client,
    namespace: Option<&str>,
    config: Config,
) -> Events<K> {
    let events = watch_any(client, namespace, &ApiResource::erase::<K>(&()), config, decode::<K>);
    let typed =
        |object: AnyObject| Ok(*object.downcast().expect("invariant: decoded as this kind"));
    events.map(move |event| try_map(event?, typed)).boxed()
}

fn watch_any(
    client: Client,
    namespace: Option<&str>,
    kind: &ApiResource,
    config: Config,
    decode: Decode,
) -> Events<AnyObject> {
    let api = match namespace {
        Some(namespace) => Api::namespaced_with(client, namespace, kind),
        None => Api::all_with(client, kind),
    };
    let attempts = stream::repeat_with(move || watcher(api.clone(), config.clone()).boxed());
    attempts.flat_map(move |events| decoded(events, decode)).default_backoff().boxed()
}

/// Ends after a listed object that can't be decoded: a list that completed without the object
/// would report it as deleted.
fn decoded(events: Events<DynamicObject>, decode: Decode) -> Events<AnyObject> {
    let next = move |events: Option<Events<DynamicObject>>| async move {
        let mut events = events?;
        let event = match events.next().await? {
            Ok(event) => event,
            Err(error) => return Some((Err(error), Some(events))),
        };
        let is_listed = matches!(event, Event::InitApply(_));
        Some(match try_map(event, decode).map_err(kube::Error::SerdeError) {
            Err(error) if is_listed => (Err(Error::InitialListFailed(error)), None),
            event => (event.map_err(Error::WatchFailed), Some(events)),
        })
    };
    stream::unfold(Some(events), next).boxed()
}

fn decode<K: Namespaced>(mut object: DynamicObject) -> serde_json::Result<AnyObject> {
    // The metadata is decoded already.
    object.data["metadata"] = serde_json::json!({});
    let mut typed: K = serde_json::from_value(object.data)?;
    *typed.meta_mut() = object.metadata;
    Ok(Box::new(typed))
}

fn try_map<A, B, E>(event: Event<A>, map: fn(A) -> Result<B, E>) -> Result<Event<B>, E> {
    Ok(match event {
        Event::Apply(object) => Event::Apply(map(object)?),
        Event::Delete(object) => Event::Delete(map(object)?),
        Event::Init => Event::Init,
        Event::InitApply(object) => Event::InitApply(map(object)?),
        Event::InitDone => Event::InitDone,
    })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::{Value, json};

    use super::*;

    fn config_map(data: Value) -> DynamicObject {
        serde_json::from_value(json!({"metadata": {"name": "a"}, "data": data})).unwrap()
    }

    async fn outcomes(events: Vec<Event<DynamicObject>>) -> Vec<bool> {
        let events = decoded(stream::iter(events).map(Ok).boxed(), decode::<ConfigMap>);
        events.map(|event| event.is_ok()).collect().await
    }

    #[tokio::test]
    async fn a_list_with_an_undecodable_object_never_completes() {
        let [good, bad] = [json!({"k": "v"}), json!(7)].map(config_map).map(Event::InitApply);
        let events = vec![Event::Init, good, bad, Event::InitDone];
        assert_eq!(outcomes(events).await, [true, true, false]);
    }

    #[tokio::test]
    async fn a_watch_continues_after_an_undecodable_update() {
        let events = [json!(7), json!({"k": "v"})].map(config_map).map(Event::Apply);
        assert_eq!(outcomes(events.into()).await, [false, true]);
    }
}
