//! The requests and responses of EMQX's `POST /api/v5/publish` and `/api/v5/publish/bulk`. Pure.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::response::{IntoResponse, Response};
use broker_core::types::QoS;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::message::{LINE_PROPERTY_BYTES_MAX, Message, from_base64};
use super::response::HttpOutcome;

pub(super) const PATH: &str = "/api/v5/publish";
pub(super) const BULK_PATH: &str = "/api/v5/publish/bulk";

/// A message. Other fields, such as the deprecated `clientid`, are ignored. `null` omits a field.
#[derive(Deserialize)]
struct Entry<'a> {
    topic: Scalar<String>,
    payload: Scalar<String>,
    payload_encoding: Option<Encoding>,
    qos: Option<Scalar<u8>>,
    retain: Option<Scalar<bool>>,
    #[serde(borrow)]
    properties: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    Plain,
    Base64,
}

#[derive(Deserialize)]
struct Properties {
    payload_format_indicator: Option<Scalar<u8>>,
    message_expiry_interval: Option<Scalar<u32>>,
    response_topic: Option<Scalar<String>>,
    correlation_data: Option<Scalar<String>>,
    content_type: Option<Scalar<String>>,
    user_properties: Option<BTreeMap<String, Option<Scalar<String>>>>,
}

/// A string, number or Boolean, converted as EMQX does: `"1"` is also a number, and `1` a string.
struct Scalar<T>(T);

impl<'de, T: FromStr<Err: Display>> Deserialize<'de> for Scalar<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = <&RawValue>::deserialize(deserializer)?.get();
        let value = match json.as_bytes() {
            [b'{' | b'[' | b'n', ..] => {
                return Err(D::Error::custom("expected a string, a number or a Boolean"));
            }
            [b'"', ..] => serde_json::from_str::<String>(json).map_err(D::Error::custom)?.parse(),
            _ => json.parse(),
        };
        value.map(Self).map_err(D::Error::custom)
    }
}

fn invalid_json(error: serde_json::Error) -> HttpOutcome {
    let why = error.to_string();
    HttpOutcome::bad_request(format!("the body is not a valid message: {why:.300}"))
}

/// Splits a body into its messages, without parsing them.
pub(super) fn split_body(body: &[u8], is_bulk: bool) -> Result<Vec<&RawValue>, HttpOutcome> {
    let body = body.strip_prefix("\u{FEFF}".as_bytes()).unwrap_or(body);
    match is_bulk {
        true => serde_json::from_slice(body),
        false => serde_json::from_slice(body).map(|entry| vec![entry]),
    }
    .map_err(invalid_json)
}

pub(super) fn parse_message(entry: &RawValue) -> Result<Message, HttpOutcome> {
    let entry: Entry<'_> = serde_json::from_str(entry.get()).map_err(invalid_json)?;
    let properties = entry.properties.map_or("{}", RawValue::get);
    if properties.len() > LINE_PROPERTY_BYTES_MAX {
        return Err(HttpOutcome::too_large("properties", LINE_PROPERTY_BYTES_MAX));
    }
    let properties: Properties = serde_json::from_str(properties).map_err(invalid_json)?;
    let qos = QoS::from_u8(entry.qos.map_or(0, |it| it.0))
        .ok_or_else(|| HttpOutcome::bad_request("qos must be 0, 1 or 2"))?;
    let user_properties = properties.user_properties.into_iter().flatten();
    Ok(Message {
        topic: entry.topic.0,
        payload: match entry.payload_encoding {
            None | Some(Encoding::Plain) => entry.payload.0.into(),
            Some(Encoding::Base64) => from_base64("payload", entry.payload.0.as_bytes())?.into(),
        },
        // A request can be repeated, so it cannot publish exactly once.
        qos: qos.min(QoS::AtLeastOnce),
        retain: entry.retain.is_some_and(|it| it.0),
        response_topic: properties.response_topic.map(|it| it.0),
        correlation_data: properties.correlation_data.map(|it| it.0.into_bytes()),
        content_type: properties.content_type.map(|it| it.0),
        expiry_seconds: properties.message_expiry_interval.map(|it| it.0),
        is_utf8: properties.payload_format_indicator.is_some_and(|it| it.0 == 1),
        user_properties: user_properties.filter_map(|(key, it)| Some((key, it?.0))).collect(),
    })
}

/// The response has the highest status of its messages. `id` is random.
pub(super) fn response(outcomes: &[HttpOutcome], is_bulk: bool, [id, first]: [u64; 2]) -> Response {
    let results = outcomes.iter().zip(0..).map(|(outcome, index)| match outcome.status {
        StatusCode::OK => json!({"id": format!("{id:016X}{:016X}", first.wrapping_add(index))}),
        StatusCode::ACCEPTED => json!({"reason_code": 0x10, "message": "no_matching_subscribers"}),
        StatusCode::FORBIDDEN => json!({"reason_code": 0x87, "message": outcome.message}),
        StatusCode::TOO_MANY_REQUESTS => json!({"reason_code": 0x97, "message": outcome.message}),
        _ => json!({"reason_code": 0x83, "message": outcome.message}),
    });
    let mut results: Vec<Value> = results.collect();
    let body = if is_bulk { results.into() } else { results.pop().unwrap_or_default() };
    let status = outcomes.iter().map(|outcome| outcome.status).max().unwrap_or(StatusCode::OK);
    let retry = outcomes.iter().filter_map(|it| it.retry_after).max().map(|it| [(RETRY_AFTER, it)]);
    (status, retry, [(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}
