//! HTTP response statuses, headers and bodies. Pure.

use std::borrow::Cow;

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_core::codec::ReasonCode;
use broker_core::codec::packet::Publish;
use broker_core::engine::REPEATED;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};

use super::message::header;

/// Headers that prevent execution, cross-origin reads and caching of a response.
pub(super) const INERT: [(&str, &str); 4] = [
    ("content-security-policy", "sandbox; default-src 'none'"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Maximum size of the properties in response headers. Many clients reject more.
const PROPERTY_BYTES_MAX: usize = 12 * 1024;

const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// The outcome of a request or batch line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HttpOutcome {
    pub(super) status: StatusCode,
    pub(super) message: Cow<'static, str>,
    /// An earlier request with the same key has published the message.
    pub(super) is_duplicate: bool,
    /// The suggested retry delay, in seconds.
    pub(super) retry_after: Option<u64>,
}

impl HttpOutcome {
    pub(super) fn new(status: StatusCode, message: impl Into<Cow<'static, str>>) -> Self {
        let passes = [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE];
        let retry_after = passes.contains(&status).then_some(1);
        Self { status, message: message.into(), is_duplicate: false, retry_after }
    }

    pub(super) fn bad_request(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(super) fn unavailable(message: &'static str) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(super) fn too_large(what: &str, bytes_max: usize) -> Self {
        let message = format!("{what} is too large: send at most {bytes_max} bytes");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, message)
    }

    /// Maps a Reason Code and Reason String to an HTTP response.
    pub(super) fn from_reason_code(code: ReasonCode, text: Option<&str>) -> Self {
        use ReasonCode as Code;
        let (status, words) = match code {
            Code::NoMatchingSubscribers => (StatusCode::ACCEPTED, "OK, no matching subscribers"),
            _ if !code.is_error() => (StatusCode::OK, "OK"),
            Code::BadUserNameOrPassword => (StatusCode::UNAUTHORIZED, "wrong username or password"),
            Code::MaximumConnectTime => {
                (StatusCode::UNAUTHORIZED, "authentication expired or was revoked")
            }
            Code::NotAuthorized
            | Code::Banned
            | Code::AdministrativeAction
            | Code::UnspecifiedError => (StatusCode::FORBIDDEN, "not allowed"),
            Code::MalformedPacket
            | Code::ProtocolError
            | Code::TopicNameInvalid
            | Code::TopicFilterInvalid => {
                (StatusCode::BAD_REQUEST, "a name or topic is not valid in MQTT")
            }
            Code::PacketTooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "the message is too large"),
            Code::PayloadFormatInvalid | Code::PacketIdentifierInUse => {
                (StatusCode::UNPROCESSABLE_ENTITY, "the message is refused")
            }
            Code::QuotaExceeded => (StatusCode::TOO_MANY_REQUESTS, "a limit is reached"),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "this broker is unavailable: try again"),
        };
        match text {
            Some(text) if code.is_error() => Self::new(status, text.to_owned()),
            _ => Self { is_duplicate: text == Some(REPEATED), ..Self::new(status, words) },
        }
    }

    fn json(&self) -> Value {
        let mut body = json!({"message": self.message});
        if self.is_duplicate {
            body["repeated"] = true.into();
        }
        body
    }
}

impl IntoResponse for HttpOutcome {
    fn into_response(self) -> Response {
        let challenge = (self.status == StatusCode::UNAUTHORIZED)
            .then_some([(WWW_AUTHENTICATE, "Basic realm=\"mqtt\", charset=\"UTF-8\"")]);
        let retry = self.retry_after.map(|seconds| [(RETRY_AFTER, seconds)]);
        let body = format!("{}\n", self.json());
        (self.status, challenge, retry, [(CONTENT_TYPE, "application/json")], body).into_response()
    }
}

/// One line for each message of a batch, with the number of its line in the request.
pub(super) fn batch_response(lines: &[usize], answers: &[HttpOutcome]) -> Response {
    let failures = answers.iter().filter(|answer| !answer.status.is_success());
    // If nothing is published, prefer a status that makes the client retry.
    let status = match failures.clone().min_by_key(|answer| answer.retry_after.is_none()) {
        None => StatusCode::OK,
        Some(failure) if failures.count() == answers.len() => failure.status,
        Some(_) => StatusCode::MULTI_STATUS,
    };
    let retry = answers.iter().filter_map(|answer| answer.retry_after).max();
    let retry = retry.map(|seconds| [(RETRY_AFTER, seconds)]);
    let lines = lines.iter().zip(answers).map(|(line, answer)| {
        let mut body = answer.json();
        body["line"] = json!(line);
        body["status"] = json!(answer.status.as_u16());
        body.to_string() + "\n"
    });
    let body: String = lines.collect();
    (status, retry, [(CONTENT_TYPE, "application/x-ndjson")], body).into_response()
}

/// A message's payload, with its properties as headers.
pub(super) fn message_response(publish: &Publish<'_>) -> Response {
    let properties = &publish.properties;
    // A device chooses the Content Type, so only types that no browser runs are passed on.
    let kind = match properties.content_type.and_then(|kind| kind.split(';').next()) {
        Some("application/json") => "application/json",
        Some("text/plain") => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    };
    let escaped = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
    let pairs = properties.user_properties.iter().take(PROPERTY_BYTES_MAX);
    let pairs: Vec<_> = pairs.map(|(name, value)| json!({name: value})).collect();
    let pairs = (!pairs.is_empty()).then(|| STANDARD.encode(Value::Array(pairs).to_string()));
    let headers = [
        (header::MESSAGE_EXPIRY, properties.message_expiry_seconds.map(|it| it.to_string())),
        (header::FORMAT, (properties.payload_is_utf8 == Some(true)).then(|| "UTF8_DATA".into())),
        (header::CONTENT_TYPE, properties.content_type.map(escaped)),
        (header::RESPONSE_TOPIC, properties.response_topic.map(escaped)),
        (header::CORRELATION_DATA, properties.correlation_data.map(|it| STANDARD.encode(it))),
        (header::USER_PROPERTIES, pairs),
    ];
    let mut response =
        ([(CONTENT_TYPE, kind)], Body::from(publish.payload.to_vec())).into_response();
    let mut bytes_left = PROPERTY_BYTES_MAX;
    for (name, value) in headers {
        if let Some(Ok(value)) =
            value.filter(|it| it.len() <= bytes_left).map(HeaderValue::try_from)
        {
            bytes_left -= value.len();
            response.headers_mut().insert(name, value);
        }
    }
    response
}
