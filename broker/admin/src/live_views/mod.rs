//! Live views: packet traces, watched topic filters and the topic tree.
//!
//! A poll goes to every broker, where [`collector`] renews the view's lease, installs taps on the
//! workers and collects their captures. `views` and `tree` are pure.

mod collector;
mod tree;
mod views;

#[cfg(test)]
mod tree_test;

use std::collections::BTreeMap;

use axum::Json;
use broker_admin_api::AdminRole::{Operator, Viewer};
use broker_admin_api::{
    Gathered, Reason, TopicTree, TraceEvent, TracePage, TraceRequest, TreeRequest, WatchPage,
    WatchRequest, WatchedMessage, path,
};
use broker_core::capture::{Subject, TapEntry};
use broker_core::topic::{is_shared, validate_filter};
use broker_policy::{Policy, RecordKey};
use broker_process::blocking::spawn_blocking;
use broker_process::wall_clock;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

pub(super) use collector::CollectorHandle;
use collector::{Part, Read};
use tree::TreeQuery;
use views::ViewSpec;

use super::AdminContext;
use super::api_error::ApiError;
use super::caller::Caller;
use super::peer_query::{PeerQuery, PeerResponses, QueryHandler, query_all};
use super::record_edits::invalid;
use super::route_definition::{Answer, Call, Route, post};

const ID_BYTES_MAX: usize = 64;
const OPEN_MAX: usize = 100;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Viewer, path::TRACES_POLL, trace, "Polls a packet trace of a client or topic."),
        post(Operator, path::MESSAGES_WATCH, watch, "Polls live messages on a topic filter."),
        post(Viewer, path::TOPICS_TREE, topics, "Polls the live topic tree."),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Poll>()]
}

/// The next ring buffer sequence number, by broker name.
type Cursor = BTreeMap<String, u64>;

#[derive(Serialize, Deserialize)]
struct Poll {
    wish: ViewSpec,
    cursor: Cursor,
    tree: Option<TreeQuery>,
}

impl PeerQuery for Poll {
    const NAME: &'static str = "live-view";
    type Part = Part;

    async fn answer(self, context: &AdminContext, actor: &Actor) -> Result<Part, ApiError> {
        let from = self.cursor.get(context.links.name()).copied();
        let read = self.tree.map_or(Read::From(from), Read::Tree);
        context.live.poll_view(context, actor, self.wish, read).await
    }
}

