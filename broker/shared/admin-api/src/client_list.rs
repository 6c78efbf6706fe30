//! Paginated client listings. Each broker builds a page from its sessions, and the caller merges
//! those pages.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hint::black_box;
use std::ops::Range;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ClientSummary, ListedClient, contains_term};

/// Maximum bytes of client IDs and usernames per page. JSON escaping can multiply this by six, and
/// a page must fit in one peer frame.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// Sessions scanned per batch. Other work runs between batches.
const STEP_WORK: usize = 2_048;
/// Bytes of text that count as one extra session towards a batch.
const TEXT_BYTES_PER_WORK: usize = 256;
/// Sessions that are prefetched together.
const BATCH: usize = 64;

/// The sort order. Ties are broken by client ID.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClientOrder {
    /// By client ID only.
    #[default]
    Id,
    /// The longest queue first.
    Queue,
    /// The most dropped messages first.
    Drops,
    /// The oldest queued message first.
    Delay,
}

/// Filters and sorts sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ClientQuery {
    /// A substring of the client ID, username or address, ignoring ASCII case.
    pub search: Option<String>,
    /// The exact username.
    pub username: Option<String>,
    /// If true, only connected clients; if false, only offline clients.
    pub connected: Option<bool>,
    /// Whether to include offline durable sessions, which are replicated to every broker.
    pub offline_durable: bool,
    /// Changes the order `id` to `queue`.
    pub by_queue: bool,
    /// The sort order.
    pub order: ClientOrder,
    /// The last entry of the previous page.
    pub after: Option<ClientSummary>,
    /// Maximum number of entries: 1 to 5,000.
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
            order: ClientOrder::Id,
            after: None,
            limit: 100,
        }
    }
}

type Rank = (Reverse<u64>, String);

impl ClientQuery {
    /// Maximum entries per page.
    pub const LIMIT_MAX: usize = 5_000;

    fn selects(&self, client: &impl ListedClient) -> bool {
        let is_found = |part: &str| {
            contains_term(client.client_id(), part)
                || client.username().is_some_and(|name| contains_term(name, part))
                // Formatting an address allocates.
                || may_be_in_address(part) && client.address().is_some_and(|it| contains_term(&it, part))
        };
        self.connected.is_none_or(|wanted| wanted == client.connected())
            && self.username.as_deref().is_none_or(|name| client.username() == Some(name))
            && self.search.as_deref().is_none_or(is_found)
    }

    fn weight(&self, client: &impl ListedClient) -> Reverse<u64> {
        Reverse(match self.order {
            ClientOrder::Id if !self.by_queue => 0,
            ClientOrder::Id | ClientOrder::Queue => client.queued_messages(),
            ClientOrder::Drops => client.dropped_messages(),
            // A timestamp, unlike an age, is stable across pages.
            ClientOrder::Delay => client.waiting_since().map_or(0, |at| i64::MAX.abs_diff(at)),
        })
    }

    fn rank(&self, client: &ClientSummary) -> Rank {
        (self.weight(client), client.client_id.clone())
    }
}

fn may_be_in_address(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit() || b".:[]%".contains(&byte))
}

/// A page of sessions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientList {
    /// The first sessions that match, in order.
    pub clients: Vec<ClientSummary>,
    /// The number of further sessions that match.
    pub more: u64,
}

/// Collects the first sessions that match a query, in bounded memory.
#[derive(Debug)]
pub struct ClientPage<'a> {
    query: Cow<'a, ClientQuery>,
    kept: BTreeMap<Rank, ClientSummary>,
    text_bytes: usize,
    more: u64,
    /// Sessions after this rank were dropped, so the page must end here to avoid a gap.
    end: Option<Rank>,
}

impl<'a> ClientPage<'a> {
    /// An empty page.
    #[must_use]
    pub const fn new(query: &'a ClientQuery) -> Self {
        Self::of(Cow::Borrowed(query))
    }

    /// An empty page that owns its query, so it can be sent to another thread.
    #[must_use]
    pub const fn owning(query: ClientQuery) -> Self {
        Self::of(Cow::Owned(query))
    }

    const fn of(query: Cow<'a, ClientQuery>) -> Self {
        Self { query, kept: BTreeMap::new(), text_bytes: 0, more: 0, end: None }
    }

    /// Scans one batch of sessions from `slots`. Returns the slot to resume at, or `None` when
    /// finished.
    pub fn offer_some<C: ListedClient>(
        &mut self,
        slots: Range<usize>,
        session_at: impl Fn(usize) -> Option<C>,
    ) -> Option<usize> {
        let mut work = 0;
        for start in slots.clone().step_by(BATCH) {
            if work >= STEP_WORK {
                return Some(start);
            }
            let batch = || (start..slots.end.min(start + BATCH)).filter_map(&session_at);
            let bytes: usize = batch().map(|client| self.fetch(&client)).sum();
            work += BATCH + bytes / TEXT_BYTES_PER_WORK;
            batch().for_each(|client| self.consider(client));
        }
        None
    }

    /// Returns the query if it selects all offline sessions in client ID order.
    #[must_use]
    pub fn plain_query(&self) -> Option<&ClientQuery> {
        let query = &*self.query;
        let takes_all =
            query.search.is_none() && query.username.is_none() && query.connected != Some(true);
        (takes_all && query.order == ClientOrder::Id && !query.by_queue).then_some(query)
    }

