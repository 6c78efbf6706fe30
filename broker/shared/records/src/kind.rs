//! Extensible record kinds, which brokers store as opaque JSON. Pure.

use std::fmt;

use schemars::JsonSchema;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::key::{KIND_BYTES_MAX, RecordKey, RecordKind, is_kind};

/// Maximum length of a record name.
const NAME_BYTES_MAX: usize = 1_024;
/// Maximum length of a record body.
const BODY_BYTES_MAX: usize = 1 << 20;

/// A kind of record. It needs no registration, Raft command, snapshot section or feature level.
///
/// Equal values must serialise to equal JSON, so use ordered maps. Fields added later need
/// defaults.
pub trait Kind: Serialize + DeserializeOwned {
    /// The key prefix: lower-case letters, digits and hyphens. It must never change.
    const KIND: &'static str;

    /// The record's name, which is unique within the kind.
    fn name(&self) -> &str;

    /// Called on write and read, but not when applying the Raft log, so it may vary by version.
    ///
    /// # Errors
    /// A message that describes the fix.
    fn validate(&self) -> Result<(), String>;
}

/// A record that brokers store as opaque JSON.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Opaque {
    /// The record's kind.
    pub kind: String,
    /// The record's name: up to 1,024 bytes without control characters.
    pub name: String,
    /// Up to 1 MiB of JSON. It is kept as text, so all versions compute the same digest.
    pub body: String,
}

/// Why a record of a [`Kind`] is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidOpaque {
    /// The kind is malformed or reserved.
    #[error(
        "a kind must have 1 to {KIND_BYTES_MAX} lower-case letters, digits or hyphens, and must \
         not be client, group, role or settings"
    )]
    Kind,
    /// The name is malformed.
    #[error(
        "a name of kind {kind} must have 1 to {NAME_BYTES_MAX} bytes and no control characters"
    )]
    Name {
        /// The record's kind.
        kind: String,
    },
    /// The body is invalid.
    #[error("{} {:?}: {reason}", key.kind_name(), key.name())]
    Body {
        /// The record.
        key: RecordKey,
        /// The validation error.
        reason: String,
    },
}

impl Opaque {
    /// The stored form of a value.
    ///
    /// # Errors
    /// The value is invalid or too large.
    pub fn of<K: Kind>(value: &K) -> Result<Self, InvalidOpaque> {
        let invalid =
            |reason| InvalidOpaque::Body { key: RecordKey::of::<K>(value.name()), reason };
        let body = serde_json::to_string(value).map_err(|error| invalid(error.to_string()))?;
        let opaque = Self { kind: K::KIND.to_owned(), name: value.name().to_owned(), body };
        opaque.validate()?;
        value.validate().map_err(invalid)?;
        Ok(opaque)
    }

    /// The value; `None` if it is of another kind, or invalid for this version.
    pub fn read<K: Kind>(&self) -> Option<K> {
        let body = (self.kind == K::KIND).then_some(&self.body)?;
        let value: K = serde_json::from_str(body).ok()?;
        (value.name() == self.name && value.validate().is_ok()).then_some(value)
    }

    /// `<kind>/<name>`.
    pub fn key(&self) -> RecordKey {
        RecordKey::new(&self.kind, &self.name)
    }

    /// Runs the kind-independent checks, which may change only with a feature level.
    ///
    /// # Errors
    /// The kind, the name or the body is malformed.
    pub fn validate(&self) -> Result<(), InvalidOpaque> {
        let key = self.key();
        if !is_kind(&self.kind) || key.kind() != RecordKind::Other {
            return Err(InvalidOpaque::Kind);
        }
        if !(1..=NAME_BYTES_MAX).contains(&self.name.len()) || self.name.contains(char::is_control)
        {
            return Err(InvalidOpaque::Name { kind: self.kind.clone() });
        }
        let reason = if self.body.len() > BODY_BYTES_MAX {
            format!("the body is longer than {BODY_BYTES_MAX} bytes; split the record")
        } else if let Err(error) = serde_json::from_str::<IgnoredAny>(&self.body) {
            format!("the body is not JSON: {error}")
        } else {
            return Ok(());
        };
        Err(InvalidOpaque::Body { key, reason })
    }
}

impl fmt::Debug for Opaque {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The body may contain a secret.
        write!(f, "Opaque({}, {} bytes)", self.key(), self.body.len())
    }
}
