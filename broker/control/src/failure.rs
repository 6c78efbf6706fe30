//! The errors in answers. Tools compare Mosquitto's texts, so those never change.

use crate::batch::{COMMANDS_MAX, MESSAGE_BYTES_MAX};
use crate::response::DATA_BYTES_MAX;

/// The reason why a command failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A field is absent or has the wrong type.
    #[error("Invalid/missing {0}")]
    Invalid(&'static str),
    /// A field is no valid MQTT string.
    #[error("{0} not valid UTF-8")]
    NotUtf8(&'static str),
    /// The client, group or role does not exist.
    #[error("{0} not found")]
    NotFound(&'static str),
    /// The endpoint has no such command.
    #[error("Unknown command")]
    UnknownCommand,
    /// Mosquitto gives this answer to some mistakes too.
    #[error("Internal error")]
    Internal,
    /// Another of Mosquitto's texts.
    #[error("{0}")]
    Text(&'static str),
    /// A new name has a prefix that belongs to the operator or the broker.
    #[error("Names that begin with {0:?} are reserved: choose another name")]
    Reserved(String),
    /// A new ACL has a placeholder that would be compared as text.
    #[error("Invalid ACL topic: {0}")]
    Placeholder(broker_policy::placeholder::Mistake),
    /// The sender would lose its access to this API.
    #[error(
        "This would end your own access to dynamic security: let another administrator send it"
    )]
    LockOut,
    /// The sender lost its right while the message waited.
    #[error("Not authorized")]
    NotAuthorized,
    /// The message exceeds a limit.
    #[error("A message may have {MESSAGE_BYTES_MAX} bytes and {COMMANDS_MAX} commands: split it")]
    MessageTooLong,
    /// The answer exceeds its limit.
    #[error("The answer is longer than {DATA_BYTES_MAX} bytes: ask for less with count and offset")]
    AnswerTooLong,
    /// The reads of a message would keep too many versions of records.
    #[error("The message changes too much between its reads: send this read in another message")]
    TooManyVersions,
    /// The queue of messages is full.
    #[error("Too many commands wait, so a message was dropped: wait for answers and send it again")]
    Busy,
    /// The records, the cluster or the file did not take the change.
    #[error("{0}")]
    Store(String),
}

impl From<&'static str> for Failure {
    fn from(text: &'static str) -> Self {
        Self::Text(text)
    }
}
