//! Lists shared subscription groups, with members from all brokers and the replicated state.

use std::cmp::Reverse;

use axum::Json;
use broker_admin_api::{Gathered, Listing, SharedGroup, SharedGroupMember, SharedGroupQuery};
use broker_core::admin_scan::{SubscriptionInfo, SubscriptionVisitor};
use broker_core::topic::{TopicFilter, is_shared};
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::convert::matches_search;
use super::page::{Page, Row};
use super::subscriptions::{Brokers, text_bytes};
use super::{AdminContext, ApiError};
use crate::paging::page_size;
use crate::peer_query::{PeerQuery, query_all};
use crate::route_definition::{Answer, Call};
use crate::worker_queries::scan;

/// Limits on the members listed per group, and on the size of their names.
const MEMBERS_MAX: usize = 100;
const MEMBER_BYTES_MAX: usize = 256 << 10;

impl Row for SharedGroup {
    type Key = String;

    fn key(&self) -> String {
        self.filter.clone()
    }

    fn bytes(&self) -> usize {
        // Count the other fields too, because a page may have very many members.
        let member = |one: &SharedGroupMember| text_bytes(&one.subscriber) + 32;
        self.filter.len() + self.name.len() + self.members.iter().map(member).sum::<usize>()
    }

    fn absorb(&mut self, other: Self) {
        self.member_count += other.member_count;
        self.connected_count += other.connected_count;
        self.backlog += other.backlog;
        for member in other.members {
            let place = self.members.partition_point(|known| rank(known) < rank(&member));
            self.members.insert(place, member);
        }
        self.members.truncate(MEMBERS_MAX);
        while self.members.len() > 1 && self.bytes() > MEMBER_BYTES_MAX {
            self.members.pop();
        }
    }
}

fn rank(member: &SharedGroupMember) -> (Reverse<u64>, &str) {
    (Reverse(member.backlog), &member.subscriber.client_id)
}

/// The share name of a whole filter.
pub(super) fn share_name(filter: &str) -> Option<&str> {
    let shared = Some(filter).filter(|filter| is_shared(filter))?;
    Some(TopicFilter::parse_unbounded(shared).ok()?.share_name()?.as_str())
}

struct Search {
    query: SharedGroupQuery,
    brokers: Brokers,
    page: Page<SharedGroup>,
}

impl Search {
    fn new(context: &AdminContext, query: &SharedGroupQuery, limit: usize) -> Self {
        Self { query: query.clone(), brokers: Brokers::of(context), page: Page::new(limit) }
    }
}

impl SubscriptionVisitor for Search {
    const COUNTS_BACKLOG: bool = true;

    fn visit(&mut self, held: SubscriptionInfo<'_>) {
        let SubscriptionInfo { session, filter, options, backlog } = held;
        if let Some(name) = share_name(filter)
            && self.query.after.as_deref().is_none_or(|after| filter > after)
            && self.page.end().is_none_or(|end| filter <= end.as_str())
            && matches_search(self.query.search.as_deref(), &[filter])
        {
            let (subscriber, qos) = (self.brokers.subscriber(session), options.qos.as_u8());
            self.page.insert_if_fits(SharedGroup {
                filter: filter.to_owned(),
                name: name.to_owned(),
                member_count: 1,
                connected_count: session.is_connected.into(),
                backlog,
                members: vec![SharedGroupMember { subscriber, qos, backlog }],
            });
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct List(SharedGroupQuery);

impl PeerQuery for List {
    const NAME: &'static str = "groups-list";
    type Part = Listing<SharedGroup>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let limit = page_size(self.0.limit)?;
        let new = |_| Search::new(context, &self.0, limit);
        let searches = scan(&context.workers, 0, new, |inspector, _, search, from| {
            inspector.visit_subscriptions(from, search)
        });
        Ok(Page::merged(limit, searches.await?.into_iter().map(|search| search.page.finish())))
    }
}

pub(super) async fn list(
    Call(context, actor, query): Call<SharedGroupQuery>,
) -> Answer<Gathered<Listing<SharedGroup>>> {
    let (limit, store) = (page_size(query.limit)?, context.raft.state());
    let mut search = Search::new(&context, &query, limit);
    let durable = spawn_blocking(move || {
        store.visit_subscriptions("", &mut search);
        search.page.finish()
    });
    let (parts, durable) = (query_all(&context, &actor, List(query)).await?, durable.await?);
    Ok(Json(parts.merge_with(|parts| Page::merged(limit, parts.into_values().chain([durable])))))
}
