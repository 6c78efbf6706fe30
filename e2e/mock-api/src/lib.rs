//! An in-memory Kubernetes API server behind `kube::Client`, for running whole controllers in
//! milliseconds. It implements resourceVersion and generation, 404 and 409, the status subresource,
//! server-side apply per field manager (with atomic lists), merge and JSON patches, finalizers and
//! deletionTimestamp, garbage collection by owner, and list and watch with label selectors.
//! Schemas, defaults, admission and RBAC are tested against a real API server instead.

mod patch;
mod store;

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::StreamExt;
use http::{Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use kube::client::Body;
use serde_json::{Value, json};
use tokio::sync::{broadcast, watch};

use store::{Refused, Store};

/// The maximum backlog of a slow watcher.
const EVENTS_MAX: usize = 1 << 16;

type Answer = Response<UnsyncBoxBody<Bytes, Infallible>>;

type Observer = Arc<dyn Fn(&MockApi, &str) + Send + Sync>;

/// The server; clones share one state.
#[derive(Clone)]
pub struct MockApi {
    store: Arc<Mutex<Store>>,
    events: broadcast::Sender<Arc<(String, Value)>>,
    held: watch::Sender<Vec<String>>,
    observer: Option<Observer>,
}

impl Default for MockApi {
    fn default() -> Self {
        Self::new()
    }
}

impl MockApi {
    /// An empty server.
    #[must_use]
    pub fn new() -> Self {
        Self {
            store: Arc::default(),
            events: broadcast::channel(EVENTS_MAX).0,
            held: watch::Sender::default(),
            observer: None,
        }
    }

    /// A client of this server.
    #[must_use]
    pub fn client(&self) -> kube::Client {
        let server = self.clone();
        let service = tower::service_fn(move |request| {
            let server = server.clone();
            async move { Ok::<_, Infallible>(server.handle(request).await) }
        });
        kube::Client::new(service, "default")
    }

    /// A client that calls `observer` with "METHOD path" after each of its requests that changed an object, before the response.
    #[must_use]
    pub fn observed_client(
        &self,
        observer: impl Fn(&Self, &str) + Send + Sync + 'static,
    ) -> kube::Client {
        Self { observer: Some(Arc::new(observer)), ..self.clone() }.client()
    }

    /// An independent server with a copy of this one's state, and without its watches.
    ///
    /// # Panics
    /// A request's handling panicked before.
    #[must_use]
    pub fn fork(&self) -> Self {
        let store = self.store.lock().expect("lock").clone();
        Self { store: Arc::new(Mutex::new(store)), ..Self::new() }
    }

    /// The requests that wrote something since the server started, as "METHOD path".
    ///
    /// # Panics
    /// A request's handling panicked before.
    #[must_use]
    pub fn writes(&self) -> Vec<String> {
        self.store.lock().expect("lock").writes.clone()
    }

    /// The newest resourceVersion. It rises with every change of an object.
    ///
    /// # Panics
    /// A request's handling panicked before.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.store.lock().expect("lock").version
    }

    /// The object at a path such as `/api/v1/namespaces/iot/secrets/fleet-ca`.
    ///
    /// # Panics
    /// A request's handling panicked before.
    #[must_use]
    pub fn object(&self, path: &str) -> Option<Value> {
        self.store.lock().expect("lock").objects.get(path).cloned()
    }

    /// Creates or changes an object as something outside the controllers would (a kubelet's status, a person's edit).
    ///
    /// # Panics
    /// A request's handling panicked before.
    pub fn put(&self, path: &str, change: impl FnOnce(&mut Value)) {
        let mut store = self.store.lock().expect("lock");
        let mut object =
            store.objects.get(path).cloned().unwrap_or_else(|| json!({"metadata": {}}));
        change(&mut object);
        let events = store.put(path, object);
        self.tell(events);
    }

    /// Rejects requests with this "METHOD path" prefix with 403, like RBAC or a webhook.
    ///
    /// # Panics
    /// A request's handling panicked before.
    pub fn refuse(&self, request: &str) {
        self.store.lock().expect("lock").refused.push(request.to_owned());
    }

    /// Delays requests with this "METHOD path" prefix until [`release_all`](Self::release_all),
    /// like a slow server.
    pub fn hold(&self, request: &str) {
        self.held.send_modify(|held| held.push(request.to_owned()));
    }

    /// Releases all delayed requests.
    pub fn release_all(&self) {
        self.held.send_replace(Vec::new());
    }

    /// Stops rejecting requests.
    ///
    /// # Panics
    /// A request's handling panicked before.
    pub fn allow_all(&self) {
        self.store.lock().expect("lock").refused.clear();
    }

    /// The requests that were refused since the server started, as "METHOD path".
    ///
    /// # Panics
    /// A request's handling panicked before.
    #[must_use]
    pub fn refusals(&self) -> Vec<String> {
        self.store.lock().expect("lock").refusals.clone()
    }

    /// The paths of all objects.
    ///
    /// # Panics
    /// A request's handling panicked before.
    #[must_use]
    pub fn paths(&self) -> Vec<String> {
        self.store.lock().expect("lock").objects.keys().cloned().collect()
    }

    fn tell(&self, events: Vec<(String, Value)>) {
        for event in events {
            // There may be no watchers yet.
            let _ = self.events.send(Arc::new(event));
        }
    }

    async fn handle(&self, request: Request<Body>) -> Answer {
        let (parts, body) = request.into_parts();
        let body = body.collect_bytes().await.unwrap_or_default();
        let body: Value = serde_json::from_slice(&body).unwrap_or(Value::Null);
        let path = parts.uri.path().to_owned();
        let query = parts.uri.query().unwrap_or_default().to_owned();
        let header = parts.headers.get("content-type").and_then(|v| v.to_str().ok());
        let request = format!("{} {path}", parts.method);
        let is_free = |held: &Vec<String>| !held.iter().any(|held| request.starts_with(held));
        let _ = self.held.subscribe().wait_for(is_free).await;
        if let Err(refused) = self.store.lock().expect("lock").check(&request) {
            return answer(refused.status, &refused.body());
        }
        if parts.method == Method::GET && query.contains("watch=true") {
            return self.watch(&path, &query);
        }
        let outcome = {
            let mut store = self.store.lock().expect("lock");
            match parts.method {
                Method::GET => {
                    store.read(&path, &selector(&query)).map(|found| (found, Vec::new()))
                }
                Method::POST => store.create(&path, body),
                Method::PUT => store.replace(&path, body),
                Method::PATCH => store.patch(&path, &query, header.unwrap_or_default(), &body),
                Method::DELETE => store.delete(&path, &body),
                _ => Err(Refused::bad_request("method")),
            }
        };
        match outcome {
            Ok((found, events)) => {
                if let Some(observer) = self.observer.as_ref().filter(|_| !events.is_empty()) {
                    observer(self, &request);
                }
                self.tell(events);
                answer(StatusCode::OK, &found)
            }
            Err(refused) => answer(refused.status, &refused.body()),
        }
    }

    fn watch(&self, collection: &str, query: &str) -> Answer {
        let selector = selector(query);
        // Replay the changes since the list's resourceVersion, then stream live events.
        let from: u64 =
            parameter(query, "resourceVersion").and_then(|v| v.parse().ok()).unwrap_or(0);
        let (backlog, receiver) = {
            let store = self.store.lock().expect("lock");
            (store.since(collection, &selector, from), self.events.subscribe())
        };
        let collection = collection.to_owned();
        let live = futures::stream::unfold(receiver, move |mut receiver| {
            let (collection, selector) = (collection.clone(), selector.clone());
            async move {
                loop {
                    let (path, event) = &*receiver.recv().await.ok()?;
                    if store::is_in(&collection, path)
                        && store::selected(&event["object"], &selector)
                    {
                        return Some((event.clone(), receiver));
                    }
                }
            }
        });
        let lines = futures::stream::iter(backlog).chain(live).map(|event| {
            // The type comes first, as from a real server. A client would otherwise buffer the object.
            let line = format!(r#"{{"type":{},"object":{}}}"#, event["type"], event["object"]);
            Ok::<_, Infallible>(http_body::Frame::data(Bytes::from(line + "\n")))
        });
        Response::new(BodyExt::boxed_unsync(StreamBody::new(lines.boxed())))
    }
}

fn answer(status: StatusCode, body: &Value) -> Answer {
    let mut response = Response::new(Full::new(Bytes::from(body.to_string())).boxed_unsync());
    *response.status_mut() = status;
    response
}

fn parameter(query: &str, name: &str) -> Option<String> {
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let value = pairs.into_iter().find(|(key, _)| *key == name)?.1;
    Some(decode(value))
}

/// The equality requirements of a labelSelector.
fn selector(query: &str) -> Vec<(String, String)> {
    let text = parameter(query, "labelSelector").unwrap_or_default();
    let one = |part: &str| {
        part.split_once('=').map(|(k, v)| (k.to_owned(), v.trim_start_matches('=').to_owned()))
    };
    text.split(',').filter_map(one).collect()
}

fn decode(text: &str) -> String {
    let mut out = Vec::new();
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        let hex: Vec<u8> = bytes.by_ref().take(2).collect();
        let text = String::from_utf8(hex).unwrap_or_default();
        out.push(u8::from_str_radix(&text, 16).unwrap_or(b'?'));
    }
    String::from_utf8(out).unwrap_or_default()
}
