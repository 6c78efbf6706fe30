//! A trait for filtering and sorting sessions without copying them.

use std::borrow::Cow;

use crate::ClientSummary;

/// A borrowed view of a session. A page reads only the fields that its query needs, and builds a
/// summary only for sessions that it keeps. Methods match the fields of [`ClientSummary`].
pub trait ListedClient {
    /// The Client Identifier.
    fn client_id(&self) -> &str;
    /// The user.
    fn username(&self) -> Option<&str>;
    /// The client's remote address.
    fn address(&self) -> Option<Cow<'_, str>>;
    /// Whether the client is connected.
    fn connected(&self) -> bool;
    /// Messages that are queued or unacknowledged.
    fn queued_messages(&self) -> u64;
    /// Messages that were dropped.
    fn dropped_messages(&self) -> u64;
    /// When the oldest of the queued messages arrived, Unix seconds.
    fn waiting_since(&self) -> Option<i64>;
    /// The entry for the page.
    fn summary(self) -> ClientSummary;
}

impl ListedClient for ClientSummary {
    fn client_id(&self) -> &str {
        &self.client_id
    }

    fn username(&self) -> Option<&str> {
        self.username.as_deref()
    }

    fn address(&self) -> Option<Cow<'_, str>> {
        self.address.as_deref().map(Cow::Borrowed)
    }

    fn connected(&self) -> bool {
        self.connected
    }

    fn queued_messages(&self) -> u64 {
        self.queued_messages
    }

    fn dropped_messages(&self) -> u64 {
        self.dropped_messages
    }

    fn waiting_since(&self) -> Option<i64> {
        self.waiting_since
    }

    fn summary(self) -> Self {
        self
    }
}
