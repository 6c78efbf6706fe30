//! MqttExtensions: where modules come from, and which ones stay on the brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::response::{IntoResponse as _, Response};
use broker_admin_api::{ExtensionTally, IntegrationError, IntegrationState};
use broker_extension::ExtensionRecord;
use broker_policy::RecordKey;
use broker_policy::records::Digest;
use http::{HeaderMap, StatusCode, Uri, header};
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinSet;

use super::integrations::{apply, object, path, push, put_secret, record, until};
use super::world::{Running, World};

const KEY: &str = "extension/filter";

/// A module that holds `text`. Its start fails with that text if it has the secret `fail`.
fn module(text: &str) -> Vec<u8> {
    let length = text.len().min(100);
    let source = format!(
        r#"(module
            (import "dunlin" "write" (func $write (param i32 i32 i32)))
            (import "dunlin" "secret" (func $secret (param i32 i32) (result i32)))
            (memory (export "memory") 10) (data (i32.const 0) "fail{text}")
            (func (export "dunlin_abi_1"))
            (func (export "dunlin_publish") (result i32) (i32.const 0))
            (func (export "dunlin_start") (result i32)
                (if (i32.lt_s (call $secret (i32.const 0) (i32.const 4)) (i32.const 0))
                    (then (return (i32.const 0))))
                (call $write (i32.const 16) (i32.const 4) (i32.const {length}))
                (i32.const 3)))"#
    );
    wat::parse_str(source).expect("a module")
}

/// A request: its path with the query, and its `Authorization`.
type Asked = (String, String);

/// A web server on loopback, with files by their paths.
struct Server {
    host: String,
    files: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
    asked: Arc<Mutex<Vec<Asked>>>,
    task: JoinSet<()>,
}

impl Server {
    /// `guard` gets the server's host and the request, and may answer in place of a file.
    async fn start(
        guard: impl Fn(&str, &Asked) -> Option<Response> + Send + Sync + 'static,
    ) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let host = listener.local_addr().expect("an address").to_string();
        let mut server =
            Self { host, files: Arc::default(), asked: Arc::default(), task: JoinSet::new() };
        let shared =
            Arc::new((guard, server.host.clone(), server.files.clone(), server.asked.clone()));
        let answer = move |uri: Uri, headers: HeaderMap| {
            let (guard, host, files, asked) = &*shared;
            let login = headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
            let request = (uri.to_string(), login.unwrap_or_default().to_owned());
            asked.lock().push(request.clone());
            let file = files.lock().get(uri.path()).cloned().ok_or(StatusCode::NOT_FOUND);
            std::future::ready(guard(host, &request).unwrap_or_else(|| file.into_response()))
        };
        let router = axum::Router::new().fallback(answer);
        server.task.spawn(async move { axum::serve(listener, router).await.expect("it serves") });
        server
    }

    /// Serves `bytes`, and returns the `module` field that refers to them.
    fn offer(&self, path: &str, bytes: &[u8]) -> String {
        self.files.lock().insert(path.to_owned(), bytes.to_vec());
        format!("module: {{url: 'http://{}{path}', sha256: '{}'}}", self.host, Digest::of(bytes))
    }
}

fn start() -> (World, Running) {
    let world = World::quickstart();
    let running = world.start();
    (world, running)
}

/// The module assembled from the brokers' chunks.
fn held(world: &World) -> Option<Vec<u8>> {
    let policy = world.brokers.policy();
    let extension: ExtensionRecord =
        policy.get(&RecordKey::of::<ExtensionRecord>("filter"))?.read()?;
    let piece =
        |name: &str| policy.get(&RecordKey::of::<broker_extension::ModuleChunk>(name))?.read();
    extension.module.assemble(piece).ok()
}

async fn runs(world: &World, module: &[u8]) {
    let is_ready = |world: &World| World::is_ready(&object(world, KEY));
    world.until("it runs", |world| held(world).as_deref() == Some(module) && is_ready(world)).await;
}

