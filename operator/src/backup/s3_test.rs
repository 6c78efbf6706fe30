//! Tests against a loopback mock with the rules of Amazon S3 that MinIO does not enforce.

use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, State};
use axum::response::{IntoResponse as _, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, Uri};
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
    /// The body of each of the next responses to `GET`, in reverse order.
    documents: Vec<String>,
    /// The method and the target of each request.
    requests: Vec<String>,
}

/// The response to a step of an upload. It has no XML namespace.
pub(super) fn upload_response(uri: &Uri) -> Response {
    let xml = match uri.query() {
        Some("uploads=") => {
            "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>"
        }
        Some("uploadId=u") => "<CompleteMultipartUploadResult/>",
        _ => "",
    };
    ([("etag", "e")], xml).into_response()
}

async fn answer(
    State(amazon): State<Arc<Mutex<Amazon>>>,
    uri: Uri,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let signed = headers["authorization"].to_str().unwrap().split_once("SignedHeaders=").unwrap().1;
    let is_signed = |name: &str| signed.split([';', ',']).any(|it| it == name);
    let needs_signature = |name: &&str| *name == "content-md5" || name.starts_with("x-amz-");
    let md5 = BASE64_STANDARD.encode(Md5::digest(&body));
    let mut amazon = amazon.lock();
    amazon.requests.push(format!("{method} {uri}"));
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
    match method {
        Method::GET => amazon.documents.pop().unwrap().into_response(),
        _ => upload_response(&uri),
    }
}

async fn start(errors: &[Option<(u16, &'static str)>]) -> (Arc<Mutex<Amazon>>, ArchiveStore) {
    let errors = errors.iter().rev().copied().collect();
    let amazon = Arc::new(Mutex::new(Amazon { errors, ..Amazon::default() }));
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

/// One page of a listing. `attributes` are those of the root element.
fn listing(attributes: &str, key: &str, next: &str) -> String {
    format!(
        "<?xml version='1.0'?><ListBucketResult{attributes}><Contents><Key>{key}</Key><ETag>e</ETag>\
         <LastModified>2026-01-01T00:00:00Z</LastModified><Size>1</Size></Contents>\
         <NextContinuationToken>{next}</NextContinuationToken></ListBucketResult>"
    )
}

#[tokio::test]
async fn the_pages_of_a_listing_may_have_any_xml_namespace_or_none() {
    let (amazon, store) = start(&[]).await;
    amazon.lock().documents = vec![
        listing("", "packs/c", ""),
        listing(" xmlns='http://doc.s3.amazonaws.com/2006-03-01'", "packs/b", "3"),
        listing(" xmlns='http://s3.amazonaws.com/doc/2006-03-01/'", "packs/a", "2"),
    ];
    assert_eq!(store.list_in("packs").await.unwrap(), ["a", "b", "c"]);
    assert!(amazon.lock().requests[2].starts_with("GET /b?continuation-token=3&"));
}

#[tokio::test]
async fn a_listing_may_have_any_date_or_none() {
    let (amazon, store) = start(&[]).await;
    let date = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
    for other in ["", "<LastModified/>", "<LastModified>1 Jan 2026</LastModified>"] {
        amazon.lock().documents = vec![listing("", "packs/a", "").replace(date, other)];
        assert_eq!(store.list_in("packs").await.unwrap(), ["a"]);
    }
}

#[tokio::test]
async fn an_unusable_listing_fails_with_advice_and_is_not_quoted() {
    let (amazon, store) = start(&[]).await;
    for (document, advice) in [
        ("<html><p>echo</p></html>".to_owned(), "not a valid S3 response"),
        (listing("", "a", "").replace(">1<", ">echo<"), "not a valid S3 response"),
        (listing("", "echo//a", ""), "remove that object"),
    ] {
        amazon.lock().documents = vec![document];
        let message = store.list().await.unwrap_err().message;
        assert!(message.contains(advice) && !message.contains("echo"), "{message}");
    }
}

#[tokio::test]
async fn a_denial_names_the_missing_permission_and_aborts_the_upload() {
    let denied = Some((403, "AccessDenied"));
    let (amazon, store) = start(&[denied, denied, denied, None, denied]).await;
    for (failure, permission) in [
        (store.list().await.err(), "s3:ListBucket"),
        (store.read("a").await.err(), "s3:GetObject"),
        (store.remove("a").await.err(), "s3:DeleteObject"),
        (store.write("a", once("archive")).await.err(), "s3:PutObject"),
    ] {
        let message = failure.unwrap().message;
        assert!(message.ends_with(&format!("{permission} on the bucket")), "{message}");
    }
    assert_eq!(amazon.lock().requests.last().unwrap(), "DELETE /b/a?uploadId=u");
}

#[test]
fn a_secret_without_keys_is_rejected_instead_of_falling_back_to_other_credentials() {
    let s3 = json!({"endpoint": "http://localhost", "bucket": "b", "credentialsSecretRef": {"name": "keys"}});
    let destination = serde_json::from_value(json!({"s3": s3})).unwrap();
    let opened = ArchiveStore::open(&destination, "".into(), |_| None, None);
    assert_eq!(opened.err().unwrap().reason, Reason::CredentialsMissing);
}
