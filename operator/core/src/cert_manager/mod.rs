//! Builds cert-manager resources and interprets their statuses. Pure.
//!
//! A cluster uses `Certificate`s, which cert-manager stores in Secrets and renews ([`cluster`]). A
//! user's certificate comes from a `CertificateRequest`, which needs no private key ([`user`]).

pub mod cluster;
pub mod user;

use jiff::{SignedDuration, Timestamp};
use operator_api::IssuerRef;
use serde_json::{Value, json};

/// How long a renewal by cert-manager may take before the status reports it.
pub const PATIENCE: SignedDuration = SignedDuration::from_mins(10);
/// The maximum number of characters quoted from a cert-manager message.
const QUOTE_MAX: usize = 400;

/// Advice for an HTTP status from cert-manager's API; `None` unless it indicates an installation
/// problem.
#[must_use]
pub fn advice_for_status(code: u16) -> Option<&'static str> {
    match code {
        404 => Some("cert-manager is not installed: install it, or remove issuerRef"),
        403 => Some(
            "check that the operator's chart is up to date: it grants the permissions for cert-manager.io",
        ),
        _ => None,
    }
}

fn issuer_ref(issuer: &IssuerRef) -> Value {
    json!({"name": issuer.name, "kind": issuer.kind(), "group": issuer.group()})
}

/// The condition of this type and status in an object's status.
fn find_condition<'a>(status: &'a Value, type_: &str, is_true: bool) -> Option<&'a Value> {
    let wanted = if is_true { "True" } else { "False" };
    let conditions = status["conditions"].as_array()?;
    conditions.iter().find(|one| one["type"] == type_ && one["status"] == wanted)
}

/// A condition's message, or else its reason.
fn message_or_reason(condition: &Value) -> String {
    let words = ["message", "reason"].into_iter().filter_map(|field| condition[field].as_str());
    let words = words.map(|text| text.trim().trim_end_matches('.')).find(|text| !text.is_empty());
    words.unwrap_or("no reason is given").chars().take(QUOTE_MAX).collect()
}

fn transition_time(condition: &Value) -> Option<Timestamp> {
    condition["lastTransitionTime"].as_str()?.parse().ok()
}
