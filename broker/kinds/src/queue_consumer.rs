//! Helpers for all kinds that consume a queue.

use broker_admin_api::QueueStatus;
use broker_cluster::feeds::Feeds;
use broker_core::codec::packet::Publish;
use broker_core::engine::{LOOP_GUARD_PROPERTY, needs_loop_guard};
use broker_core::feed::FeedSpec;
use broker_core::types::Millis;
use broker_process::wall_clock;

/// The loop guard property for a message derived from an event about a delivery. It suppresses
/// further events. The hop count cannot stop that loop, because each event starts at 0.
pub(crate) fn loop_guard(cause: &Publish<'_>) -> Option<(&'static str, &'static str)> {
    needs_loop_guard(cause).then_some((LOOP_GUARD_PROPERTY, "1"))
}

/// How full a feed is; `None` unless it is among the `declared` ones.
pub(crate) fn queue_status(
    feeds: &Feeds,
    declared: &[FeedSpec],
    feed: &str,
) -> Option<QueueStatus> {
    let spec = &declared[declared.binary_search_by_key(&feed, |spec| &spec.name).ok()?];
    let lag = feeds.lag(feed)?;
    Some(QueueStatus {
        messages: lag.messages,
        bytes: lag.bytes,
        messages_max: spec.messages_max,
        bytes_max: spec.bytes_max,
        oldest_at: lag.oldest.map(unix_seconds),
        dropped: lag.dropped,
    })
}

/// Converts cluster time to Unix seconds.
pub(crate) fn unix_seconds(time: Millis) -> i64 {
    (wall_clock::to_unix_ms(time.0) / 1_000).cast_signed()
}