/// Validates and audits a view locally, then polls all brokers.
async fn poll(
    context: &AdminContext,
    caller: &Caller,
    poll: Poll,
) -> Result<PeerResponses<Part>, ApiError> {
    let ViewSpec { id, has_payloads, .. } = &poll.wish;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if !(1..=ID_BYTES_MAX).contains(&id.len()) || !id.bytes().all(is_plain) {
        return Err(invalid(format!("id: must be 1 to {ID_BYTES_MAX} letters, digits, - or _")));
    }
    if *has_payloads && caller.role < Operator {
        let message = "payloads need the role operator: retry without them";
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    let actor = caller.actor();
    context.live.poll_view(context, &actor, poll.wish.clone(), Read::Nothing).await?;
    query_all(context, &actor, poll).await
}

fn validated_filter(filter: String) -> Result<String, ApiError> {
    validate_filter(&filter).map_err(|problem| invalid(problem.to_string()))?;
    match is_shared(&filter) {
        true => Err(invalid("no topic begins with $share: use the filter after the share name")),
        false => Ok(filter),
    }
}

/// When the view ends, in Unix seconds, and whether it has ended.
fn view_expiry(parts: &BTreeMap<String, Part>) -> (u64, bool) {
    let ends_at = parts.values().map(|part| wall_clock::to_unix_ms(part.ends_at_ms) / 1000).min();
    (ends_at.unwrap_or_default(), parts.values().any(|part| part.has_ended))
}

/// Entries from all brokers, oldest first, with the page metadata.
async fn read_next_page(
    context: &AdminContext,
    caller: &Caller,
    wish: ViewSpec,
    cursor: Option<String>,
) -> Result<Gathered<(Vec<(String, TapEntry)>, TracePage)>, ApiError> {
    let cursor = cursor.map(|text| serde_json::from_str::<Cursor>(&text)).transpose();
    let cursor = cursor.map_err(|_| invalid("cursor: use the last response's, or omit it"))?;
    let mut cursor = cursor.unwrap_or_default();
    let parts = poll(context, caller, Poll { wish, cursor: cursor.clone(), tree: None }).await?;
    // Keep an unresponsive broker's position, to resume when it recovers.
    cursor.retain(|broker, _| parts.unresponsive.iter().any(|silent| silent.broker == *broker));
    Ok(parts.merge_with(|given| {
        let ((ends_at, ended), mut entries, mut dropped) = (view_expiry(&given), Vec::new(), 0);
        for (broker, Part { page, .. }) in given {
            entries.extend(page.seen.into_iter().map(|seen| (broker.clone(), seen)));
            dropped += page.dropped;
            cursor.insert(broker, page.next);
        }
        entries.sort_by_key(|(_, seen)| seen.at_ms());
        let cursor = serde_json::to_string(&cursor).unwrap_or_default();
        (entries, TracePage { events: Vec::new(), cursor, dropped, ends_at, ended })
    }))
}

async fn trace(
    Call(context, caller, body): Call<TraceRequest, Caller>,
) -> Answer<Gathered<TracePage>> {
    let TraceRequest { id, client_id, topic, payloads, cursor } = body;
    let subject = match (client_id, topic) {
        (Some(id), None) if (1..=usize::from(u16::MAX)).contains(&id.len()) => Subject::Client(id),
        (Some(_), None) => return Err(invalid("client_id: must be 1 to 65,535 bytes")),
        (None, Some(filter)) => Subject::Topic(validated_filter(filter)?),
        _ => return Err(invalid("specify either client_id or topic")),
    };
    let wish = ViewSpec { id, subject, has_payloads: payloads };
    let Gathered { answer: (entries, page), silent } =
        read_next_page(&context, &caller, wish, cursor).await?;
    let policy = context.records.current();
    let event = |(broker, seen)| match seen {
        TapEntry::Event(event) => {
            let origin = event.role.as_deref().and_then(|role| origin_of(&policy, role));
            Some(TraceEvent { broker, origin, at_ms: wall_clock::to_unix_ms(event.at_ms), ..event })
        }
        TapEntry::Message(_) => None,
    };
    let events = entries.into_iter().filter_map(event).collect();
    Ok(Json(Gathered { answer: TracePage { events, ..page }, silent }))
}

/// The role's object or file, or else its owner.
fn origin_of(policy: &Policy, role: &str) -> Option<String> {
    let of = policy.records().ownership(&RecordKey::role(role))?;
    Some(if of.origin.is_empty() { of.owner.to_string() } else { of.origin })
}

async fn watch(
    Call(context, caller, body): Call<WatchRequest, Caller>,
) -> Answer<Gathered<WatchPage>> {
    let WatchRequest { id, filter, cursor } = body;
    let wish =
        ViewSpec { id, subject: Subject::Messages(validated_filter(filter)?), has_payloads: true };
    let Gathered { answer: (entries, page), silent } =
        read_next_page(&context, &caller, wish, cursor).await?;
    let message = |(broker, seen)| match seen {
        TapEntry::Message(message) => {
            Some(WatchedMessage { broker, at_ms: wall_clock::to_unix_ms(message.at_ms), ..message })
        }
        TapEntry::Event(_) => None,
    };
    let messages = entries.into_iter().filter_map(message).collect();
    let TracePage { cursor, dropped, ends_at, ended, .. } = page;
    Ok(Json(Gathered { answer: WatchPage { messages, cursor, dropped, ends_at, ended }, silent }))
}

async fn topics(
    Call(context, caller, body): Call<TreeRequest, Caller>,
) -> Answer<Gathered<TopicTree>> {
    let TreeRequest { id, open, search, payloads } = body;
    if open.len() > OPEN_MAX {
        return Err(invalid(format!("open: must have at most {OPEN_MAX} topics")));
    }
    let search = search.filter(|text| !text.is_empty());
    let query = TreeQuery { open: open.into_iter().collect(), search };
    let wish = ViewSpec { id, subject: Subject::AllTopics, has_payloads: payloads };
    let question = Poll { wish, cursor: Cursor::new(), tree: Some(query.clone()) };
    let parts = poll(&context, &caller, question).await?;
    let joined = move || {
        parts.merge_with(|given| {
            let (ends_at, ended) = view_expiry(&given);
            let trees = given.into_values().filter_map(|part| part.tree).filter(|_| !ended);
            let mut tree = tree::merge_trees(trees, &query);
            for node in &mut tree.nodes {
                node.last_at_ms = wall_clock::to_unix_ms(node.last_at_ms);
                node.last
                    .iter_mut()
                    .for_each(|last| last.at_ms = wall_clock::to_unix_ms(last.at_ms));
            }
            TopicTree { ends_at, ended, since_ms: wall_clock::to_unix_ms(tree.since_ms), ..tree }
        })
    };
    Ok(Json(spawn_blocking(joined).await?))
}
