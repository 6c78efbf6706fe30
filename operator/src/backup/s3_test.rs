//! Tests against a loopback mock with the rules of Amazon S3 that MinIO does not enforce.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Query, State};
use axum::response::{IntoResponse as _, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use md5::{Digest as _, Md5};
use operator_core::backup::Reason;
use operator_core::user::SecretData;
use parking_lot::Mutex;
use serde_json::json;

use super::packs::once;
use super::store::ArchiveStore;

#[derive(Default)]
struct Amazon {
    /// The status and error code for each of the next requests, in reverse order. `None` serves it.
    errors: Vec<Option<(u16, &'static str)>>,
    /// The size of each accepted upload.
    stored: Vec<usize>,
}

async fn answer(
    State(amazon): State<Arc<Mutex<Amazon>>>,
    Query(query): Query<HashMap<String, String>>,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let is_signed = |name: &str| query["X-Amz-SignedHeaders"].split(';').any(|it| it == name);
    let needs_signature = |name: &&str| *name == "content-md5" || name.starts_with("x-amz-");
    let md5 = BASE64_STANDARD.encode(Md5::digest(&body));
    let mut amazon = amazon.lock();
    let error = if !headers.keys().map(|it| it.as_str()).filter(needs_signature).all(is_signed) {
        Some((403, "AccessDenied"))
    } else if method == Method::PUT && headers.get("content-md5").is_none_or(|it| *it != *md5) {
        Some((400, "BadDigest"))
    } else {
        amazon.errors.pop().flatten()
    };
    if let Some((status, code)) = error {
        let text = format!("<Error><Code>{code}</Code></Error>");
        return (StatusCode::from_u16(status).unwrap(), text).into_response();
    }
    amazon.stored.extend((method == Method::PUT).then_some(body.len()));
    let upload = r#"<InitiateMultipartUploadResult xmlns="s3"><UploadId>u</UploadId></InitiateMultipartUploadResult>"#;
    ([("etag", "e")], upload).into_response()
}

async fn start(errors: &[Option<(u16, &'static str)>]) -> (Arc<Mutex<Amazon>>, ArchiveStore) {
    let errors = errors.iter().rev().copied().collect();
    let amazon = Arc::new(Mutex::new(Amazon { errors, stored: Vec::new() }));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let routes = axum::Router::new().fallback(answer).layer(DefaultBodyLimit::disable());
    tokio::spawn(axum::serve(listener, routes.with_state(Arc::clone(&amazon))).into_future());
    let s3 = json!({"endpoint": endpoint, "bucket": "b", "credentialsSecretRef": {"name": "keys"}});
    let keys = SecretData::from(["username", "password"].map(|it| (it.into(), it.into())));
    let destination = serde_json::from_value(json!({"s3": s3})).unwrap();
    (amazon, ArchiveStore::open(&destination, "".into(), |_| Some(keys), None).unwrap())
}

#[tokio::test]
async fn every_upload_has_a_checksum_that_its_signature_covers() {
    let (amazon, store) = start(&[]).await;
    store.put("packs", "a.pack", "pack".into()).await.unwrap();
    store.write("a.backup", once(vec![0; (5 << 20) + 1])).await.unwrap();
    assert_eq!(amazon.lock().stored, [4, 5 << 20, 1]);
}

#[tokio::test]
async fn each_step_of_an_upload_is_retried_after_throttling_and_transient_errors() {
    let create = [Some((429, "")), Some((503, "SlowDown")), Some((503, "SlowDown")), None];
    let (part, complete) = ([Some((400, "RequestTimeout")), None], [Some((200, "InternalError"))]);
    let (amazon, store) = start(&[&create[..], &part, &complete].concat()).await;
    store.write("a.backup", once("archive")).await.unwrap();
    assert_eq!(amazon.lock().stored, [7]);
}

#[tokio::test]
async fn a_denial_is_final_and_a_server_error_is_retried_twice() {
    let cases = [
        (vec![Some((403, "AccessDenied"))], Reason::AccessDenied),
        (vec![Some((500, "InternalError")); 3], Reason::DestinationFailed),
    ];
    for (errors, reason) in cases {
        let (amazon, store) = start(&errors).await;
        assert_eq!(store.remove("a.backup").await.unwrap_err().reason, reason);
        assert!(amazon.lock().errors.is_empty());
    }
}
