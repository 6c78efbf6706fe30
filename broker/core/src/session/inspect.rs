//! Conversion of session data to admin API types. Pure.

use broker_admin_api::{ClientDetail, ClientDrops, QueuedMessage, SubscriptionDetail};

use super::lazy_box::Unwritten;
use crate::codec::packet::SubscriptionOptions;
use crate::router::Message;
use crate::types::{Millis, QoS};

/// A start time in Unix seconds, small enough to fit in a queue entry's padding. It is neither
/// stored nor sent, so it is unknown after a restart or handover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Since(pub(crate) u32);

impl Since {
    pub(crate) const UNKNOWN: Self = Self(0);

    pub(crate) const fn at(now: Millis) -> Self {
        Self((now.0 / 1_000) as u32)
    }

    /// This moment if it is known, or else the other.
    pub(crate) const fn or(self, other: Self) -> Self {
        if self.0 == Self::UNKNOWN.0 { other } else { self }
    }

    /// Whether a client keeps up if its oldest unacknowledged message arrived then. This bounds how
    /// long a stalled client can make publishers wait at a shared limit.
    pub(crate) const fn is_recent(self, now: Millis) -> bool {
        const SECONDS_MAX: u32 = 4;
        Self::at(now).0.saturating_sub(self.0) < SECONDS_MAX
    }

    pub(crate) fn unix_seconds(self) -> i64 {
        self.0.into()
    }
}

impl Unwritten for ClientDrops {
    const UNWRITTEN: &'static Self = &Self::NONE;
}

/// Unix seconds; `None` for never.
pub(crate) fn unix_seconds(at: Millis) -> Option<i64> {
    i64::try_from(at.0 / 1_000).ok().filter(|_| at != Millis::NEVER)
}

/// The subscriptions, truncated to the response limit.
pub(crate) fn filters<'a>(
    all: impl Iterator<Item = (&'a str, SubscriptionOptions)>,
) -> Vec<SubscriptionDetail> {
    let mut bytes_left = ClientDetail::FILTER_BYTES_MAX;
    let shown = all.take(ClientDetail::FILTERS_MAX).map_while(|(filter, options)| {
        bytes_left = bytes_left.checked_sub(filter.len())?;
        Some(SubscriptionDetail {
            filter: filter.to_owned(),
            qos: options.qos.as_u8(),
            no_local: options.no_local,
            retain_as_published: options.retain_as_published,
        })
    });
    shown.collect()
}

/// The first dormant filters, for a diagnosis.
pub(crate) fn dormant_filters<'a>(all: impl Iterator<Item = &'a str>) -> Vec<String> {
    const SHOWN_MAX: usize = 20;
    all.take(SHOWN_MAX).map(str::to_owned).collect()
}

/// A message without its payload.
pub(crate) fn queued_summary(message: &Message, qos: QoS) -> QueuedMessage {
    QueuedMessage {
        topic: message.topic().to_owned(),
        qos: qos.as_u8(),
        payload_bytes: message.as_publish().map_or(0, |publish| publish.payload.len() as u64),
        expires_at: unix_seconds(message.expires_at()),
    }
}