/// The number of pieces on the brokers.
fn pieces(world: &World) -> usize {
    world.brokers.policy().records().filter(|one| one.key().kind_name() == "code").count()
}

#[tokio::test]
async fn a_module_from_a_url_stays_in_effect_until_a_good_one_replaces_it() {
    let (server, (world, running)) = (Server::start(|_, _| None).await, start());
    let (large, next) = (module(&"a".repeat(600 << 10)), module("no unit is set"));
    let first = server.offer("/1", &large);
    apply(&world, KEY, &first);
    runs(&world, &large).await;
    apply(&world, "extension/twin", &first);
    until(&world, "extension/twin", "Ready", "Running").await;
    assert_eq!((pieces(&world), server.asked.lock().len()), (2, 1));

    put_secret(&world, "bad", &[("fail", "yes")]);
    let second = server.offer("/2", &next);
    for (fields, reason, part) in [
        (second.replace("/2", "/1"), "DigestMismatch", "the module's SHA-256 is"),
        (second.replace("/2", "/3"), "FetchFailed", "404"),
        (server.offer("/text", b"<html>"), "InvalidModule", "not a WebAssembly module"),
        (format!("{second}, secretRef: {{name: bad}}"), "StartFailed", "failed: [redacted]"),
        ("module: {file: a.wasm}".to_owned(), "InvalidSpec", "only in local mode"),
    ] {
        apply(&world, KEY, &fields);
        let message = until(&world, KEY, "Ready", reason).await;
        assert!(message.contains(part) && message.contains("remains active"), "{message}");
        assert!(held(&world).is_some_and(|held| held == large), "after {reason}");
    }
    running.stop().await;
    world.delete(&path("extension/twin"));
    let running = world.start();
    push(&world, "after/restart").await;
    assert!(held(&world).is_some_and(|held| held == large), "after the restart");

    // The file appears later, without an edit to trigger a reconcile.
    apply(&world, KEY, &second.replace("/2", "/late"));
    until(&world, KEY, "Ready", "FetchFailed").await;
    server.offer("/late", &next);
    runs(&world, &next).await;
    world.until("the old pieces are gone", |world| pieces(world) == 1).await;
    world.delete(&path(KEY));
    world.until("all is gone", |world| record(world, KEY).is_null() && pieces(world) == 0).await;
    running.stop().await;
}

/// A registry that requires a token for the login `u:p`, and redirects blobs to `store`.
async fn registry(store: &Server) -> Server {
    let store = store.host.clone();
    Server::start(move |host, (path, login)| {
        let challenge = format!(r#"Bearer realm="http://{host}/token",service="mock""#);
        let blob = path.strip_prefix("/v2/iot/filter/blobs");
        Some(match (path.as_str(), login.as_str(), blob) {
            ("/token?scope=repository%3Aiot%2Ffilter%3Apull&service=mock", "Basic dTpw", _) => {
                r#"{"token": "t"}"#.into_response()
            }
            (_, "Bearer t", None) => return None,
            (_, "Bearer t", Some(blob)) => {
                let location = [(header::LOCATION, format!("http://{store}{blob}"))];
                (StatusCode::TEMPORARY_REDIRECT, location).into_response()
            }
            _ => {
                (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, challenge)]).into_response()
            }
        })
    })
    .await
}

