//! Parses the operation and credentials from an HTTP request head. Pure.

use std::time::Duration;

use axum::http::header::{AUTHORIZATION, CONTENT_ENCODING, ORIGIN, TRANSFER_ENCODING};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::emqx_api;
use super::message::{Message, unescape};
use super::response::HttpOutcome;
use crate::worker::Credentials;

/// The longest wait for a device's reply.
const REPLY_MAX: Duration = Duration::from_secs(60);

const KEY_BYTES_MAX: usize = 255;

/// The requested operation.
pub(super) enum Operation {
    /// One message, still without its payload, and how long to wait for a reply.
    Publish(Message, Option<Duration>),
    /// JSON lines, with their defaults.
    Batch(Message),
    /// The retained message of a topic.
    Retained(String),
    /// One message or an array of them, in EMQX's format.
    Emqx { is_bulk: bool },
}

/// The method allowed for a path.
pub(super) fn allowed_method(path: &str) -> Option<&'static str> {
    match path {
        emqx_api::PATH | emqx_api::BULK_PATH => Some("POST"),
        _ if path == "/topics" || path.starts_with("/topics/") => Some("POST"),
        _ => path.starts_with("/retained/").then_some("GET"),
    }
}

/// Whether the request is a load balancer's health check, which needs no login.
pub(in crate::worker) fn is_health_check(method: &str, path: &str) -> bool {
    ["GET", "HEAD"].contains(&method) && ["/", "/healthz", "/readyz"].contains(&path)
}

/// Rejects invalid requests before authentication.
pub(super) fn validate_before_auth(head: &Parts, has_emqx_api: bool) -> Result<(), HttpOutcome> {
    // Browsers attach stored passwords and certificates to cross-origin requests.
    if head.headers.contains_key(ORIGIN)
        || head.headers.get("sec-fetch-site").is_some_and(|site| site != "none")
    {
        let text =
            "web pages may not use this listener: use MQTT over WebSocket, or send no Origin";
        return Err(HttpOutcome::new(StatusCode::FORBIDDEN, text));
    }
    if head.uri.path().starts_with(emqx_api::PATH) && !has_emqx_api {
        let text = "EMQX's API is disabled: set mqtt.emqx_compatibility, or use POST /topics/TOPIC";
        return Err(HttpOutcome::new(StatusCode::NOT_FOUND, text));
    }
    let routes = "use POST /topics/TOPIC, POST /topics or GET /retained/TOPIC";
    match allowed_method(head.uri.path()) {
        None => Err(HttpOutcome::new(StatusCode::NOT_FOUND, routes)),
        Some(method) if head.method != method => {
            Err(HttpOutcome::new(StatusCode::METHOD_NOT_ALLOWED, routes))
        }
        Some(_) if head.headers.get(CONTENT_ENCODING).is_some_and(|it| it != "identity") => {
            let text = "compressed bodies are not supported: omit Content-Encoding";
            Err(HttpOutcome::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
        }
        Some(_) if head.headers.get_all(TRANSFER_ENCODING).iter().any(is_compression) => {
            let text = "compressed bodies are not supported: use only the chunked transfer coding";
            Err(HttpOutcome::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
        }
        Some(_) => Ok(()),
    }
}

/// Reads a [screened](screen) request. The path is not normalised: `a//b` and `a/../b` are topics.
pub(super) fn parse_operation(head: &Parts) -> Result<Operation, HttpOutcome> {
    if let path @ (emqx_api::PATH | emqx_api::BULK_PATH) = head.uri.path() {
        return Ok(Operation::Emqx { is_bulk: path == emqx_api::BULK_PATH });
    }
    let topic = head.uri.path().splitn(3, '/').nth(2);
    let topic = topic.map(|topic| unescape("the topic", topic.as_bytes())).transpose()?;
    let (mut message, mut reply) = (Message::default(), None);
    if topic.is_some() {
        message.read_headers(&head.headers)?;
    } else if let Some(name) = head.headers.keys().find(|it| is_property(it.as_str())) {
        return Err(HttpOutcome::bad_request(format!(
            "a batch has no {name} header: set it in each line"
        )));
    }
    for pair in head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        // Query encoders write a space as `+`. A media type has no spaces, but may have a suffix such as `+json`.
        let literal = match name {
            "contentType" => {
                value.replace("%3B", ";").replace("%3b", ";").find(';').unwrap_or(value.len())
            }
            _ => 0,
        };
        let literal = value[..literal].trim_end_matches('+');
        let value = unescape(
            name,
            (literal.to_owned() + &value[literal.len()..].replace('+', " ")).as_bytes(),
        )?;
        match name {
            _ if head.method == Method::GET => {
                return Err(HttpOutcome::bad_request(
                    "/retained has no parameters: write a topic's ? as %3F",
                ));
            }
            _ if topic.is_none() && !["qos", "retain"].contains(&name) => {
                return Err(HttpOutcome::bad_request(
                    "a batch accepts only the parameters qos and retain",
                ));
            }
            "reply" => reply = Some(parse_reply_timeout(&value)?),
            _ => message.set_parameter(name, value)?,
        }
    }
    Ok(match topic {
        None => Operation::Batch(message),
        Some(topic) if head.method == Method::GET => Operation::Retained(topic),
        Some(topic) => {
            message.topic = topic;
            Operation::Publish(message, reply)
        }
    })
}

fn is_compression(coding: &HeaderValue) -> bool {
    !coding.as_bytes().eq_ignore_ascii_case(b"chunked")
}

fn is_property(header: &str) -> bool {
    header.starts_with("mqtt-") || header.starts_with("x-amz-mqtt5-")
}

fn parse_reply_timeout(text: &str) -> Result<Duration, HttpOutcome> {
    let time = text.parse::<jiff::SignedDuration>().ok().and_then(|it| Duration::try_from(it).ok());
    time.filter(|time| !time.is_zero() && *time <= REPLY_MAX).ok_or_else(|| {
        HttpOutcome::bad_request("reply must be a time of at most 60s, such as 5s or 500ms")
    })
}

/// Reads a header that must not be repeated.
pub(super) fn single_header<'a>(
    headers: &'a HeaderMap,
    name: &str,
) -> Result<Option<&'a HeaderValue>, HttpOutcome> {
    match headers.get_all(name).iter().nth(1) {
        None => Ok(headers.get(name)),
        Some(_) => Err(HttpOutcome::bad_request(format!("send only one {name} header"))),
    }
}

