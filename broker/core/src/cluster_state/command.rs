//! State machine commands and their encoding in Raft log entries. Pure.
//!
//! A log entry is a batch: `[u8 version][u64 messages max][u64 bytes max]`, then per command `[u8
//! kind][u32 length][body]`, little endian. Record changes are JSON, as a record may gain fields;
//! retained changes and operations on durable sessions are postcard.

use std::fmt;

use broker_policy::{PolicyChange, Revision};
use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::feature_level::FEATURE_LEVEL_MAX;
use super::records::RecordsCommand;
use super::secret::ClusterSecret;
use crate::retained::RetainedChange;
use crate::state::{LogGap, OperationOutcome, SessionBatch};
use crate::time::TimeMark;
use crate::types::Millis;

/// Version of the batch's layout.
const BATCH_VERSION: u8 = 1;

/// Bytes before the first command.
const HEADER_BYTES: usize = 17;

const KIND_APPLY_POLICY: u8 = 1;
const KIND_RETAIN: u8 = 2;
const KIND_EXPIRE_RETAINED: u8 = 3;
const KIND_SESSIONS: u8 = 4;
const KIND_SET_SECRET: u8 = 5;
/// Since feature level 2, as the first entry of that level.
const KIND_RAISE_FEATURE_LEVEL: u8 = 6;
/// Since feature level 4.
const KIND_RECORDS: u8 = 7;
/// Since feature level 6.
const KIND_DELETE_RETAINED: u8 = 8;
/// Since feature level 9.
const KIND_CHECKSUM: u8 = 20;
/// Since feature level 9.
const KIND_MARK_TIME: u8 = 12;
/// Since feature level 9.
const KIND_LOG_GAP: u8 = 21;

/// A change to the replicated state. All commands are idempotent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Advance the policy to its next revision. Only a restore proposes it.
    ApplyPolicy(PolicyChange),
    /// Change records of any kind and owner, and the audit trail.
    Records(Box<RecordsCommand>),
    /// Set or clear a topic's retained message.
    Retain(RetainedChange),
    /// Delete a topic's retained message silently, as expiry does: not even new subscribers are
    /// notified.
    DeleteRetained(Box<str>),
    /// Drop retained messages that have expired by `now`, in order of expiry.
    ExpireRetained {
        /// The cluster time.
        now: Millis,
        /// Maximum messages to drop.
        messages_max: u32,
    },
    /// Change nothing, but have every broker compute the checksum of its state after this entry.
    Checksum,
    /// Change durable sessions.
    Sessions(SessionBatch),
    /// Record the time.
    MarkTime(TimeMark),
    /// Mark missing entries. Written only while there is one voter, since feature level 9.
    LogGap(LogGap),
    /// Set the cluster secret, unless it is already set.
    SetSecret(ClusterSecret),
    /// Raise the feature level. Proposed only when every member supports it.
    RaiseFeatureLevel {
        /// The level.
        level: u16,
    },
}

/// The result of one command, identical on every node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The policy is at the change's target revision.
    PolicyApplied {
        /// That revision.
        revision: Revision,
    },
    /// The change is based on a different revision and must be recomputed.
    PolicyConflict {
        /// The current revision.
        current: Revision,
    },
    /// The change is invalid.
    PolicyInvalid {
        /// The error message.
        reason: String,
    },
    /// The retained message was set or cleared.
    Retained,
    /// The store is full.
    RetainRefused {
        /// A message that identifies the limit.
        reason: String,
    },
    /// Expired messages were removed.
    Expired {
        /// Number of messages removed.
        messages: u64,
    },
    /// A batch of session operations was processed.
    Sessions {
        /// The outcome of each operation, in order.
        outcomes: Vec<OperationOutcome>,
    },
    /// The cluster has a secret: the proposed one, or an earlier one.
    SecretSet,
    /// The resulting feature level.
    FeatureLevel {
        /// The level: the proposed one, or a higher one.
        level: u16,
    },
    /// The records and the audit trail were updated.
    RecordsApplied {
        /// The policy's serial after the change.
        serial: u64,
    },
    /// Another change came first: plan the edit again.
    RecordsConflict,
    /// The brokers compute their checksums.
    Checksum,
    /// The time was recorded.
    TimeMarked,
}

/// Retained message limits. Each batch carries them, so that nodes agree even while their
/// configurations differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetainedLimits {
    /// Maximum number of messages.
    pub messages_max: u64,
    /// Bytes of topics, properties and payloads.
    pub bytes_max: u64,
}

impl Default for RetainedLimits {
    fn default() -> Self {
        Self { messages_max: 1_000_000, bytes_max: 1 << 30 }
    }
}

/// An item starts with its kind and length.
const ITEM_HEADER_BYTES: usize = 5;

/// The encoded commands of one Raft log entry.
#[derive(Clone, PartialEq, Eq)]
pub struct CommandBatch {
    bytes: Bytes,
}

