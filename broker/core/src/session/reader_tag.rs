//! The tag that identifies a delivery's stream reader. Pure.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Cannot occur in a Topic Filter. [MQTT-4.7.3-2]
const MARK: char = '\0';

/// A reader's whole Topic Filter, and the prefix of the topics that it is sent.
///
/// A delivery carries it in place of a Shared Subscription's key. So queues, snapshots and moving
/// sessions keep it without a field of their own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReaderTag(Arc<str>);

impl ReaderTag {
    pub(crate) fn new(text: &str, prefix: &str) -> Self {
        Self(format!("{MARK}{prefix}{MARK}{text}").into())
    }

    /// Whether a delivery's `share` is a tag.
    pub(crate) fn is_tag(share: &str) -> bool {
        share.starts_with(MARK)
    }

    /// The prefix and the Topic Filter, if `share` is a tag.
    pub(crate) fn split(share: &str) -> Option<(&str, &str)> {
        share.strip_prefix(MARK)?.split_once(MARK)
    }

    pub(crate) fn text(&self) -> &str {
        Self::split(&self.0).unwrap_or_default().1
    }

    pub(crate) fn wraps(&self) -> bool {
        self.0.as_bytes().get(1) != Some(&(MARK as u8))
    }

    pub(crate) fn to_share(&self) -> Arc<str> {
        Arc::clone(&self.0)
    }
}
