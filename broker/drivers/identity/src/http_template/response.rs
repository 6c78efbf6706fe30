//! Reads a response as EMQX does, except that a failure never counts as `ignore`. Pure.

use broker_config::{ATTRIBUTE_PREFIX, TemplatePurpose};
use broker_logins::{Placeholders, ProviderResponse, Refusal};
use broker_remote::failure::{Failure, Result};
use broker_remote::http_client::unexpected_status;
use http::StatusCode;
use serde_json::{Map, Value};
use url::form_urlencoded;

use crate::driver::claimed_identity;
use crate::user_entry::{self, Entry};

const ATTRIBUTE_BYTES_MAX: usize = 4 * 1024;

pub(super) fn parse_response(
    purpose: TemplatePurpose,
    status: StatusCode,
    body: &[u8],
    username: &str,
) -> Result<ProviderResponse> {
    let mut identity = claimed_identity(username);
    let entry = match status.as_u16() {
        200 => Entry(parse_fields(body)?),
        204 => return Ok(ProviderResponse::Accepted(identity)),
        // The client chooses the size of the request.
        413 | 414 | 431 => return Ok(ProviderResponse::Refused(Refusal::Denied)),
        408 | 429 | 500.. => return Err(unexpected_status(status)),
        _ => return Ok(ProviderResponse::NotMine),
    };
    match entry.0.get("result").and_then(Value::as_str) {
        Some("allow") if purpose == TemplatePurpose::Authentication => {
            identity.is_superuser = entry.is_superuser();
            identity.attributes = attributes(&entry)?;
            entry.accept(identity)
        }
        Some("allow") => Ok(ProviderResponse::Accepted(identity)),
        Some("deny") => Ok(ProviderResponse::Refused(Refusal::Denied)),
        _ => Ok(ProviderResponse::NotMine),
    }
}

/// A JSON object, or a form with `result`.
fn parse_fields(body: &[u8]) -> Result<Map<String, Value>> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    serde_json::from_slice(body).or_else(|_| {
        let pairs = form_urlencoded::parse(body.trim_ascii());
        let form: Map<_, _> = pairs.map(|(name, value)| (name.into(), value.into())).collect();
        let advice =
            r#"the response must be a JSON object with "result": "allow", "deny" or "ignore""#;
        form.contains_key("result").then_some(form).ok_or_else(|| Failure::Source(advice.into()))
    })
}

fn attributes(entry: &Entry) -> Result<Placeholders> {
    let given = entry.0.get("client_attrs").and_then(Value::as_object).into_iter().flatten();
    let attributes: Placeholders = given
        .filter_map(|(name, value)| {
            Some((format!("{ATTRIBUTE_PREFIX}{name}"), user_entry::as_name(value)?))
        })
        .collect();
    match attributes.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() {
        ..=ATTRIBUTE_BYTES_MAX => Ok(attributes),
        _ => Err(Failure::User(format!(
            "client_attrs must have at most {ATTRIBUTE_BYTES_MAX} bytes"
        ))),
    }
}
