//! Lists of clients. A broker fills a page from its sessions, and a caller fills one from the
//! brokers' pages.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ClientSummary;

/// Most bytes of Client Identifiers and user names in a page.
const TEXT_BYTES_MAX: usize = 2 << 20;

/// Selects and orders sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClientQuery {
    /// Text that the Client Identifier, the user name or the address contains.
    pub search: Option<String>,
    /// The exact user name.
    pub username: Option<String>,
    /// Only connected clients, or only the others.
    pub connected: Option<bool>,
    /// Whether durable sessions without a connection are listed. Every broker has all of them.
    pub offline_durable: bool,
    /// Whether the longest queues come first. Otherwise the Client Identifier decides alone.
    pub by_queue: bool,
    /// The last entry of the previous page.
    pub after: Option<ClientSummary>,
    /// Most entries, 1 to [`Self::LIMIT_MAX`].
    pub limit: usize,
}

impl Default for ClientQuery {
    fn default() -> Self {
        Self {
            search: None,
            username: None,
            connected: None,
            offline_durable: true,
            by_queue: false,
            after: None,
            limit: 100,
        }
    }
}

type Rank = (Reverse<u64>, String);

impl ClientQuery {
    /// Most entries of a page.
    pub const LIMIT_MAX: usize = 5_000;

    fn selects(&self, client: &ClientSummary) -> bool {
        let texts = [Some(&client.client_id), client.username.as_ref(), client.address.as_ref()];
        let is_found = |part: &str| texts.iter().flatten().any(|text| text.contains(part));
        self.search.as_deref().is_none_or(is_found)
            && (self.username.is_none() || self.username == client.username)
            && self.connected.is_none_or(|wanted| wanted == client.connected)
            && self.after.as_ref().is_none_or(|after| self.rank(client) > self.rank(after))
    }

    fn rank(&self, client: &ClientSummary) -> Rank {
        (Reverse(if self.by_queue { client.queued_messages } else { 0 }), client.client_id.clone())
    }
}

/// The answer to a [`ClientQuery`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientList {
    /// The first sessions that match, in order.
    pub clients: Vec<ClientSummary>,
    /// The number of further sessions that match.
    pub more: u64,
}

/// Keeps the first sessions that a query selects, in bounded memory.
#[derive(Debug)]
pub struct ClientPage<'a> {
    query: &'a ClientQuery,
    kept: BTreeMap<Rank, ClientSummary>,
    text_bytes: usize,
    more: u64,
    /// Sessions behind this rank were left out. So the page ends here, or it would have a gap.
    end: Option<Rank>,
}

impl<'a> ClientPage<'a> {
    /// An empty page.
    #[must_use]
    pub const fn new(query: &'a ClientQuery) -> Self {
        Self { query, kept: BTreeMap::new(), text_bytes: 0, more: 0, end: None }
    }

    /// Considers a session. Sessions may come in any order.
    pub fn offer(&mut self, client: ClientSummary) {
        if !self.query.selects(&client) {
            return;
        }
        let rank = self.query.rank(&client);
        // A client that moves may be seen twice.
        if self.kept.get(&rank).is_some_and(|seen| seen.connected) {
            return;
        }
        self.text_bytes += text_bytes(&client);
        self.text_bytes -= self.kept.insert(rank, client).as_ref().map_or(0, text_bytes);
        self.trim();
    }

    /// Considers a broker's answer to the same query.
    pub fn merge(&mut self, list: ClientList) {
        if let Some(last) = list.clients.last().filter(|_| list.more > 0) {
            self.end_at(self.query.rank(last));
        }
        self.more += list.more;
        list.clients.into_iter().for_each(|client| self.offer(client));
        self.trim();
    }

    /// The page as an answer.
    #[must_use]
    pub fn finish(self) -> ClientList {
        ClientList { clients: self.kept.into_values().collect(), more: self.more }
    }

    fn end_at(&mut self, rank: Rank) {
        if self.end.as_ref().is_none_or(|end| rank < *end) {
            self.end = Some(rank);
        }
    }

    fn is_too_long(&self) -> bool {
        let last = self.kept.keys().next_back();
        self.kept.len() > self.query.limit
            || self.text_bytes > TEXT_BYTES_MAX
            || last.zip(self.end.as_ref()).is_some_and(|(last, end)| last > end)
    }

    fn trim(&mut self) {
        while self.is_too_long()
            && let Some((rank, client)) = self.kept.pop_last()
        {
            self.text_bytes -= text_bytes(&client);
            self.more += 1;
            self.end_at(rank);
        }
    }
}

fn text_bytes(client: &ClientSummary) -> usize {
    client.client_id.len() + client.username.as_ref().map_or(0, String::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page<'a>(query: &ClientQuery, all: impl Iterator<Item = &'a ClientSummary>) -> ClientList {
        let mut page = ClientPage::new(query);
        all.for_each(|client| page.offer(client.clone()));
        page.finish()
    }

    #[test]
    fn merged_pages_are_bounded_and_list_every_client_once_in_order() {
        // The first broker's identifiers are so long that its pages end early.
        let client = |n: usize| ClientSummary {
            client_id: format!("{:03}{}", n * 7 % 300, "x".repeat([60_000, 0, 0][n % 3])),
            queued_messages: n as u64 % 5,
            ..ClientSummary::default()
        };
        let all: Vec<_> = (0..300).map(client).collect();
        for (by_queue, limit) in [(false, 200), (true, 200), (false, 70)] {
            let mut query = ClientQuery { by_queue, limit, ..ClientQuery::default() };
            let mut listed = Vec::new();
            while listed.len() < all.len() {
                let mut merged = ClientPage::new(&query);
                (0..3).for_each(|at| merged.merge(page(&query, all.iter().skip(at).step_by(3))));
                let list = merged.finish();
                assert!((1..=limit).contains(&list.clients.len()));
                assert!(list.clients.iter().map(text_bytes).sum::<usize>() <= TEXT_BYTES_MAX);
                listed.extend(list.clients);
                assert_eq!(listed.len() as u64 + list.more, 300);
                query.after = listed.last().cloned();
            }
            assert!(listed.is_sorted_by(|a, b| query.rank(a) < query.rank(b)));
            assert_eq!(listed[0].queued_messages, if by_queue { 4 } else { 0 });
        }
    }
}