#[tokio::test]
async fn an_image_is_pulled_with_a_token_and_its_tag_is_not_resolved_again() {
    let store = Server::start(|_, _| None).await;
    let (registry, (world, running)) = (registry(&store).await, start());
    let tag = |tag: &str, module: &[u8], served: &[u8]| {
        let digest = format!("sha256:{}", Digest::of(module));
        store.offer(&format!("/{digest}"), served);
        let manifest = json!({"layers": [{"mediaType": "application/wasm", "digest": digest}]});
        registry.offer(&format!("/v2/iot/filter/manifests/{tag}"), manifest.to_string().as_bytes());
        format!(
            "module: {{image: '{}/iot/filter:{tag}', pullSecrets: [{{name: pull}}]}}",
            registry.host
        )
    };
    let log_in = |password: &str| {
        let logins = json!({"auths": {(&registry.host): {"username": "u", "password": password}}});
        put_secret(&world, "pull", &[(".dockerconfigjson", &logins.to_string())]);
    };
    let (first, second) = (module("first"), module("second"));
    let fields = tag("1", &first, &first);
    log_in("wrong");
    apply(&world, KEY, &fields);
    let message = until(&world, KEY, "Ready", "FetchFailed").await;
    assert!(message.contains("401") && message.contains("pullSecrets"), "{message}");
    log_in("p");
    runs(&world, &first).await;
    assert!(store.asked.lock().iter().all(|(_, login)| login.is_empty()));

    running.stop().await;
    tag("1", &second, &second);
    registry.asked.lock().clear();
    apply(&world, KEY, &format!("{fields}, order: 7"));
    let running = world.start();
    world.until("the edit is in force", |world| record(world, KEY)["spec"]["order"] == 7).await;
    runs(&world, &first).await;
    assert!(registry.asked.lock().is_empty());

    apply(&world, KEY, &tag("2", &second, &first));
    until(&world, KEY, "Ready", "DigestMismatch").await;
    apply(&world, KEY, &tag("3", &second, &second));
    runs(&world, &second).await;
    running.stop().await;
}

#[tokio::test]
async fn only_a_rejected_login_leads_to_the_next_one_even_if_only_blobs_need_it() {
    let registry = Server::start(|_, (path, login)| match login.as_str() {
        _ if !path.contains("/blobs/") => None,
        // `u:p` and `u:busy`.
        "Basic dTpw" => None,
        "Basic dTpidXN5" => Some(StatusCode::TOO_MANY_REQUESTS.into_response()),
        _ => {
            Some((StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Basic")]).into_response())
        }
    })
    .await;
    let (wasm, (world, running)) = (module("first"), start());
    let digest = format!("sha256:{}", Digest::of(&wasm));
    let manifest = json!({"layers": [{"mediaType": "application/wasm", "digest": digest}]});
    registry.offer("/v2/iot/manifests/1", manifest.to_string().as_bytes());
    registry.offer(&format!("/v2/iot/blobs/{digest}"), &wasm);
    for password in ["busy", "wrong", "p"] {
        let logins = json!({"auths": {(&registry.host): {"username": "u", "password": password}}});
        put_secret(&world, password, &[(".dockerconfigjson", &logins.to_string())]);
    }
    let pull_with = |first: &str, second: &str| {
        let (host, secrets) = (&registry.host, json!([{"name": first}, {"name": second}]));
        apply(&world, KEY, &format!("module: {{image: '{host}/iot:1', pullSecrets: {secrets}}}"));
    };
    pull_with("busy", "wrong");
    let message = until(&world, KEY, "Ready", "FetchFailed").await;
    assert!(message.contains("429 Too Many Requests"), "{message}");
    pull_with("wrong", "p");
    runs(&world, &wasm).await;
    running.stop().await;
}

#[tokio::test]
async fn the_status_adds_up_the_brokers_and_quotes_a_paused_module() {
    let (server, (world, running)) = (Server::start(|_, _| None).await, start());
    let (digest, hooks) = ("abc".to_owned(), vec!["publish".to_owned()]);
    let tally = ExtensionTally {
        digest,
        hooks,
        is_paused: true,
        calls: 7,
        failures: 5,
        ..Default::default()
    };
    world.brokers.report_integrations(|one| {
        one.state = IntegrationState::Failed;
        one.problem = Some("it is paused".into());
        one.last_error = Some(IntegrationError { message: "no such unit".into(), at: 1 });
        one.extension = Some(tally);
    });
    apply(&world, KEY, &server.offer("/1", &module("a")));
    let message = until(&world, KEY, "Ready", "FailedOnBroker").await;
    assert!(message.ends_with("it is paused; its last failure: no such unit"), "{message}");
    let status = || object(&world, KEY)["status"].take();
    world.until("it counts", |_| status()["calls"] == 21).await;
    let status = status();
    let shown = ["digest", "hooks", "failures", "lastError"].map(|field| &status[field]);
    assert_eq!(json!(shown), json!(["abc", ["publish"], 15, "1970-01-01T00:00:01Z: no such unit"]));
    running.stop().await;
}

#[tokio::test]
async fn a_real_registry_serves_a_plain_tar_layer_with_a_whiteout() {
    let Some(registry) = test_servers::HttpServer::registry() else { return };
    let (wasm, mut archive) = (module("first"), tar::Builder::new(Vec::new()));
    for (name, content) in [(".wh.old.wasm", &[][..]), ("plugin.wasm", &wasm)] {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, content).unwrap();
    }
    let blob = |kind: &str, content: &[u8]| {
        let (digest, file) =
            (format!("sha256:{}", Digest::of(content)), tempfile::NamedTempFile::new().unwrap());
        std::fs::write(&file, content).unwrap();
        let location = registry.ask("/v2/iot/blobs/uploads/", "-X POST -w %header{location}", "");
        let path = format!("{}&digest={digest}", &location[location.find("/v2/").unwrap()..]);
        registry.ask(&path, &format!("-T {}", file.path().display()), "");
        json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest, "size": content.len()})
    };
    let (config, layer) =
        (blob("config.v1+json", b"{}"), blob("layer.v1.tar", &archive.into_inner().unwrap()));
    let manifest = json!({"schemaVersion": 2, "config": config, "layers": [layer]}).to_string();
    let options = "-X PUT -H content-type:application/vnd.oci.image.manifest.v1+json -d @-";
    registry.ask("/v2/iot/manifests/1", options, &manifest);
    let (world, running) = start();
    apply(&world, KEY, &format!("module: {{image: '{}/iot:1'}}", registry.address()));
    runs(&world, &wasm).await;
    running.stop().await;
}