    /// Scans one batch of sorted sessions for a [plain query](Self::plain_query). Sessions beyond
    /// the page are only counted. Returns the client ID to resume after, or `None` when finished.
    pub fn offer_sorted<S, C: ListedClient>(
        &mut self,
        mut slots: impl Iterator<Item = S>,
        session_at: impl Fn(S) -> Option<C>,
    ) -> Option<String> {
        let mut last = None;
        for _ in 0..BATCH {
            let Some(client) = session_at(slots.next()?) else { continue };
            if self.end.as_ref().is_some_and(|(_, end)| client.client_id() > end.as_str()) {
                self.more += 1 + slots.count() as u64;
                return None;
            }
            last = Some(client.client_id().to_owned());
            self.consider(client);
        }
        last
    }

    /// Prefetches the fields that the query reads, and returns their text length. Listing is
    /// memory-bound, and this tight loop overlaps the cache misses of many sessions.
    fn fetch(&self, client: &impl ListedClient) -> usize {
        let (query, id) = (&*self.query, client.client_id());
        let reads_name = query.search.is_some() || query.username.is_some();
        let name = if reads_name { client.username().unwrap_or_default() } else { "" };
        let since = if query.order == ClientOrder::Delay { client.waiting_since() } else { None };
        black_box((id.bytes().next(), name.bytes().next(), since));
        id.len() + name.len()
    }

    /// Adds a session if it belongs on the page. Sessions may be offered in any order.
    pub fn offer(&mut self, client: ClientSummary) {
        self.consider(client);
    }

    fn consider(&mut self, client: impl ListedClient) {
        let query = &*self.query;
        if !query.selects(&client) {
            return;
        }
        let rank = (query.weight(&client), client.client_id());
        if query.after.as_ref().is_some_and(|last| rank <= (query.weight(last), last.client_id())) {
            return;
        }
        if self.end.as_ref().is_some_and(|(weight, id)| rank > (*weight, id.as_str())) {
            self.more += 1;
            return;
        }
        let client = client.summary();
        let rank = query.rank(&client);
        // A client that is changing brokers or workers may be seen twice.
        if self.kept.get(&rank).is_some_and(|seen| seen.connected) {
            return;
        }
        self.text_bytes += text_bytes(&client);
        self.text_bytes -= self.kept.insert(rank, client).as_ref().map_or(0, text_bytes);
        self.trim();
    }

    /// Merges a broker's response to the same query.
    pub fn merge(&mut self, list: ClientList) {
        if let Some(last) = list.clients.last().filter(|_| list.more > 0) {
            self.end_at(self.query.rank(last));
        }
        self.more += list.more;
        list.clients.into_iter().for_each(|client| self.offer(client));
        self.trim();
    }

    /// Converts the page into a response.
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
            dropped_messages: n as u64 % 7,
            waiting_since: (!n.is_multiple_of(5)).then_some(1_000 - n as i64 % 11),
            ..ClientSummary::default()
        };
        let all: Vec<_> = (0..300).map(client).collect();
        let is_first: [fn(&ClientSummary) -> bool; 4] = [
            |first| first.client_id.starts_with("000"),
            |first| first.queued_messages == 4,
            |first| first.dropped_messages == 6,
            |first| first.waiting_since == Some(990),
        ];
        for (by_queue, order, limit, is_first) in [
            (false, ClientOrder::Id, 200, is_first[0]),
            (true, ClientOrder::Id, 200, is_first[1]),
            (false, ClientOrder::Id, 70, is_first[0]),
            (false, ClientOrder::Queue, 70, is_first[1]),
            (false, ClientOrder::Drops, 70, is_first[2]),
            (false, ClientOrder::Delay, 70, is_first[3]),
        ] {
            let mut query = ClientQuery { by_queue, order, limit, ..ClientQuery::default() };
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
            assert!(is_first(&listed[0]), "{order:?}");
        }
    }

    #[test]
    fn a_scan_step_is_shorter_with_long_client_ids() {
        let query = ClientQuery { search: Some("y".into()), ..ClientQuery::default() };
        for (bytes, next) in [(1, STEP_WORK), (60_000, BATCH)] {
            let client = ClientSummary { client_id: "x".repeat(bytes), ..Default::default() };
            let step = ClientPage::new(&query).offer_some(0..10_000, |_| Some(client.clone()));
            assert_eq!(step, Some(next));
        }
    }

    #[test]
    fn a_search_finds_parts_of_identifiers_names_and_addresses() {
        let client = ClientSummary {
            client_id: "pump-7".into(),
            username: Some("plant".into()),
            address: Some("[fe80::1%2]:40000".into()),
            ..ClientSummary::default()
        };
        for (part, count) in [("MP-", 1), ("lan", 1), ("[fe80::1%2]:4", 1), ("fe81", 0), ("z", 0)] {
            let query = ClientQuery { search: Some(part.into()), ..ClientQuery::default() };
            assert_eq!(page(&query, [&client].into_iter()).clients.len(), count, "{part}");
        }
    }
}
