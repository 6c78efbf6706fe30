//! Routes for retained messages, which are replicated to every broker.

use axum::Json;
use broker_admin_api::{
    EntryDeleted, Listing, MessageContent, MessageSummary, RetainedQuery, RetainedRequest,
};
use broker_core::cluster_state::{Command, RetainedStore};
use broker_core::router::Message;
use broker_core::topic::matches;
use broker_core::types::Millis;
use broker_process::blocking::spawn_blocking;
use broker_records::audit::truncate;

use super::audit;
use super::convert::{check_filter, content, matches_search, summary};
use super::page::{Page, Row};
use crate::paging::page_size;
use crate::route_definition::{Answer, Call};

impl Row for MessageSummary {
    type Key = String;

    fn key(&self) -> String {
        self.topic.clone()
    }

    fn bytes(&self) -> usize {
        self.topic.len()
    }
}

pub(super) async fn list(
    Call(context, _, query): Call<RetainedQuery>,
) -> Answer<Listing<MessageSummary>> {
    check_filter(query.filter.as_deref())?;
    let (limit, store, now) =
        (page_size(query.limit)?, context.raft.retained(), context.raft.now());
    Ok(Json(spawn_blocking(move || search(&store, query, limit, now)).await?))
}

fn search(
    store: &RetainedStore,
    query: RetainedQuery,
    limit: usize,
    now: Millis,
) -> Listing<MessageSummary> {
    let (terms, mut page) = ((query.filter.as_deref(), query.search.as_deref()), Page::new(limit));
    matching(store, terms, query.after, now, |message| {
        page.insert_if_fits(summary(message));
        page.end().is_none()
    });
    page.finish()
}

/// Visits the messages that match a filter and a search term. Stops after the batch in which `visit`
/// returns false.
pub(crate) fn matching(
    store: &RetainedStore,
    (filter, search): (Option<&str>, Option<&str>),
    mut after: Option<String>,
    now: Millis,
    mut visit: impl FnMut(&Message) -> bool,
) {
    let mut wants_more = true;
    while wants_more {
        let portion = store.page_after(filter, after.as_deref());
        let Some(last) = portion.last() else { break };
        after = Some(last.topic().to_owned());
        for message in portion.iter().filter(|message| message.expires_at() > now) {
            let topic = message.topic();
            if filter.is_none_or(|filter| matches(filter, topic))
                && matches_search(search, &[topic])
            {
                wants_more &= visit(message);
            }
        }
    }
}

pub(super) async fn read(
    Call(context, actor, body): Call<RetainedRequest>,
) -> Answer<Option<MessageContent>> {
    let RetainedRequest { topic } = body;
    let message = context.raft.retained().message(&topic);
    let Some(message) = message.filter(|message| message.expires_at() > context.raft.now()) else {
        return Ok(Json(None));
    };
    audit(&actor, format!("read the retained message of {}", truncate(&topic)));
    Ok(Json(spawn_blocking(move || content(&message)).await?))
}

/// Subscribers get nothing, unlike with an empty retained message.
pub(super) async fn delete(
    Call(context, actor, body): Call<RetainedRequest>,
) -> Answer<EntryDeleted> {
    let RetainedRequest { topic } = body;
    let deleted = context.raft.retained().message(&topic).is_some();
    if deleted {
        audit(&actor, format!("deleted the retained message of {}", truncate(&topic)));
        let removal = Command::DeleteRetained(topic.into());
        let proposed = context.raft.propose(&removal).await?;
        context.raft.wait_applied_everywhere(proposed.log_index).await;
    }
    Ok(Json(EntryDeleted { deleted }))
}