#[tokio::test]
async fn in_a_new_cluster_an_extension_closes_its_topics_until_it_loads() {
    let (server, wasm, world) = (Server::start(|_, _| None).await, module("first"), World::new());
    world.apply_quickstart();
    let fields = server.offer("/m", &wasm);
    server.files.lock().clear();
    apply(&world, KEY, &fields);
    let running = world.start();
    world.until("its topics are closed", |world| record(world, KEY)["module"]["bytes"] == 0).await;
    server.offer("/m", &wasm);
    runs(&world, &wasm).await;
    running.stop().await;
}

#[tokio::test]
async fn on_a_running_cluster_only_a_required_extension_closes_its_topics_until_it_loads() {
    let (server, wasm, (world, running)) =
        (Server::start(|_, _| None).await, module("first"), start());
    let source = |wasm: &[u8]| {
        format!("module: {{url: 'http://{}/m', sha256: '{}'}}", server.host, Digest::of(wasm))
    };
    let (other, fields) = (&format!("{KEY}-optional"), source(&wasm) + ", required: true");
    apply(&world, KEY, &(source(&wasm) + ", onFailure: Continue"));
    until(&world, KEY, "Ready", "FetchFailed").await;
    apply(&world, other, &source(b"typo"));
    until(&world, other, "Ready", "FetchFailed").await;
    assert!(record(&world, KEY).is_null());
    apply(&world, KEY, &fields);
    world.until("its topics are closed", |world| record(world, KEY)["module"]["bytes"] == 0).await;
    assert!(record(&world, other).is_null());
    server.offer("/m", &wasm);
    runs(&world, &wasm).await;
    running.stop().await;
    // A restarted operator must not replace the running version.
    apply(&world, KEY, &(source(b"typo") + ", required: true"));
    let running = world.start();
    until(&world, KEY, "Ready", "DigestMismatch").await;
    assert_eq!(record(&world, KEY)["module"]["bytes"], wasm.len());
    running.stop().await;
}
