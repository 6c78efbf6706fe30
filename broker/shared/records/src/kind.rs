//! Kinds of records that a broker stores without knowing them. Pure.

use std::fmt;

use schemars::JsonSchema;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::key::{KIND_BYTES_MAX, RecordKey, RecordKind, is_kind};

/// Longest name of a record.
const NAME_BYTES_MAX: usize = 1_024;
/// Longest body of a record.
const BODY_BYTES_MAX: usize = 1 << 20;

/// A kind of record. It needs no registration, log command, snapshot section or feature level.
///
/// Equal values must give equal JSON, so use ordered maps. A field that is added later needs a default.
pub trait Kind: Serialize + DeserializeOwned {
    /// The first part of the keys: lower-case letters, digits and hyphens. It never changes.
    const KIND: &'static str;

    /// The record's name, which is unique within the kind.
    fn name(&self) -> &str;

    /// Writers and readers call this. The log doesn't, so versions may differ in it.
    ///
    /// # Errors
    /// A sentence that says what to change.
    fn validate(&self) -> Result<(), String>;
}

/// A record of a [`Kind`], as brokers store it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Opaque {
    /// [`Kind::KIND`].
    pub kind: String,
    /// [`Kind::name`]: up to 1,024 bytes without control characters.
    pub name: String,
    /// Up to 1 MiB of JSON. It is kept as text, so all versions compute the same digest.
    pub body: String,
}

/// The reason why a record of a [`Kind`] is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidOpaque {
    /// The kind is malformed or reserved.
    #[error(
        "a kind has 1 to {KIND_BYTES_MAX} lower-case letters, digits or hyphens, and is not client, \
         group, role or settings"
    )]
    Kind,
    /// The name is malformed.
    #[error("a name of kind {kind} has 1 to {NAME_BYTES_MAX} bytes and no control character")]
    Name {
        /// The record's kind.
        kind: String,
    },
    /// The body is invalid.
    #[error("{} {:?}: {reason}", key.kind_name(), key.name())]
    Body {
        /// The record.
        key: RecordKey,
        /// The fault.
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

    /// The checks that need no knowledge of the kind. They may change only with a feature level.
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
        // The body may hold a secret.
        write!(f, "Opaque({}, {} bytes)", self.key(), self.body.len())
    }
}
