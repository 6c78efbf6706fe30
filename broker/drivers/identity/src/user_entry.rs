//! Parses a provider's user entry: an SQL row, a Redis hash or a JSON object. Pure.

use broker_config::{ProviderConfig, SaltEncoding};
use broker_logins::{Identity, ProviderResponse, Refusal};
use broker_policy::external_user::{Grant, has_placeholder};
use broker_policy::{AclType, PasswordHash, Quotas};
use serde_json::{Map, Value, json};

use broker_remote::failure::{Failure, Result};

/// Maximum rows, set members or directory entries per reply.
pub(crate) const ITEMS_MAX: usize = 4_096;
/// Maximum topics per user and access type.
pub(crate) const TOPICS_MAX: usize = 1_000_000;
/// Maximum length of a salt that is not UTF-8.
const BINARY_BYTES_MAX: usize = 128;

/// The access bits of mosquitto-go-auth.
pub(crate) const READ: u8 = 1;
pub(crate) const WRITE: u8 = 2;
pub(crate) const SUBSCRIBE: u8 = 4;

/// The field that makes a user a superuser in EMQX.
pub(crate) const SUPERUSER_FIELD: &str = "is_superuser";

/// How a database's entries are read.
#[derive(Default)]
pub(crate) struct EntryFormat {
    hash_scheme: Option<String>,
    emqx_fields: Vec<String>,
}

impl EntryFormat {
    pub(crate) fn from_config(source: &ProviderConfig) -> Self {
        Self { hash_scheme: source.hash_scheme.clone(), emqx_fields: source.emqx_fields.clone() }
    }

    pub(crate) const fn is_emqx(&self) -> bool {
        !self.emqx_fields.is_empty()
    }

    pub(crate) fn uses_field(&self, field: &str) -> bool {
        !self.is_emqx() || self.emqx_fields.iter().any(|it| it == field)
    }
}

/// Fields by name. Unknown fields are ignored; an invalid value in a known field is an error.
#[derive(Default, PartialEq)]
pub(crate) struct Entry(pub(crate) Map<String, Value>);

impl Entry {
    /// The recognised fields, apart from the [restrictions](crate::restrictions::NAMES). The hash
    /// comes first.
    pub(crate) const FIELDS: [&str; 10] = [
        "password_hash",
        "password",
        "salt",
        "username",
        "groups",
        "disabled",
        "enabled",
        "max_connections",
        "publishes_per_second",
        "bytes_per_second",
    ];

    /// Reads a field; `None` if it is absent or null. The failure never shows the value.
    pub(crate) fn field<'a, T>(
        &'a self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&'a Value) -> Option<T>,
    ) -> Result<Option<T>> {
        let wrong = || Failure::User(format!("{name} must be {expected}"));
        let value = self.0.get(name).filter(|value| !value.is_null());
        value.map(|value| read(value).ok_or_else(wrong)).transpose()
    }

    pub(crate) fn is_disabled(&self) -> Result<bool> {
        let is_set = |name| self.field(name, "true or false", as_flag).map(|set| set == Some(true));
        Ok(is_set("disabled")? || self.0.contains_key("enabled") && !is_set("enabled")?)
    }

    /// Reads the flag as EMQX does, for which words such as `yes` are false.
    pub(crate) fn is_superuser(&self) -> bool {
        self.0.get(SUPERUSER_FIELD).is_some_and(|value| {
            let count = value.as_u64().or_else(|| value.as_str()?.parse().ok());
            *value == true || value == "true" || count.is_some_and(|it| it > 0)
        })
    }

    pub(crate) fn groups(&self) -> Result<Vec<String>> {
        let read = |value: &Value| match value.as_str().map(str::trim) {
            Some(text) if text.starts_with(['[', '{']) => {
                as_names(&serde_json::from_str(text).ok()?)
            }
            Some(text) => Some(text.split(',').map(|name| name.trim().to_owned()).collect()),
            None => as_names(value),
        };
        Ok(self.field("groups", "an array or comma-separated names", read)?.unwrap_or_default())
    }

    pub(crate) fn quotas(&self) -> Result<Quotas> {
        let expected = "a non-negative integer";
        let small = |value| u32::try_from(as_number(value)?).ok();
        Ok(Quotas {
            connections: self.field("max_connections", expected, small)?,
            publishes_per_second: self.field("publishes_per_second", expected, small)?,
            bytes_per_second: self.field("bytes_per_second", expected, as_number)?,
        })
    }

    pub(crate) fn identity(&self, username: &str) -> Result<Identity> {
        let name = self.field("username", "text", as_name)?.unwrap_or_else(|| username.to_owned());
        let mut identity = Identity { groups: self.groups()?, ..Identity::named(name) };
        // In a user entry, this field is defined in seconds.
        self.field("expires_at", "Unix seconds or an RFC 3339 time", as_time)?;
        self.apply_restrictions(&mut identity)?;
        Ok(identity)
    }

    /// Builds the response for a provider that stores password hashes.
    pub(crate) fn to_response(
        &self,
        username: &str,
        salt: SaltEncoding,
        format: &EntryFormat,
    ) -> Result<ProviderResponse> {
        if self.is_disabled()? {
            return Ok(ProviderResponse::Refused(Refusal::Disabled));
        }
        let name = if self.0.contains_key("password_hash") { "password_hash" } else { "password" };
        let hash = self.field(name, "text", Value::as_str)?.unwrap_or_default();
        let is_hex =
            !hash.trim().is_empty() && hash.trim().bytes().all(|it| it.is_ascii_hexdigit());
        let mut identity = self.identity(username)?;
        identity.is_superuser = format.is_emqx() && self.is_superuser();
        if let Some(scheme) = format.hash_scheme.as_deref().filter(|_| is_hex) {
            let salt = self.field("salt", "text or bytes", as_bytes)?.unwrap_or_default();
            let hash = PasswordHash::from_emqx(scheme, hash.trim(), &salt);
            let hash = hash.map_err(|error| Failure::User(error.to_string()))?;
            return Ok(ProviderResponse::Hash(hash, identity));
        }
        let own_salt = self.0.get("salt").and_then(Value::as_str).unwrap_or_default();
        salted_response(hash, own_salt, salt, identity)
    }
}

