//! Login restrictions, such as ACLs and expiry. Providers enforce them or refuse the login. Pure.

use broker_logins::{Identity, ProviderResponse, Refusal};
use broker_policy::login_acl::{self, InvalidAcl};
use broker_remote::failure::{Failure, Result};
use serde_json::Value;

use crate::user_entry::{self, Entry};

/// The restrictions that every provider recognises, beside quotas and `disabled`. All but the first
/// three are unsupported ones of EMQX, VerneMQ, Mosquitto's JWT plugins and AWS's custom authorizers.
pub(crate) const NAMES: [&str; 14] = [
    "acl",
    "expire_at",
    "expires_at",
    "acls",
    "clientid_override",
    "zone_override",
    "publish_acl",
    "subscribe_acl",
    "mountpoint",
    "modifiers",
    "publ",
    "subs",
    "policyDocuments",
    "disconnectAfterInSeconds",
];

/// Maps a field name to a restriction. Serialisers turn `expire_at` into `expireAt` or `ExpireAt`.
pub(crate) fn restriction_name(field: &str) -> Option<&'static str> {
    fn normalized_name(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|byte| !b"_-".contains(byte)).map(|byte| byte.to_ascii_lowercase())
    }
    NAMES.into_iter().find(|name| normalized_name(name).eq(normalized_name(field)))
}

/// Whether a JWT claim has only its name in common with a restriction, such as `"subs": ["premium"]`.
/// Other applications share a token, so the broker's administrator often cannot rename its claims.
pub(crate) fn is_unrelated_claim(name: &str, value: &Value) -> bool {
    const ACL_WORDS: [&str; 10] = [
        "pub",
        "sub",
        "all",
        "publish",
        "subscribe",
        "permission",
        "allow",
        "deny",
        "topic",
        "topics",
    ];
    if !matches!(restriction_name(name), Some("acl" | "acls" | "subs")) || value.is_null() {
        return false;
    }
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned).to_lowercase();
    // An empty object is the legacy ACL that denies everything.
    let is_acl = text.split_whitespace().collect::<String>() == "{}"
        || text.contains(['/', '#', '+', '$', '%'])
        || text.split(|c: char| !c.is_alphabetic()).any(|word| ACL_WORDS.contains(&word));
    !is_acl
}

fn milliseconds(value: &Value) -> Option<u64> {
    user_entry::as_time(&(user_entry::as_number(value)? / 1000).into())
}

impl Entry {
    /// Adds this entry's restrictions to an identity.
    pub(crate) fn apply_restrictions(&self, identity: &mut Identity) -> Result<()> {
        merge_restrictions(identity, Identity { quotas: self.quotas()?, ..Identity::default() })?;
        for (field, value) in self.0.iter().filter(|(_, value)| !value.is_null()) {
            let mut limits = Identity::default();
            match restriction_name(field) {
                None => continue,
                Some("expire_at" | "expires_at") => {
                    let expected = "Unix seconds or an RFC 3339 time";
                    // EMQX defines `expire_at` in seconds. Applications also use milliseconds.
                    let time = |it| {
                        user_entry::as_time(it)
                            .or(milliseconds(it).filter(|_| field != "expire_at"))
                    };
                    limits.expires_at = self.field(field, expected, time)?;
                }
                Some(_) if value == "" => continue,
                Some("acl") => {
                    limits.acl =
                        parse_acl(value).map_err(|error| Failure::User(error.to_string()))?;
                }
                Some(name) => {
                    return Err(Failure::User(format!(
                        "the restriction {name} is not supported; remove it, and use acl, expire_at or groups"
                    )));
                }
            }
            merge_restrictions(identity, limits)?;
        }
        Ok(())
    }

    /// Accepts the user within this entry's restrictions, unless the entry disables it.
    pub(crate) fn accept(&self, mut identity: Identity) -> Result<ProviderResponse> {
        if self.is_disabled()? {
            return Ok(ProviderResponse::Refused(Refusal::Disabled));
        }
        self.apply_restrictions(&mut identity)?;
        Ok(ProviderResponse::Accepted(identity))
    }
}

/// A column or a Redis field holds the JSON as text.
fn parse_acl(value: &Value) -> Result<Vec<login_acl::LoginRule>, InvalidAcl> {
    match value.as_str() {
        Some(text) => {
            login_acl::parse(&serde_json::from_str(text).map_err(|_| InvalidAcl::Format)?)
        }
        None => login_acl::parse(value),
    }
}

/// Merges the restrictions of a second response for the same login. The lower limit wins.
pub(crate) fn merge_restrictions(identity: &mut Identity, other: Identity) -> Result<()> {
    fn lower_limit<T: Ord>(limit: &mut Option<T>, other: Option<T>) {
        *limit = limit.take().into_iter().chain(other).min();
    }
    lower_limit(&mut identity.expires_at, other.expires_at);
    lower_limit(&mut identity.quotas.connections, other.quotas.connections);
    lower_limit(&mut identity.quotas.publishes_per_second, other.quotas.publishes_per_second);
    lower_limit(&mut identity.quotas.bytes_per_second, other.quotas.bytes_per_second);
    if identity.acl.is_empty() {
        identity.acl = other.acl;
    } else if !other.acl.is_empty() && other.acl != identity.acl {
        return Err(Failure::User("the login has two different ACLs; return acl only once".into()));
    }
    Ok(())
}