pub(super) fn idempotency_key(headers: &HeaderMap) -> Result<Option<&[u8]>, HttpOutcome> {
    match single_header(headers, "idempotency-key")? {
        Some(key) if !(1..=KEY_BYTES_MAX).contains(&key.len()) => Err(HttpOutcome::bad_request(
            format!("an Idempotency-Key must be 1 to {KEY_BYTES_MAX} bytes: use a UUID"),
        )),
        key => Ok(key.map(HeaderValue::as_bytes)),
    }
}

/// The User Name and Password of CONNECT. A token is a password without a name.
pub(super) fn credentials(headers: &HeaderMap) -> Result<Option<Credentials>, HttpOutcome> {
    let token = authorization_value(headers, "bearer")
        .map(|token| Credentials { username: "".into(), password: Zeroizing::new(token.into()) });
    match token.or_else(|| basic_credentials(headers)) {
        None if headers.contains_key(AUTHORIZATION) => Err(HttpOutcome::new(
            StatusCode::UNAUTHORIZED,
            "Authorization must be Basic with USER:PASSWORD in UTF-8 and base64, or Bearer with a token",
        )),
        credentials => Ok(credentials),
    }
}

/// Source: RFC 7617.
pub(crate) fn basic_credentials(headers: &HeaderMap) -> Option<Credentials> {
    let decoded = Zeroizing::new(STANDARD.decode(authorization_value(headers, "basic")?).ok()?);
    let (username, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
    // NUL is reserved for realm and provider names; MQTT usernames cannot contain it.
    (!username.contains('\0')).then(|| Credentials {
        username: username.into(),
        password: Zeroizing::new(password.as_bytes().to_vec()),
    })
}

fn authorization_value<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (named, proof) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    named.eq_ignore_ascii_case(scheme).then_some(proof.trim())
}
