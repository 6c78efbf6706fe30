//! Errors of `$CONTROL` commands. Tools match Mosquitto's error strings, so those must not change.

use crate::batch::{COMMANDS_MAX, MESSAGE_BYTES_MAX};
use crate::response::DATA_BYTES_MAX;

/// The reason why a command failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A field is absent or has the wrong type.
    #[error("Invalid/missing {0}")]
    Invalid(&'static str),
    /// A field is not a valid MQTT string.
    #[error("{0} not valid UTF-8")]
    NotUtf8(&'static str),
    /// The client, group or role does not exist.
    #[error("{0} not found")]
    NotFound(&'static str),
    /// The endpoint has no such command.
    #[error("Unknown command")]
    UnknownCommand,
    /// An internal error. Mosquitto also returns it for some invalid requests.
    #[error("Internal error")]
    Internal,
    /// Any other Mosquitto error string.
    #[error("{0}")]
    Text(&'static str),
    /// A new name has a prefix that belongs to the operator or the broker.
    #[error("Names that begin with {0:?} are reserved: choose another name")]
    Reserved(String),
    /// A new ACL has a placeholder that would be matched literally.
    #[error("Invalid ACL topic: {0}")]
    Placeholder(broker_policy::bad_placeholders::PlaceholderError),
    /// The sender would lose its access to this API.
    #[error("This would remove your own access to dynamic security: ask another administrator")]
    LockOut,
    /// The sender lost its permission while the message was queued.
    #[error("Not authorized")]
    NotAuthorized,
    /// The message exceeds a limit.
    #[error(
        "A message is limited to {MESSAGE_BYTES_MAX} bytes and {COMMANDS_MAX} commands: split it"
    )]
    MessageTooLong,
    /// The response exceeds the size limit.
    #[error("The response exceeds {DATA_BYTES_MAX} bytes: paginate with count and offset")]
    AnswerTooLong,
    /// The message's reads would retain too many record versions.
    #[error("Too many changes between reads in one message: send this read in another message")]
    TooManyVersions,
    /// The command queue is full.
    #[error(
        "Too many commands are queued, so a message was dropped: await responses, then resend it"
    )]
    Busy,
    /// The catalogue, the cluster or the file could not store the change.
    #[error("{0}")]
    Store(String),
}

impl From<&'static str> for Failure {
    fn from(text: &'static str) -> Self {
        Self::Text(text)
    }
}
