//! Checks whether the issuer has verified an email address claim. Pure.
//!
//! Many issuers let users enter any address, so an unverified address cannot be trusted.

use serde_json::{Map, Value};

use super::claims::find_claim;
use crate::user_entry::{self, Entry};

/// Claims that mark `email` as verified. The second is specific to Entra ID.
const FLAGS: [&str; 2] = ["email_verified", "xms_edov"];

/// Whether the claim name, which may be a path or URL, denotes an email address.
pub(super) fn is_email_claim(claim: &str) -> bool {
    let last = claim.rsplit(['.', '/', ':']).next().unwrap_or_default().to_ascii_lowercase();
    matches!(last.as_str(), "email" | "emails" | "emailaddress" | "email_address" | "mail")
}

/// Whether the issuer marks this claim value as verified; `None` if unspecified.
fn verification(claims: &Entry, claim: &str, value: &str) -> Option<bool> {
    let is_the_email = match find_claim(claims, "email").and_then(Value::as_str) {
        Some(email) => email.eq_ignore_ascii_case(value),
        None => is_email_claim(claim),
    };
    let own = format!("{claim}_verified");
    let names = FLAGS.into_iter().filter(|_| is_the_email).chain([own.as_str()]);
    names
        .filter_map(|name| find_claim(claims, name))
        .map(|flag| user_entry::as_flag(flag) == Some(true))
        .min()
}

/// Whether the claim holds an address that the issuer marks as unverified.
pub(super) fn is_marked_unverified(claims: &Entry, claim: &str) -> bool {
    let values =
        find_claim(claims, claim).filter(|_| is_email_claim(claim)).and_then(user_entry::as_names);
    values.iter().flatten().any(|value| verification(claims, claim, value) == Some(false))
}

/// Whether this value of a claim may select a console role. An address needs explicit verification.
pub(super) fn may_grant_role(claims: &Entry, claim: &str, value: &str) -> bool {
    verification(claims, claim, value).unwrap_or(!is_email_claim(claim))
}

/// Whether the claims have no email verification flag.
pub(super) fn lacks_verified_flag(claims: &Entry) -> bool {
    FLAGS.iter().all(|flag| !claims.0.contains_key(*flag))
}

/// Before UserInfo's claims join the ID token's, removes the flags that would otherwise vouch for
/// the other document's address.
pub(super) fn drop_unrelated_flags(token: &mut Entry, user_info: &mut Map<String, Value>) {
    for flag in FLAGS {
        match (token.0.get("email"), user_info.get("email")) {
            (own, other) if own == other => {}
            (Some(_), _) => drop(user_info.remove(flag)),
            (None, _) if token.0.get(flag).and_then(user_entry::as_flag) == Some(true) => {
                token.0.remove(flag);
            }
            (None, _) => {}
        }
    }
}
