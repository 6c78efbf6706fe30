//! Digests of buckets and of sets of records. Pure.

use std::fmt;
use std::str::FromStr;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};

use crate::key::RecordKey;

/// The number of buckets in a record set.
pub const BUCKET_COUNT: usize = 256;

/// A bucket index: the first byte of the SHA-256 of a record's key.
pub type BucketIndex = u8;

/// The bucket for a record key.
pub fn bucket_of(key: &RecordKey) -> BucketIndex {
    Sha256::digest(key.as_str())[0]
}

/// A SHA-256 digest, written in hexadecimal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, schemars::JsonSchema)]
#[schemars(with = "String")]
pub struct Digest([u8; 32]);

/// The error for a malformed digest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("digest {text:?} is not 64 hexadecimal digits")]
pub struct InvalidDigest {
    /// The input.
    pub text: String,
}

impl Digest {
    /// SHA-256 over the bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// The raw bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The digest of a bucket: over its records' keys and digests, sorted by key.
    pub fn of_bucket<'a>(entries: impl IntoIterator<Item = (&'a RecordKey, &'a Self)>) -> Self {
        let mut hasher = Sha256::new();
        for (key, digest) in entries {
            hasher.update((key.as_str().len() as u64).to_be_bytes());
            hasher.update(key.as_str());
            hasher.update(digest.0);
        }
        Self(hasher.finalize().into())
    }
}

impl From<[u8; 32]> for Digest {
    fn from(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Digest {
    type Err = InvalidDigest;

    fn from_str(text: &str) -> Result<Self, InvalidDigest> {
        let invalid = || InvalidDigest { text: text.to_owned() };
        if text.len() != 64 {
            return Err(invalid());
        }
        let mut bytes = [0; 32];
        HEXLOWER_PERMISSIVE.decode_mut(text.as_bytes(), &mut bytes).map_err(|_| invalid())?;
        Ok(Self(bytes))
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
        } else {
            <[u8; 32]>::deserialize(deserializer).map(Self)
        }
    }
}

/// The number of digits in an abbreviated revision.
pub const REVISION_DIGITS_SHOWN: usize = 12;

/// Identifies a record set's content: the digest of all bucket digests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Revision(Digest);

impl Revision {
    /// The revision of a set with these bucket digests, in order.
    pub fn of_buckets<'a>(digests: impl IntoIterator<Item = &'a Digest>) -> Self {
        let mut hasher = Sha256::new();
        for digest in digests {
            hasher.update(digest.0);
        }
        Self(Digest(hasher.finalize().into()))
    }

    /// The first [`REVISION_DIGITS_SHOWN`] digits, for display.
    pub fn short(&self) -> String {
        let mut text = self.0.to_string();
        text.truncate(REVISION_DIGITS_SHOWN);
        text
    }

    /// The underlying digest.
    pub const fn digest(&self) -> &Digest {
        &self.0
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.short())
    }
}

impl FromStr for Revision {
    type Err = InvalidDigest;

    fn from_str(text: &str) -> Result<Self, InvalidDigest> {
        text.parse().map(Self)
    }
}
