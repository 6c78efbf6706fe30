//! The HTTP interface of EST. Spec: RFC 7030 sections 3.2 and 4.

use std::sync::Mutex;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use zeroize::Zeroizing;

use super::handler::{Handler, Peer, record_refusal};
use super::refusal::Refusal;
use super::registrar::Operation;
use broker_process::poison_free_lock::lock;

/// Maximum body size. A request for an 8,192-bit RSA key is 3 KiB.
const BODY_BYTES_MAX: usize = 16 * 1024;
/// This much of a longer body is read and dropped. Closing a socket with unread bytes resets it,
/// and the client would not see the answer.
const DROPPED_BYTES_MAX: usize = 1024 * 1024;

const CERTIFICATES: &str = "application/pkcs7-mime";
const ISSUED: &str = "application/pkcs7-mime; smime-type=certs-only";

pub(super) async fn handle_request(
    handler: &Mutex<Handler>,
    peer: &Peer,
    request: Request<Incoming>,
) -> Response<String> {
    let (head, body) = request.into_parts();
    let body = read_body(body).await;
    let path = head.uri.path().strip_prefix("/.well-known/est/").unwrap_or_default();
    let breaks_lines =
        lock(handler).should_wrap_lines(head.headers.contains_key(header::USER_AGENT));
    let certificates = |content_type, body: String| {
        certificate_response(content_type, if breaks_lines { body } else { body.replace('\n', "") })
    };
    let token = head.headers.get(header::AUTHORIZATION).map(token_of);
    let token = token.as_ref().map(|token| token.as_slice());
    let enrol = |operation| async move {
        let issued = issue(handler, operation, peer, token, body).await;
        let issued = issued.inspect_err(|refusal| record_refusal(peer, refusal));
        issued.map(|body| certificates(ISSUED, body))
    };
    let (is_get, is_post) = (head.method == Method::GET, head.method == Method::POST);
    let answer = match path {
        "cacerts" if is_get => {
            lock(handler).ca_certificates().map(|body| certificates(CERTIFICATES, body))
        }
        // The CA requires no attributes.
        "csrattrs" if is_get => Ok(response(StatusCode::NO_CONTENT, String::new())),
        "simpleenroll" if is_post => enrol(Operation::Enrol).await,
        "simplereenroll" if is_post => enrol(Operation::Reenrol).await,
        "cacerts" | "csrattrs" => Err(Refusal::Method("GET")),
        "simpleenroll" | "simplereenroll" => Err(Refusal::Method("POST")),
        _ => Err(Refusal::NotFound),
    };
    answer.unwrap_or_else(|refusal| refusal_response(&refusal))
}

async fn issue(
    handler: &Mutex<Handler>,
    operation: Operation,
    peer: &Peer,
    token: Option<&[u8]>,
    body: Result<Vec<u8>, Refusal>,
) -> Result<String, Refusal> {
    let signed = lock(handler).enrol(operation, peer, token, &body?)?;
    signed.commit_and_encode(peer).await
}

async fn read_body(mut body: Incoming) -> Result<Vec<u8>, Refusal> {
    let too_long = Refusal::TooLong(BODY_BYTES_MAX);
    if body.size_hint().lower() > DROPPED_BYTES_MAX as u64 {
        return Err(too_long);
    }
    let (mut bytes, mut length) = (Vec::new(), 0);
    while length <= DROPPED_BYTES_MAX
        && let Some(frame) = body.frame().await
    {
        let frame =
            frame.map_err(|_| Refusal::BadRequest("the body is truncated: send it again"))?;
        let data = frame.into_data().unwrap_or_default();
        length += data.len();
        if length <= BODY_BYTES_MAX {
            bytes.extend_from_slice(&data);
        }
    }
    if length <= BODY_BYTES_MAX { Ok(bytes) } else { Err(too_long) }
}

/// The password of Basic authentication, or a bearer token. It is empty for any other header.
fn token_of(value: &HeaderValue) -> Zeroizing<Vec<u8>> {
    let (scheme, text) = value.to_str().unwrap_or_default().split_once(' ').unwrap_or_default();
    let text = text.trim();
    Zeroizing::new(if scheme.eq_ignore_ascii_case("bearer") {
        text.into()
    } else if scheme.eq_ignore_ascii_case("basic") {
        let pair = Zeroizing::new(STANDARD.decode(text).unwrap_or_default());
        pair.splitn(2, |byte| *byte == b':').nth(1).unwrap_or_default().to_vec()
    } else {
        Vec::new()
    })
}

fn response(status: StatusCode, body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
}

fn certificate_response(content_type: &'static str, body: String) -> Response<String> {
    let mut response = response(StatusCode::OK, body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    // RFC 8951 has dropped this header, but older clients need it.
    headers.insert("content-transfer-encoding", HeaderValue::from_static("base64"));
    response
}

fn refusal_response(refusal: &Refusal) -> Response<String> {
    let status = StatusCode::from_u16(refusal.status()).unwrap_or(StatusCode::BAD_REQUEST);
    let mut response = response(status, format!("{refusal}\n"));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"est\""));
    }
    if let Some(seconds) = refusal.retry_after() {
        headers.insert(header::RETRY_AFTER, seconds.into());
    }
    if let Refusal::Method(method) = *refusal {
        headers.insert(header::ALLOW, HeaderValue::from_static(method));
    }
    response
}
