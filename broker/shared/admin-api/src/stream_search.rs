//! Searches a stream, newest messages first.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::StreamMessage;

/// Body of `POST /v1/streams/search`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StreamSearch {
    /// The stream's name.
    pub name: String,
    /// `first` (default), `-15m`, an RFC 3339 timestamp, or the message ID to stop before.
    pub start: Option<String>,
    /// The newest position, in the same formats as `start`. Defaults to the end of the stream.
    pub end: Option<String>,
    /// A Topic Filter that the topic matches.
    pub filter: Option<String>,
    /// A substring of the payload, ignoring ASCII case. Requires the operator role.
    pub text: String,
    /// Maximum number of messages: 1 to 1,000, default 100.
    pub limit: Option<usize>,
    /// Maximum bytes returned per payload. Unlimited by default.
    pub payload_bytes_max: Option<usize>,
}

/// A page of stream messages, newest first. It is also limited to 4 MiB and a two-second scan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StreamMatches {
    /// The messages. May be empty even if there is a next page.
    pub messages: Vec<StreamMessage>,
    /// The `end` of the next page; `null` on the last one.
    pub next: Option<String>,
}