/// A batch cannot be encoded or decoded. A node that cannot apply an entry must stop, since
/// skipping it would make its state diverge.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// A later version wrote the batch.
    #[error(
        "command batch has version {found}, this broker supports up to {BATCH_VERSION}: upgrade it"
    )]
    NewerVersion {
        /// Its version.
        found: u8,
    },
    /// A later version wrote a command in it.
    #[error("unknown command kind {kind}: upgrade this broker")]
    UnknownKind {
        /// The kind.
        kind: u8,
    },
    /// This version does not support the cluster's feature level.
    #[error(
        "the cluster is at feature level {level}, this broker supports up to {FEATURE_LEVEL_MAX}: \
         upgrade it"
    )]
    NewerFeatureLevel {
        /// The cluster's level.
        level: u16,
    },
    /// The batch is corrupt.
    #[error("command batch is damaged: {what}")]
    Damaged {
        /// The corrupt part.
        what: &'static str,
    },
    /// The command cannot be encoded.
    #[error("cannot encode a command: {reason}")]
    Encode {
        /// The cause.
        reason: String,
    },
}

impl Command {
    /// Whether it changes records, the cluster secret or the feature level.
    #[must_use]
    pub fn changes_configuration(&self) -> bool {
        match self {
            Self::Records(command) => command.edit.is_some() || !command.trail.erasures.is_empty(),
            Self::ApplyPolicy(_) | Self::SetSecret(_) | Self::RaiseFeatureLevel { .. } => true,
            _ => false,
        }
    }

    /// Encodes the command as a batch item. A batch body is a concatenation of items.
    ///
    /// # Errors
    /// `Encode`, which never occurs for commands from packets or the admin API.
    pub fn encode(&self) -> Result<Bytes, CommandError> {
        let failed = |reason: String| CommandError::Encode { reason };
        let (kind, body) = match self {
            Self::ApplyPolicy(change) => {
                let body = serde_json::to_vec(change).map_err(|e| failed(e.to_string()))?;
                (KIND_APPLY_POLICY, body)
            }
            Self::Records(command) => {
                let body = serde_json::to_vec(command).map_err(|e| failed(e.to_string()))?;
                (KIND_RECORDS, body)
            }
            Self::Retain(change) => {
                let body = postcard::to_vec(change).map_err(|e| failed(e.to_string()))?;
                (KIND_RETAIN, body)
            }
            Self::Checksum => (KIND_CHECKSUM, Vec::new()),
            Self::DeleteRetained(topic) => (KIND_DELETE_RETAINED, topic.as_bytes().to_vec()),
            Self::ExpireRetained { now, messages_max } => {
                let mut body = now.0.to_le_bytes().to_vec();
                body.put_u32_le(*messages_max);
                (KIND_EXPIRE_RETAINED, body)
            }
            Self::Sessions(batch) => {
                let body = batch.header().ok_or_else(|| failed("session batch".to_owned()))?;
                (KIND_SESSIONS, body)
            }
            Self::MarkTime(mark) => {
                (KIND_MARK_TIME, postcard::to_vec(mark).map_err(|e| failed(e.to_string()))?)
            }
            Self::LogGap(gap) => {
                (KIND_LOG_GAP, postcard::to_vec(gap).map_err(|e| failed(e.to_string()))?)
            }
            Self::SetSecret(secret) => (KIND_SET_SECRET, secret.as_bytes().to_vec()),
            Self::RaiseFeatureLevel { level } => {
                (KIND_RAISE_FEATURE_LEVEL, level.to_le_bytes().to_vec())
            }
        };
        // Operations are most of the log's bytes, so they are copied only once.
        let rest: &[u8] = if let Self::Sessions(batch) = self { &batch.operations } else { &[] };
        let length = u32::try_from(body.len() + rest.len()).map_err(|e| failed(e.to_string()))?;
        let mut item = Vec::with_capacity(ITEM_HEADER_BYTES + length as usize);
        item.put_u8(kind);
        item.put_u32_le(length);
        item.put_slice(&body);
        item.put_slice(rest);
        Ok(Bytes::from(item))
    }

