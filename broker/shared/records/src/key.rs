//! Keys of records: `client/pump-17`, `group/pumps`, `role/k8s:iot:pumps`, `settings`. Pure.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::kind::Kind;

/// A record's kind, which determines its key prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RecordKind {
    /// `client/<username>`
    Client,
    /// `group/<name>`
    Group,
    /// `role/<name>`
    Role,
    /// `settings`
    Settings,
    /// `<kind>/<name>`, of any [`Kind`]
    Other,
}

/// Maximum length of a kind name.
pub(crate) const KIND_BYTES_MAX: usize = 63;

/// The kind of record that stores content for other records, such as module chunks.
pub const CONTENT_KIND: &str = "code";

/// The kind of record that marks a dynamic security change or import as complete.
pub const DYNSEC_STATE_KIND: &str = "dynsec-state";

const CLIENT: &str = "client";
const GROUP: &str = "group";
const ROLE: &str = "role";
const SETTINGS: &str = "settings";

/// The key of a record: its kind and its name as one string, ordered by bytes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, schemars::JsonSchema)]
#[schemars(with = "String")]
pub struct RecordKey(Arc<str>);

/// The error for a malformed record key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("record key {text:?} is neither settings nor KIND/NAME, such as client/pump-17")]
pub struct InvalidKey {
    /// The input.
    pub text: String,
}

/// Whether the text is a valid kind name.
pub(crate) fn is_kind(text: &str) -> bool {
    let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=KIND_BYTES_MAX).contains(&text.len()) && text != SETTINGS && text.bytes().all(is_plain)
}

impl RecordKey {
    pub(crate) fn new(kind: &str, name: &str) -> Self {
        Self([kind, "/", name].concat().into())
    }

    /// The key of the record of this kind and name.
    pub fn of<K: Kind>(name: &str) -> Self {
        Self::new(K::KIND, name)
    }

    /// The key of the client with this username.
    pub fn client(username: &str) -> Self {
        Self::new(CLIENT, username)
    }

    /// The key of the group with this name.
    pub fn group(name: &str) -> Self {
        Self::new(GROUP, name)
    }

    /// The key of the role with this name.
    pub fn role(name: &str) -> Self {
        Self::new(ROLE, name)
    }

    /// The key of the one settings record.
    pub fn settings() -> Self {
        Self(SETTINGS.into())
    }

    /// The record's kind.
    pub fn kind(&self) -> RecordKind {
        match self.kind_name() {
            CLIENT => RecordKind::Client,
            GROUP => RecordKind::Group,
            ROLE => RecordKind::Role,
            SETTINGS => RecordKind::Settings,
            _ => RecordKind::Other,
        }
    }

    /// The part before the name, such as `client`.
    pub fn kind_name(&self) -> &str {
        self.0.split_once('/').map_or(&self.0, |(kind, _)| kind)
    }

    /// The sort rank within a multi-step change. Revocations come first. Roles and content are
    /// added before the records that reference them, and removed after them. Schemas and other
    /// kinds precede the settings and clients that admit publishers. A completion marker is last.
    pub(crate) fn rank(&self, is_removal: bool) -> u8 {
        match (self.kind(), is_removal) {
            (_, false) if self.kind_name() == CONTENT_KIND => 3,
            (_, true) if self.kind_name() == CONTENT_KIND => 8,
            (_, false) if self.kind_name() == DYNSEC_STATE_KIND => 9,
            (RecordKind::Client, true) => 0,
            (RecordKind::Role, false) => 1,
            (RecordKind::Group, false) => 2,
            (RecordKind::Other, false) => 4,
            (RecordKind::Settings, false) => 5,
            (RecordKind::Client, false) => 6,
            (_, true) => 7,
        }
    }

    /// The name after the kind; empty for the settings.
    pub fn name(&self) -> &str {
        self.0.split_once('/').map_or("", |(_, name)| name)
    }

    /// The whole key.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RecordKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for RecordKey {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        let named =
            text.split_once('/').is_some_and(|(kind, name)| is_kind(kind) && !name.is_empty());
        if named || text == SETTINGS {
            Ok(Self(text.into()))
        } else {
            Err(InvalidKey { text: text.to_owned() })
        }
    }
}

impl Serialize for RecordKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for RecordKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_gives_back_kind_and_name() {
        let key: RecordKey = "client/pump/17".parse().unwrap();
        assert_eq!((key.kind(), key.name()), (RecordKind::Client, "pump/17"));
        let key: RecordKey = "role/k8s:iot:pumps".parse().unwrap();
        assert_eq!((key.kind(), key.name()), (RecordKind::Role, "k8s:iot:pumps"));
        assert_eq!(RecordKey::settings().kind(), RecordKind::Settings);
        assert_eq!(RecordKey::group("g").to_string(), "group/g");
    }

    #[test]
    fn a_key_without_a_kind_or_a_name_is_refused() {
        for text in ["", "client", "client/", "User/x", "/x", "settings/x"] {
            assert!(text.parse::<RecordKey>().is_err(), "{text}");
        }
    }
}
