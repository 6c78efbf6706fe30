//! A timeline entry: one connection event and its repeats.

use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use broker_admin_api::{ClientEvent, ClientEventKind, ClientEventQuery};
use serde::{Deserialize, Serialize};

use crate::types::{Claim, Millis};

/// Longer names are truncated, since unauthenticated clients choose them.
const NAME_BYTES_MAX: usize = 256;
const REASON_BYTES_MAX: usize = 512;
/// Maximum time between a takeover and its CONNACK, across two brokers' clocks.
const SUCCESSION_MILLIS: u64 = 30_000;

/// Truncates a name for the timeline.
#[must_use]
pub fn truncate(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// The same, without a copy where the name is short.
#[inline]
pub(crate) fn truncate_shared(name: Arc<str>) -> Arc<str> {
    if name.len() <= NAME_BYTES_MAX { name } else { truncate(&name).into() }
}

/// An entry's chronological sort key within one broker.
pub type Position = (u64, Claim, u32, u8);

/// An event and its repeats. Brokers send it to each other as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The event type.
    pub kind: ClientEventKind,
    /// When it last happened, Unix milliseconds.
    pub at_ms: u64,
    /// The Client Identifier, [truncated](truncate).
    pub client_id: Option<Arc<str>>,
    /// The username sent by the client, [cut].
    pub(crate) username: Option<Arc<str>>,
    /// The address, with the port of the latest occurrence.
    pub(crate) address: Option<(IpAddr, u16)>,
    pub(crate) reason: Cow<'static, str>,
    pub(crate) count: u32,
    /// The time of the first occurrence.
    pub first_at_ms: u64,
    /// The claims of the first and the last connection; zero for one that had none.
    pub(crate) claims: [Claim; 2],
    /// Numbers the events of one worker.
    pub(crate) order: u32,
    pub(crate) worker: u8,
}

impl Entry {
    /// Creates an event without client ID or username.
    #[inline]
    pub(crate) fn new(
        now: Millis,
        kind: ClientEventKind,
        address: Option<SocketAddr>,
        reason: Cow<'static, str>,
    ) -> Self {
        let reason = match reason.len() > REASON_BYTES_MAX {
            true => reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned().into(),
            false => reason,
        };
        Self {
            kind,
            at_ms: now.0,
            client_id: None,
            username: None,
            address: address.map(|address| (address.ip().to_canonical(), address.port())),
            reason,
            count: 1,
            first_at_ms: now.0,
            claims: [Claim::default(); 2],
            order: 0,
            worker: 0,
        }
    }

    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.address.map(|(ip, _)| ip)
    }

    /// The client's address and port.
    #[must_use]
    pub fn address_text(&self) -> Option<String> {
        self.address.map(|address| SocketAddr::from(address).to_string())
    }

    /// The heap size of its strings.
    pub(super) fn text_bytes(&self) -> usize {
        let bytes = |name: &Option<Arc<str>>| name.as_deref().map_or(0, str::len);
        let reason = if let Cow::Owned(reason) = &self.reason { reason.capacity() } else { 0 };
        bytes(&self.client_id) + bytes(&self.username) + reason
    }

    /// The sort key. Claims order connections within one millisecond.
    #[must_use]
    pub const fn sort_key(&self) -> Position {
        (self.at_ms, self.claims[1], self.order, self.worker)
    }

    /// Whether it is about this user.
    #[must_use]
    pub fn is_of_user(&self, username: &str) -> bool {
        self.username.as_deref() == Some(truncate(username))
    }

    /// Whether it meets the conditions of a query.
    #[must_use]
    pub fn matches(&self, query: &ClientEventQuery) -> bool {
        let has = |text: Option<&str>| {
            text.is_some_and(|text| broker_admin_api::contains_term(text, &query.search))
        };
        let client_id = self.client_id.as_deref();
        query.client_id.as_deref().is_none_or(|wanted| client_id == Some(truncate(wanted)))
            && query.username.as_deref().is_none_or(|wanted| self.is_of_user(wanted))
            && (!query.only_refused || self.kind == ClientEventKind::Refused)
            && (has(Some(&self.reason))
                || has(client_id)
                || has(self.username.as_deref())
                || has(self.address_text().as_deref()))
    }

    /// Ranks this entry as the connection that replaced `earlier`. The lowest rank wins.
    ///
    /// The successor has the next claim. A merged entry hides its intermediate claims, and two
    /// devices that share a client ID alternate, so a different address is preferred.
    #[must_use]
    pub fn successor_rank(&self, earlier: &Self) -> Option<(u8, Claim)> {
        let ([first, last], replaced) = (self.claims, earlier.claims[1]);
        let is_later = self.kind == ClientEventKind::Connected
            && self.client_id == earlier.client_id
            && last > replaced
            && self.first_at_ms <= earlier.at_ms + SUCCESSION_MILLIS
            && earlier.at_ms <= self.at_ms + SUCCESSION_MILLIS;
        is_later.then(|| match (first > replaced, self.ip() == earlier.ip()) {
            (false, false) => (0, last),
            (true, _) => (1, first),
            (false, true) => (2, last),
        })
    }

    /// The entry as the admin API shows it.
    #[must_use]
    pub fn to_event(&self, broker: &str) -> ClientEvent {
        ClientEvent {
            at_ms: self.at_ms,
            count: self.count,
            first_at_ms: self.first_at_ms,
            broker: broker.to_owned(),
            kind: self.kind,
            client_id: self.client_id.as_deref().map(str::to_owned),
            username: self.username.as_deref().map(str::to_owned),
            address: self.address_text(),
            reason: self.reason.to_string(),
            taken_over_by: None,
        }
    }
}
