//! Typed watches on top of one untyped watcher. Each object is decoded on its own. IO.

use std::future::ready;

use futures::stream::{BoxStream, StreamExt as _};
use kube::{Api, Client, Resource, ResourceExt as _};
use kube_runtime::WatchStreamExt as _;
use kube_runtime::watcher::{Config, Error, Event, watcher};
use operator_core::lenient_decode::{decode, unreadable};
use serde::de::DeserializeOwned;

use super::RawObject;

type Events<T> = BoxStream<'static, Result<Event<T>, Error>>;

/// Lists and watches a kind in one namespace or in all, and retries with back-off after an error.
pub(super) fn watch<K>(client: &Client, namespace: Option<&str>, config: Config) -> Events<K>
where
    K: Resource<DynamicType = ()> + DeserializeOwned + Send + 'static,
{
    let typed = |event: Event<RawObject>| match event {
        Event::Apply(object) => decode_object::<K>(&object).map(Event::Apply),
        Event::Delete(object) => decode_object(&object).map(Event::Delete),
        Event::Init => Some(Event::Init),
        Event::InitApply(object) => decode_object(&object).map(Event::InitApply),
        Event::InitDone => Some(Event::InitDone),
    };
    let events = watch_any(RawObject::api::<K>(client, namespace), config);
    events.filter_map(move |event| ready(event.map(typed).transpose())).boxed()
}

/// kube's watcher is generic, and each kind would compile it again.
fn watch_any(api: Api<RawObject>, config: Config) -> Events<RawObject> {
    watcher(api, config).default_backoff().boxed()
}

/// Never `None` for an object of our own kinds.
fn decode_object<K: Resource<DynamicType = ()> + DeserializeOwned>(
    object: &RawObject,
) -> Option<K> {
    let typed = decode::<K>(&object.json);
    let problem = typed.as_ref().map_or_else(|it| Some(it.to_string()), |it| unreadable(it.meta()));
    if let Some(problem) = problem {
        log(&K::kind(&()), object, &problem);
    }
    typed.ok()
}

fn log(kind: &str, object: &RawObject, problem: &str) {
    let (namespace, name) = (object.namespace(), object.name_any());
    tracing::warn!(kind, namespace, name, problem, "an object is unreadable");
}
