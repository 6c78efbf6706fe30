//! Validates JWT claims and maps them to an identity. Pure.

use broker_config::JwtSource;
use broker_logins::{Identity, ProviderResponse, Refusal};
use serde_json::Value;

use super::{INVALID, email};
use crate::user_entry::{self, Entry};
use broker_remote::failure::{Failure, Result};

const LEEWAY_SECONDS_DEFAULT: u32 = 30;

pub(super) fn evaluate(config: &JwtSource, claims: &Entry, now: u64) -> Result<ProviderResponse> {
    let time = |name| claims.field(name, "a time", user_entry::as_number);
    let (Ok(expires_at), Ok(not_before)) = (time("exp"), time("nbf")) else { return Ok(INVALID) };
    let leeway = config.leeway_seconds.unwrap_or(LEEWAY_SECONDS_DEFAULT);
    // Amazon Cognito access tokens identify their application only in `client_id`.
    let is_access = find_claim(claims, "token_use").is_some_and(|kind| kind == "access");
    let audiences =
        find_claim(claims, "aud")
            .filter(|aud| !aud.is_null())
            .or(find_claim(claims, "client_id").filter(|_| is_access));
    let audiences = audiences.and_then(user_entry::as_names).unwrap_or_default();
    let [name_claim, groups_claim] = identity_claims(config);
    if config.audience.as_ref().is_some_and(|audience| !audiences.contains(audience))
        || expires_at.is_none() && !config.allow_missing_expiry
        || not_before.is_some_and(|start| start > now.saturating_add(leeway.into()))
        || has_unverified_email(config, claims)
    {
        return Ok(INVALID);
    }
    if expires_at.is_some_and(|end| end <= now) {
        return Ok(ProviderResponse::Refused(Refusal::TokenExpired));
    }
    let name = find_claim(claims, name_claim).and_then(user_entry::as_name).ok_or_else(|| {
        Failure::User(format!("the token has no name in {name_claim:?}; check username_claim"))
    })?;
    let groups = groups(claims, groups_claim)?;
    let quotas = claims.quotas()?;
    Ok(ProviderResponse::Accepted(Identity { groups, quotas, expires_at, ..Identity::named(name) }))
}

/// The username claim and the groups claim.
pub(super) fn identity_claims(config: &JwtSource) -> [&str; 2] {
    let name = config.username_claim.as_deref().unwrap_or("sub");
    [name, config.groups_claim.as_deref().unwrap_or("groups")]
}

/// Whether the username or a group is an email address that the issuer marks as unverified.
pub(super) fn has_unverified_email(config: &JwtSource, claims: &Entry) -> bool {
    identity_claims(config).iter().any(|claim| email::is_marked_unverified(claims, claim))
}

/// The username for a token that only a web service verifies. Names are stored and logged, so a
/// token without one is identified by its digest.
pub(super) fn name_or_digest(config: &JwtSource, claims: &Entry, token: &str) -> String {
    let claimed = find_claim(claims, config.username_claim.as_deref().unwrap_or("sub"));
    claimed.and_then(user_entry::as_name).unwrap_or_else(|| {
        let digest = ring::digest::digest(&ring::digest::SHA256, token.as_bytes());
        let start = digest.as_ref().first_chunk().copied().unwrap_or_default();
        format!("token-{:032x}", u128::from_be_bytes(start))
    })
}

fn groups(claims: &Entry, claim: &str) -> Result<Vec<String>> {
    let wrong = |fault| Failure::User(format!("the claim {claim:?} {fault}; check groups_claim"));
    match find_claim(claims, claim).filter(|_| !claim.is_empty()) {
        Some(Value::String(scopes)) if matches!(claim, "scope" | "scp") => {
            Ok(scopes.split(' ').map(str::to_owned).collect())
        }
        Some(value) => user_entry::as_names(value).ok_or_else(|| wrong("is not a list of names")),
        // Issuers omit long group lists from the token, and an omitted group might deny access.
        None if is_distributed_claim(claims, claim) => Err(wrong("is stored outside the token")),
        None => Ok(Vec::new()),
    }
}

/// OpenID Connect names such a claim in `_claim_names`. Entra ID's implicit flow sets `hasgroups`.
fn is_distributed_claim(claims: &Entry, claim: &str) -> bool {
    find_claim(claims, "_claim_names").is_some_and(|moved| moved.get(claim).is_some())
        || claim == "groups"
            && find_claim(claims, "hasgroups").and_then(user_entry::as_flag) == Some(true)
}

/// Finds a claim by its whole name, which may be a URL, or else by a path with dots.
pub(super) fn find_claim<'a>(claims: &'a Entry, path: &str) -> Option<&'a Value> {
    claims.0.get(path).or_else(|| {
        path.match_indices('.').find_map(|(dot, _)| {
            let outer = claims.0.get(&path[..dot])?;
            path[dot + 1..].split('.').try_fold(outer, |value, name| value.get(name))
        })
    })
}
