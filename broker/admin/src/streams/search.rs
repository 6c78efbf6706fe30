//! Route that searches a stream, newest first. Streams are read forwards, so it scans windows from the
//! end.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

use axum::Json;
use broker_admin_api::{AdminRole, Reason, StreamMatches, StreamSearch, contains_term};
use broker_core::state::streams::Item;

use super::read::{PAGE_BYTES, SEARCH_TIME, message, name_bytes};
use super::scan::Scan;
use crate::api_error::ApiError;
use crate::caller::Caller;
use crate::paging::page_size;
use crate::route_definition::{Answer, Call};

/// The approximate size of a window, within [`WINDOW_MESSAGES`].
const WINDOW_BYTES: u64 = 1 << 20;
const WINDOW_MESSAGES: (u64, u64) = (4, 1_024);

struct Search {
    text: String,
    limit: usize,
    /// `None` for a viewer.
    shown_bytes: Option<usize>,
}

pub(super) async fn search(
    Call(context, caller, query): Call<StreamSearch, Caller>,
) -> Answer<StreamMatches> {
    let may_look = caller.role > AdminRole::Viewer;
    if !may_look && !query.text.is_empty() {
        let message = "searching payloads requires the operator role";
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    let (limit, scan) = (page_size(query.limit)?, Scan::of(&context, &query.name, query.filter)?);
    let ids = scan.range(query.start.as_deref(), query.end.as_deref())?;
    let shown_bytes = may_look.then_some(query.payload_bytes_max.unwrap_or(usize::MAX));
    if may_look {
        scan.audit(caller.actor(), "the messages");
    }
    let search = Search { text: query.text, limit, shown_bytes };
    scan.run_blocking(move |scan| search.run(scan, ids)).await.map(Json)
}

impl Search {
    fn run(&self, scan: &Scan, mut ids: Range<u64>) -> Result<StreamMatches, ApiError> {
        let (deadline, mut messages, mut bytes) = (Instant::now() + SEARCH_TIME, Vec::new(), 0);
        let each = (scan.stats.bytes / scan.stats.messages.max(1)).max(1);
        let count = (WINDOW_BYTES / each).clamp(WINDOW_MESSAGES.0, WINDOW_MESSAGES.1);
        while !ids.is_empty() && messages.len() < self.limit && bytes < PAGE_BYTES {
            let window = scan.window_start(&ids, count)..ids.end;
            // The window's newest matches that fit, and the newest one that does not.
            let (mut newest, mut omitted) = (VecDeque::new(), None);
            scan.visit_messages(&window, None, |item| {
                if self.matches_text(item) {
                    let message = message(item, self.shown_bytes);
                    let size = item.bytes() + name_bytes(&message);
                    bytes += size;
                    newest.push_front((message, size));
                }
                while let Some((oldest, size)) = newest.back()
                    && (messages.len() + newest.len() > self.limit || bytes - size >= PAGE_BYTES)
                {
                    (bytes, omitted) = (bytes - size, Some(oldest.id));
                    newest.pop_back();
                }
                true
            })?;
            messages.extend(newest.into_iter().map(|(message, _)| message));
            ids.end = omitted.map_or(window.start, |id| id + 1);
            if Instant::now() >= deadline {
                break;
            }
        }
        Ok(StreamMatches { messages, next: (!ids.is_empty()).then(|| (ids.end - 1).to_string()) })
    }

    fn matches_text(&self, item: Item<'_>) -> bool {
        let has_text = |payload| contains_term(&String::from_utf8_lossy(payload), &self.text);
        self.text.is_empty() || item.as_publish().is_some_and(|it| has_text(it.payload))
    }
}