    fn decode(kind: u8, content: &Bytes) -> Result<Self, CommandError> {
        let mut body = &content[..];
        match kind {
            KIND_APPLY_POLICY => serde_json::from_slice(body)
                .map(Self::ApplyPolicy)
                .map_err(|_| CommandError::Damaged { what: "policy change" }),
            KIND_RECORDS => serde_json::from_slice(body)
                .map(Self::Records)
                .map_err(|_| CommandError::Damaged { what: "record change" }),
            KIND_RETAIN => postcard::from_bytes(body)
                .map(Self::Retain)
                .map_err(|_| CommandError::Damaged { what: "retained change" }),
            KIND_DELETE_RETAINED => str::from_utf8(body)
                .map(|topic| Self::DeleteRetained(topic.into()))
                .map_err(|_| CommandError::Damaged { what: "topic" }),
            KIND_EXPIRE_RETAINED => match (body.try_get_u64_le(), body.try_get_u32_le()) {
                (Ok(now), Ok(messages_max)) => {
                    Ok(Self::ExpireRetained { now: Millis(now), messages_max })
                }
                _ => Err(CommandError::Damaged { what: "expiry" }),
            },
            KIND_CHECKSUM => Ok(Self::Checksum),
            KIND_SESSIONS => SessionBatch::decode(content)
                .map(Self::Sessions)
                .ok_or(CommandError::Damaged { what: "session batch" }),
            KIND_MARK_TIME => postcard::from_bytes(body)
                .map(Self::MarkTime)
                .map_err(|_| CommandError::Damaged { what: "time mark" }),
            KIND_LOG_GAP => postcard::from_bytes(body)
                .map(Self::LogGap)
                .map_err(|_| CommandError::Damaged { what: "log gap" }),
            KIND_SET_SECRET => body
                .try_into()
                .map(|bytes| Self::SetSecret(ClusterSecret(bytes)))
                .map_err(|_| CommandError::Damaged { what: "secret" }),
            KIND_RAISE_FEATURE_LEVEL => match body.try_get_u16_le() {
                Ok(level) if level > FEATURE_LEVEL_MAX => {
                    Err(CommandError::NewerFeatureLevel { level })
                }
                Ok(level) => Ok(Self::RaiseFeatureLevel { level }),
                Err(_) => Err(CommandError::Damaged { what: "feature level" }),
            },
            kind => Err(CommandError::UnknownKind { kind }),
        }
    }
}

impl CommandBatch {
    /// A batch of items, each made by [`Command::encode`].
    #[must_use]
    pub fn new<'a>(
        limits: RetainedLimits,
        items: impl IntoIterator<Item = &'a Bytes, IntoIter: Clone>,
    ) -> Self {
        let items = items.into_iter();
        let mut bytes =
            Vec::with_capacity(HEADER_BYTES + items.clone().map(Bytes::len).sum::<usize>());
        bytes.put_u8(BATCH_VERSION);
        bytes.put_u64_le(limits.messages_max);
        bytes.put_u64_le(limits.bytes_max);
        for item in items {
            bytes.put_slice(item);
        }
        Self { bytes: Bytes::from(bytes) }
    }

    /// Like [`Self::new`], in batches of at most `bytes_max`. A larger command gets its own batch.
    #[must_use]
    pub fn split<'a>(
        limits: RetainedLimits,
        items: impl IntoIterator<Item = &'a Bytes>,
        bytes_max: usize,
    ) -> Vec<Self> {
        let (mut batches, mut commands, mut bytes) = (Vec::new(), Vec::new(), 0);
        for mut rest in items.into_iter().cloned() {
            while let Some(mut header) = rest.get(1..ITEM_HEADER_BYTES) {
                let length = rest.len().min(ITEM_HEADER_BYTES + header.get_u32_le() as usize);
                if bytes > 0 && bytes + length > bytes_max {
                    batches.push(Self::new(limits, &std::mem::take(&mut commands)));
                    bytes = 0;
                }
                commands.push(rest.split_to(length));
                bytes += length;
            }
        }
        batches.push(Self::new(limits, &commands));
        batches
    }

    /// Wraps bytes from the log or from a peer; they are checked when they are applied.
    #[must_use]
    pub const fn from_bytes(bytes: Bytes) -> Self {
        Self { bytes }
    }

    /// The bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Decodes the batch.
    ///
    /// # Errors
    /// Any [`CommandError`] except `Encode`.
    pub fn decode(&self) -> Result<(RetainedLimits, Vec<Command>), CommandError> {
        let mut bytes = self.bytes.clone();
        let damaged = |what| CommandError::Damaged { what };
        let version = bytes.try_get_u8().map_err(|_| damaged("no version"))?;
        if version > BATCH_VERSION {
            return Err(CommandError::NewerVersion { found: version });
        }
        let messages_max = bytes.try_get_u64_le().map_err(|_| damaged("limits"))?;
        let bytes_max = bytes.try_get_u64_le().map_err(|_| damaged("limits"))?;
        Ok((RetainedLimits { messages_max, bytes_max }, Self::decode_items(bytes)?))
    }

    /// Decodes concatenated commands.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_items(mut bytes: Bytes) -> Result<Vec<Command>, CommandError> {
        let damaged = |what| CommandError::Damaged { what };
        let mut commands = Vec::new();
        while bytes.has_remaining() {
            let kind = bytes.get_u8();
            let length = bytes.try_get_u32_le().map_err(|_| damaged("length"))? as usize;
            if length > bytes.remaining() {
                return Err(damaged("length"));
            }
            commands.push(Command::decode(kind, &bytes.split_to(length))?);
        }
        Ok(commands)
    }
}

impl fmt::Debug for CommandBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The content may include password hashes.
        write!(f, "CommandBatch({} bytes)", self.bytes.len())
    }
}

impl fmt::Display for CommandBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "commands of {} bytes", self.bytes.len())
    }
}

impl Serialize for CommandBatch {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for CommandBatch {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct BytesVisitor;

        impl serde::de::Visitor<'_> for BytesVisitor {
            type Value = Bytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes::copy_from_slice(bytes))
            }
        }

        deserializer.deserialize_bytes(BytesVisitor).map(Self::from_bytes)
    }
}
