//! Finds a message's receivers on all workers and in the replicated state.

use std::cmp::Ordering;
use std::sync::Arc;

use broker_admin_api::{Gathered, Listing, WayCounts, WayOutcome, WayReceiver};
use broker_core::router::Message;
use broker_core::routing_dry_run::{Probe, RouteReceiver};
use broker_core::types::Millis;
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::convert::{matches_search, parse_qos, plain_publish};
use super::page::{Page, Row};
use super::shared_subscriptions::share_name;
use super::subscriptions::Brokers;
use super::{AdminContext, ApiError, invalid};
use crate::paging::LIMIT_MAX;
use crate::peer_query::{PeerQuery, query_all};
use crate::worker_queries::scan;

/// An admitted message. Its payload stays on the broker that was called.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Receivers {
    pub(super) topic: String,
    pub(super) qos: u8,
    pub(super) payload_bytes: usize,
    pub(super) publisher: String,
    pub(super) is_state_full: bool,
    pub(super) search: Option<String>,
    pub(super) limit: usize,
}

/// The receivers found in one or more session stores.
#[derive(Serialize, Deserialize)]
pub(super) struct Found {
    sessions: Listing<WayReceiver>,
    /// Not counted yet: a group's outcome is known only after all stores have responded.
    groups: Listing<WayReceiver>,
    counts: WayCounts,
}

impl Row for WayReceiver {
    type Key = (Option<WayOutcome>, String);

    fn key(&self) -> Self::Key {
        match self.group {
            Some(_) => (None, self.filter.clone()),
            None => (Some(self.outcome), self.client_id.clone().unwrap_or_default()),
        }
    }

    fn bytes(&self) -> usize {
        let names = [&self.client_id, &self.group].into_iter().flatten().map(String::len);
        self.filter.len() + self.why.len() + names.sum::<usize>()
    }

    /// A group keeps its eligible members and their best outcome.
    fn absorb(&mut self, other: Self) {
        match member_rank(&other).cmp(&member_rank(self)) {
            Ordering::Greater => *self = other,
            Ordering::Equal if self.group.is_some() => {
                let candidates = self.candidates + other.candidates;
                if other.outcome > self.outcome {
                    *self = other;
                }
                (self.candidates, self.client_id, self.broker) = (candidates, None, None);
            }
            _ => {}
        }
    }
}

/// Only the highest-ranked members are eligible. An engine prefers connected members even if their
/// queues are full, whereas the replicated state skips them.
fn member_rank(member: &WayReceiver) -> u8 {
    match member.outcome {
        WayOutcome::Denied => 0,
        WayOutcome::Dropped if member.durable || !member.connected => 1,
        _ if !member.connected => 2,
        _ => 3,
    }
}

const fn count_outcome(counts: &mut WayCounts, outcome: WayOutcome) {
    *match outcome {
        WayOutcome::Delivered => &mut counts.delivered,
        WayOutcome::Queued => &mut counts.queued,
        WayOutcome::Dropped => &mut counts.dropped,
        WayOutcome::Denied => &mut counts.denied,
    } += 1;
}

struct Search {
    search: Option<String>,
    brokers: Brokers,
    sessions: Page<WayReceiver>,
    groups: Page<WayReceiver>,
    counts: WayCounts,
}

impl Search {
    fn visit(&mut self, RouteReceiver { session, filter, qos, outcome: fate }: RouteReceiver<'_>) {
        let (group, outcome) = (share_name(filter), fate.to_api_outcome());
        let page = match group {
            Some(_) => &mut self.groups,
            None => {
                count_outcome(&mut self.counts, outcome);
                let key = (Some(outcome), session.client_id);
                let is_past = self.sessions.end().is_some_and(|end| key > (end.0, &*end.1));
                if is_past || !matches_search(self.search.as_deref(), &[session.client_id]) {
                    return;
                }
                &mut self.sessions
            }
        };
        page.insert_if_fits(WayReceiver {
            client_id: Some(session.client_id.to_owned()),
            broker: self.brokers.session_owner(session),
            filter: filter.to_owned(),
            group: group.map(str::to_owned),
            candidates: 1,
            connected: session.is_connected,
            durable: session.is_durable,
            qos: qos.as_u8(),
            outcome,
            why: fate.to_string(),
        });
    }