pub(crate) fn hash_response(
    hash: &str,
    salt: SaltEncoding,
    identity: Identity,
) -> Result<ProviderResponse> {
    salted_response(hash, "", salt, identity)
}

fn salted_response(
    hash: &str,
    salt: &str,
    how: SaltEncoding,
    identity: Identity,
) -> Result<ProviderResponse> {
    // A CHAR column pads with spaces. Django and shadow files lock an account with "!" or "*".
    let hash = hash.trim();
    if hash.is_empty() || hash == "*" || hash.starts_with('!') {
        return Ok(ProviderResponse::Refused(Refusal::Disabled));
    }
    let parsed = match how {
        SaltEncoding::Utf8 if hash.starts_with("PBKDF2$") => {
            PasswordHash::parse_any_with_text_salt(hash)
        }
        _ => PasswordHash::parse_external(hash, salt.trim_end()),
    };
    Ok(ProviderResponse::Hash(parsed.map_err(|error| Failure::User(error.to_string()))?, identity))
}

/// One grant for each bit of `access`. The plugin's wildcards also match `$SYS` and `$share`.
pub(crate) fn grants(topic: &str, access: u8) -> Vec<Grant> {
    let actions = [
        (READ, AclType::PublishClientReceive, &["$SYS"][..]),
        (WRITE, AclType::PublishClientSend, &["$SYS"]),
        (SUBSCRIBE, AclType::SubscribePattern, &["$SYS", "$share"]),
    ];
    let below = if topic == "#" { Some(topic) } else { topic.strip_prefix("+/") };
    let granted = actions.into_iter().filter(|(bit, ..)| access & bit != 0);
    let grants = granted.flat_map(|(_, acl_type, roots)| {
        // The level after `$share` is a group: `+/a/#` must not open every topic to the group `a`.
        let roots = roots.iter().filter(move |root| **root != "$share" || below == Some("#"));
        let reserved = roots.filter_map(move |root| Some(format!("{root}/{}", below?)));
        reserved.chain([topic.to_owned()]).map(move |topic| Grant { acl_type, topic })
    });
    grants.collect()
}

/// Like [`grants`], where the plugin does not expand `%u` or `%c`. Such topics grant nothing.
pub(crate) fn literal_grants(topic: &str, access: u8) -> Vec<Grant> {
    grants(topic, if has_placeholder(topic) { 0 } else { access })
}

/// Fails if a reply has too many items. Truncating it could drop a group with deny rules.
pub(crate) fn check_count(count: usize, max: usize) -> Result<()> {
    if count > max {
        return Err(Failure::User(format!("the reply has more than {max} items for one user")));
    }
    Ok(())
}

/// A sentinel that is invalid for every field. It causes an error only if the field is read.
pub(crate) fn unreadable_value() -> Value {
    Value::Object(Map::new())
}

/// Short binary data becomes an object, which only [`as_bytes`] accepts.
pub(crate) fn value_from_bytes(bytes: &[u8]) -> Value {
    match str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) if bytes.len() <= BINARY_BYTES_MAX => json!({"bytes": bytes}),
        Err(_) => unreadable_value(),
    }
}

fn as_bytes(value: &Value) -> Option<Vec<u8>> {
    as_name(value).map(Into::into).or_else(|| serde_json::from_value(value["bytes"].clone()).ok())
}

/// Text, or a numeric identifier as text.
pub(crate) fn as_name(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// One name, or an array of names. An outer join leaves nulls in an array.
pub(crate) fn as_names(value: &Value) -> Option<Vec<String>> {
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    items.iter().filter(|item| !item.is_null()).map(as_name).collect()
}

/// Parses a non-negative number, truncating any fraction.
pub(crate) fn as_number(value: &Value) -> Option<u64> {
    let number = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok())?;
    (number >= 0.0 && number.is_finite()).then_some(number as u64)
}

/// Parses a boolean, or a count that is true above 0.
pub(crate) fn as_flag(value: &Value) -> Option<bool> {
    match value.as_str().map(|text| text.trim().to_ascii_lowercase()).as_deref() {
        Some("true" | "t" | "yes" | "y") => Some(true),
        Some("false" | "f" | "no" | "n") => Some(false),
        _ => value.as_bool().or_else(|| Some(as_number(value)? > 0)),
    }
}

/// The end of the year 9999. A larger value is in milliseconds, and would never expire.
pub(crate) const UNIX_SECONDS_MAX: i64 = 253_402_300_799;

pub(crate) fn as_time(value: &Value) -> Option<u64> {
    as_number(value).filter(|seconds| *seconds <= UNIX_SECONDS_MAX.unsigned_abs()).or_else(|| {
        let time: jiff::Timestamp = value.as_str()?.parse().ok()?;
        Some(time.as_second().try_into().unwrap_or(0))
    })
}
