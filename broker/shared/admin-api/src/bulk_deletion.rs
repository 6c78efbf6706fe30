//! Deletion of all retained messages or offline sessions that match a search.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Selects retained messages to delete, as a listing does.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetainedDeletion {
    /// A Topic Filter that the topic matches.
    pub filter: Option<String>,
    /// A substring of the topic.
    pub search: Option<String>,
    /// The most matches that may be deleted. With more, the request fails. If omitted, it only counts.
    pub confirmed: Option<u64>,
}

/// Selects offline sessions to delete, as a listing does.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SessionDeletion {
    /// A substring of the client ID or username.
    pub search: Option<String>,
    /// The most matches that may be deleted. With more, the request fails. If omitted, it only counts.
    pub confirmed: Option<u64>,
}

/// The result of a bulk deletion. One request deletes for a few seconds at most.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BulkDeleted {
    /// The matches that were deleted.
    pub deleted: u64,
    /// The other matches. Repeat the request to delete them.
    pub remaining: u64,
}