    fn finish(self) -> Found {
        let (sessions, groups) = (self.sessions.finish(), self.groups.finish());
        Found { sessions, groups, counts: self.counts }
    }
}

impl Receivers {
    /// Finds and counts matching groups and sessions across the cluster.
    pub(super) async fn find(
        self,
        context: &AdminContext,
        actor: &Actor,
    ) -> Result<Gathered<(Listing<WayReceiver>, WayCounts)>, ApiError> {
        let (probe, mut search) = (self.build_probe(context)?, self.new_search(context));
        let (store, policy) = (context.raft.state(), context.raft.policy().borrow().policy.clone());
        let now = context.raft.now();
        let absent = spawn_blocking(move || {
            store.visit_offline_receivers(now, &probe, &policy, &mut |one| search.visit(one));
            search.finish()
        });
        let (parts, absent) = (query_all(context, actor, self.clone()).await?, absent.await?);
        Ok(parts
            .merge_with(|parts| self.to_listing(self.merged(parts.into_values().chain([absent])))))
    }

    fn to_listing(&self, found: Found) -> (Listing<WayReceiver>, WayCounts) {
        let Found { sessions, groups, mut counts } = found;
        let mut items = groups.items;
        for group in &mut items {
            count_outcome(&mut counts, group.outcome);
            group.why = match (group.outcome >= WayOutcome::Queued, group.candidates) {
                (false, _) => format!("no member receives it: {}", group.why),
                (true, 1) => format!("this member is the only choice: {}", group.why),
                (true, count) => format!("one of {count} members receives it: {}", group.why),
            };
        }
        items.retain(|group| {
            let client_id = group.client_id.as_deref().unwrap_or_default();
            matches_search(self.search.as_deref(), &[&group.filter, client_id])
        });
        items.extend(sessions.items);
        (Listing { items, more: groups.more || sessions.more }, counts)
    }

    fn build_probe(&self, context: &AdminContext) -> Result<Probe, ApiError> {
        let payload = vec![0; self.payload_bytes];
        let publish = plain_publish(&self.topic, parse_qos(self.qos)?, false, &payload);
        Ok(Probe {
            message: Message::new(&publish, Millis::NEVER).map_err(|e| invalid(e.to_string()))?,
            publisher: self.publisher.clone(),
            limits: context.raft.session_limits(),
            is_state_full: self.is_state_full,
        })
    }

    fn new_search(&self, context: &AdminContext) -> Search {
        Search {
            search: self.search.clone(),
            brokers: Brokers::of(context),
            sessions: Page::new(self.limit),
            groups: Page::new(LIMIT_MAX),
            counts: WayCounts::default(),
        }
    }

    fn merged(&self, parts: impl Iterator<Item = Found>) -> Found {
        let (mut sessions, mut groups, mut counts) = (Vec::new(), Vec::new(), WayCounts::default());
        for part in parts {
            sessions.push(part.sessions);
            groups.push(part.groups);
            counts.delivered += part.counts.delivered;
            counts.queued += part.counts.queued;
            counts.dropped += part.counts.dropped;
            counts.denied += part.counts.denied;
        }
        let sessions = Page::merged(self.limit, sessions);
        Found { sessions, groups: Page::merged(LIMIT_MAX, groups), counts }
    }
}

impl PeerQuery for Receivers {
    const NAME: &'static str = "messages-receivers";
    type Part = Found;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Found, ApiError> {
        let probe = Arc::new(self.build_probe(context)?);
        let new = |_| (Arc::clone(&probe), self.new_search(context));
        let searches = scan(&context.workers, 0, new, |inspector, now, (probe, search), from| {
            inspector.visit_receivers(now, probe, from, &mut |one| search.visit(one))
        });
        Ok(self.merged(searches.await?.into_iter().map(|(_, search)| search.finish())))
    }
}
