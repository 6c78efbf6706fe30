//! Route that reads a page of stream messages.

use std::time::{Duration, Instant};

use axum::Json;
use broker_admin_api::{AdminRole, Payload, StreamMessage, StreamPage, StreamQuery};
use broker_core::feed::Stamp;
use broker_core::state::streams::Item;

use super::scan::Scan;
use crate::caller::Caller;
use crate::messages::convert::{summary, user_properties};
use crate::paging::page_size;
use crate::route_definition::{Answer, Call};

/// A page ends with the message that reaches this size.
pub(super) const PAGE_BYTES: usize = 4 << 20;
/// A page ends after this time, even without a match.
pub(super) const SEARCH_TIME: Duration = Duration::from_secs(2);

pub(super) async fn read(
    Call(context, caller, query): Call<StreamQuery, Caller>,
) -> Answer<StreamPage> {
    let (limit, scan) = (page_size(query.limit)?, Scan::of(&context, &query.name, query.filter)?);
    let ids = scan.range(query.start.as_deref(), query.end.as_deref())?;
    let may_look = caller.role > AdminRole::Viewer;
    let shown_bytes = may_look.then_some(query.payload_bytes_max.unwrap_or(usize::MAX));
    if may_look {
        scan.audit(caller.actor(), "the messages");
    }
    let page = scan.run_blocking(move |scan| {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        let stop = scan.visit_messages(&ids, Some(Instant::now() + SEARCH_TIME), |item| {
            let has_room = messages.len() < limit && bytes < PAGE_BYTES;
            if has_room {
                let message = message(item, shown_bytes);
                bytes += item.bytes() + name_bytes(&message);
                messages.push(message);
            }
            has_room
        })?;
        let unread = stop.map_or(ids.end.max(ids.start), |(id, _)| id);
        Ok(StreamPage {
            messages,
            next: unread.saturating_sub(1).to_string(),
            more: stop.is_some(),
        })
    });
    page.await.map(Json)
}

pub(super) fn name_bytes(message: &StreamMessage) -> usize {
    message.client_id.len() + message.username.as_ref().map_or(0, String::len)
}

/// Without `shown_bytes` it has neither payload nor properties.
pub(super) fn message(item: Item<'_>, shown_bytes: Option<usize>) -> StreamMessage {
    let Stamp { client_id, username, .. } = item.stamp();
    let publish = item.as_publish();
    let shown = publish.as_ref().zip(shown_bytes);
    StreamMessage {
        id: item.id,
        client_id,
        username,
        summary: summary(&item.to_message()),
        payload: shown.map(|(it, bytes)| Payload::of(it.payload, bytes)),
        content_type: shown.and_then(|(it, _)| it.properties.content_type).map(str::to_owned),
        user_properties: shown.map(|(it, _)| user_properties(&it.properties)).unwrap_or_default(),
    }
}
