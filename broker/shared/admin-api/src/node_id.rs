//! The Raft node ID. It is hexadecimal in JSON, because many parsers lose precision on 64-bit
//! numbers.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The ID of a broker's data directory, as 16 lower-case hexadecimal digits. It is random,
/// unrelated to the pod ordinal, and never reused after a disk is lost.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, schemars::JsonSchema,
)]
#[schemars(with = "String")]
pub struct NodeId(pub u64);

/// The error for a malformed node ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node id {text:?} must be 16 hexadecimal digits")]
pub struct NodeIdError {
    /// The input, truncated to 32 characters.
    pub text: String,
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for NodeId {
    type Err = NodeIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || NodeIdError { text: text.chars().take(32).collect() };
        if text.len() != 16 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(error());
        }
        u64::from_str_radix(text, 16).map(Self).map_err(|_| error())
    }
}

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_id_is_sixteen_hexadecimal_digits_in_json() {
        let id = NodeId(0x7f3a);
        assert_eq!(serde_json::to_string(&id).unwrap(), "\"0000000000007f3a\"");
        assert_eq!(serde_json::from_str::<NodeId>("\"0000000000007f3a\"").unwrap(), id);
    }

    #[test]
    fn an_invalid_node_id_is_refused_with_the_expected_format() {
        for text in ["", "7f3a", "+000000000007f3a", "zzzzzzzzzzzzzzzz", "0000000000007f3a0"] {
            let error = text.parse::<NodeId>().unwrap_err().to_string();
            assert!(error.contains("16 hexadecimal digits"), "{error}");
        }
    }
}
