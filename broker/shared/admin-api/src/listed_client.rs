//! What a list needs to know of a session, without a copy of it.

use std::borrow::Cow;

use crate::ClientSummary;

/// A session as a page judges it. The page asks only for what its query needs, and for the
/// summary only if it keeps the session. The methods are named as the fields of [`ClientSummary`].
pub trait ListedClient {
    /// The Client Identifier.
    fn client_id(&self) -> &str;
    /// The user.
    fn username(&self) -> Option<&str>;
    /// The address that the client connects from.
    fn address(&self) -> Option<Cow<'_, str>>;
    /// Whether the client is connected.
    fn connected(&self) -> bool;
    /// Messages that wait for the client, or for its acknowledgement.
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
