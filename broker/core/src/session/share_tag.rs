//! The tag that identifies a delivery's shared subscription. Pure.
//!
//! It is the whole Topic Filter. Once members have declined the message, their count follows after
//! U+0000, so that queues, log entries and forwarded batches keep it without a field of their own.

use std::sync::Arc;

/// The group's Topic Filter, and how often the message was declined.
pub(crate) fn split(tag: &str) -> (&str, u32) {
    let counted = tag.split_once('\0').and_then(|(key, count)| Some((key, count.parse().ok()?)));
    counted.unwrap_or((tag, 0))
}

pub(crate) fn group(tag: &str) -> &str {
    split(tag).0
}

pub(crate) fn declined(key: &str, count: u32) -> Arc<str> {
    format!("{key}\0{count}").into()
}
