//! Routes that list and delete subscriptions.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use broker_admin_api::{
    EntryDeleted, Gathered, Listing, Reason, SubscriberSummary, SubscriptionDetail,
    SubscriptionKey, SubscriptionQuery, SubscriptionSummary,
};
use broker_core::admin_scan::{SessionInfo, SubscriptionInfo, SubscriptionVisitor, covers_topic};
use broker_core::state::Operation;
use broker_core::types::NodeId;
use broker_policy::realm::login_name;
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use broker_records::audit::truncate;
use serde::{Deserialize, Serialize};

use super::convert::{check_topic, matches_search};
use super::page::{Page, Row};
use super::{AdminContext, ApiError, audit, commit};
use crate::paging::page_size;
use crate::peer_query::{PeerQuery, query_all};
use crate::route_definition::{Answer, Call};
use crate::worker_queries::{command, scan};

/// Interval and number of polls for an engine's proposal to be applied.
const LOOK_PAUSE: Duration = Duration::from_millis(20);
const LOOKS_MAX: usize = 400;

/// The names of the brokers.
#[derive(Clone)]
pub(super) struct Brokers {
    own: String,
    members: BTreeMap<NodeId, String>,
}

impl Brokers {
    pub(super) fn of(context: &AdminContext) -> Self {
        let members = context.raft.status().members.into_iter().map(|one| (one.node, one.name));
        Self { own: context.links.name().to_owned(), members: members.collect() }
    }

    /// The broker that has a session's connection, or the session in its memory.
    pub(super) fn session_owner(&self, holder: SessionInfo<'_>) -> Option<String> {
        match holder.node {
            Some(node) => self.members.get(&node).cloned(),
            None => (holder.is_connected || !holder.is_durable).then(|| self.own.clone()),
        }
    }

    pub(super) fn subscriber(&self, holder: SessionInfo<'_>) -> SubscriberSummary {
        SubscriberSummary {
            client_id: holder.client_id.to_owned(),
            username: login_name(holder.username).map(str::to_owned),
            broker: self.session_owner(holder),
            connected: holder.is_connected,
            durable: holder.is_durable,
        }
    }
}

pub(super) fn text_bytes(subscriber: &SubscriberSummary) -> usize {
    subscriber.client_id.len() + subscriber.username.as_ref().map_or(0, String::len)
}

impl Row for SubscriptionSummary {
    type Key = (String, String);

    fn key(&self) -> Self::Key {
        (self.subscriber.client_id.clone(), self.subscription.filter.clone())
    }

    fn bytes(&self) -> usize {
        text_bytes(&self.subscriber) + self.subscription.filter.len()
    }
}

struct Search {
    query: SubscriptionQuery,
    brokers: Brokers,
    page: Page<SubscriptionSummary>,
}

impl Search {
    fn new(context: &AdminContext, query: &SubscriptionQuery, limit: usize) -> Self {
        Self { query: query.clone(), brokers: Brokers::of(context), page: Page::new(limit) }
    }
}

impl SubscriptionVisitor for Search {
    fn visit(&mut self, SubscriptionInfo { session, filter, options, .. }: SubscriptionInfo<'_>) {
        let SubscriptionQuery { search, topic, after, .. } = &self.query;
        let (key, username) = ((session.client_id, filter), login_name(session.username));
        if after.as_ref().is_none_or(|after| key > (&*after.client_id, &*after.filter))
            && topic.as_ref().is_none_or(|topic| covers_topic(filter, topic))
            && matches_search(search.as_deref(), &[filter, key.0, username.unwrap_or_default()])
        {
            let subscription = SubscriptionDetail {
                filter: filter.to_owned(),
                qos: options.qos.as_u8(),
                no_local: options.no_local,
                retain_as_published: options.retain_as_published,
            };
            let subscriber = self.brokers.subscriber(session);
            self.page.insert_if_fits(SubscriptionSummary { subscriber, subscription });
        }
    }

    fn is_done_at(&self, client_id: &str) -> bool {
        self.page.end().is_some_and(|(last, _)| client_id > last.as_str())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct List(SubscriptionQuery);

impl PeerQuery for List {
    const NAME: &'static str = "subscriptions-list";
    type Part = Listing<SubscriptionSummary>;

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
    Call(context, actor, query): Call<SubscriptionQuery>,
) -> Answer<Gathered<Listing<SubscriptionSummary>>> {
    check_topic("topic", query.topic.as_deref())?;
    let (limit, store) = (page_size(query.limit)?, context.raft.state());
    let first = query.after.as_ref().map(|after| after.client_id.clone()).unwrap_or_default();
    let mut search = Search::new(&context, &query, limit);
    let durable = spawn_blocking(move || {
        store.visit_subscriptions(&first, &mut search);
        search.page.finish()
    });
    let (parts, durable) = (query_all(&context, &actor, List(query)).await?, durable.await?);
    Ok(Json(parts.merge_with(|parts| Page::merged(limit, parts.into_values().chain([durable])))))
}

/// Peer query that deletes a subscription of a session held by an engine.
#[derive(Serialize, Deserialize)]
pub(super) struct Delete(SubscriptionKey);

impl PeerQuery for Delete {
    const NAME: &'static str = "subscriptions-delete";
    type Part = bool;

    async fn answer(self, context: &AdminContext, actor: &Actor) -> Result<bool, ApiError> {
        for worker in context.workers.iter() {
            let SubscriptionKey { client_id, filter } = self.0.clone();
            let deleted = command(worker, move |engine, now, _| {
                engine.delete_subscription(now, &client_id, &filter)
            });
            if deleted.await? {
                audit_deletion(actor, &self.0);
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// For a connected client, the engine deletes the subscription: its router has a copy, and only it
/// tracks which group messages were already sent.
pub(super) async fn delete(
    Call(context, actor, key): Call<SubscriptionKey>,
) -> Answer<EntryDeleted> {
    let (client_id, filter, store) = (&*key.client_id, &*key.filter, context.raft.state());
    let parts = query_all(&context, &actor, Delete(key.clone())).await?;
    let deleted = parts.by_broker.values().any(|deleted| *deleted);
    let unavailable = |why: String| Err(ApiError::new(Reason::Unavailable, why));
    for _ in 0..LOOKS_MAX {
        match (store.is_subscriber_connected(client_id, filter), parts.unresponsive.first()) {
            (Some(true), _) if deleted => tokio::time::sleep(LOOK_PAUSE).await,
            (Some(false), _) => {
                if !deleted {
                    audit_deletion(&actor, &key);
                }
                return match commit(&context, &Operation::DeleteSubscription { client_id, filter })
                    .await?
                {
                    true => Ok(Json(EntryDeleted { deleted: true })),
                    false => unavailable("the session has just changed: try again".to_owned()),
                };
            }
            (_, Some(silent)) if !deleted => {
                let (broker, reason) = (&silent.broker, &silent.reason);
                return unavailable(format!(
                    "the client may be on the broker {broker}, but {reason}"
                ));
            }
            (Some(true), _) => {
                return unavailable("the client is connecting: try again".to_owned());
            }
            (None, _) => return Ok(Json(EntryDeleted { deleted })),
        }
    }
    let message = "the cluster still has the subscription: it has no quorum, or the client has \
                   subscribed again";
    Err(ApiError::new(Reason::Timeout, message))
}

fn audit_deletion(actor: &Actor, SubscriptionKey { client_id, filter }: &SubscriptionKey) {
    audit(
        actor,
        format!("deleted the subscription of {} to {}", truncate(client_id), truncate(filter)),
    );
}
