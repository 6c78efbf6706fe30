//! Scans a range of a stream on a blocking thread.

use std::ops::Range;
use std::time::{Duration, Instant};

use broker_admin_api::Reason;
use broker_cluster::streams::Streams;
use broker_config::stream_address::Start;
use broker_core::state::streams::{Item, Read, StreamStats};
use broker_core::time::ClusterTime;
use broker_core::topic::matches;
use broker_core::types::Millis;
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use broker_records::audit::{PendingAuditEntry, truncate};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::AdminContext;
use crate::api_error::ApiError;
use crate::messages::convert::check_filter;
use crate::record_edits::invalid;

/// Timeout for loading a chunk from disk or a peer.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Limits concurrent scans.
static TURNS: Semaphore = Semaphore::const_new(2);

/// A snapshot of the stream messages that match a filter.
pub(super) struct Scan {
    streams: Streams,
    runtime: Handle,
    name: String,
    filter: Option<String>,
    pub(super) stats: StreamStats,
    pub(super) now: Millis,
}

impl Scan {
    pub(super) fn of(
        context: &AdminContext,
        name: &str,
        filter: Option<String>,
    ) -> Result<Self, ApiError> {
        check_filter(filter.as_deref())?;
        let (streams, now) = (context.kinds.integrations.streams(), context.raft.now());
        let stats = streams.store().stats(name).ok_or_else(|| not_found(name))?;
        Ok(Self { streams, runtime: Handle::current(), name: name.to_owned(), filter, stats, now })
    }

    /// The identifiers between a request's `start` and `end`, up to the newest message.
    pub(super) fn range(
        &self,
        start: Option<&str>,
        end: Option<&str>,
    ) -> Result<Range<u64>, ApiError> {
        let (time, now, new) = (self.time(), self.now, self.stats.bounds.last_id + 1);
        let start = start.map_or(Ok(Start::First), |text| time.check_start(text.parse()?, now));
        let start = start.map_err(|error| invalid(format!("the start is invalid: {error}")))?;
        let end = end.map_or(Ok(Start::New), str::parse);
        let end = end.map_err(|error| invalid(format!("the end is invalid: {error}")))?;
        let id = |start| time.start_id(start, now).unwrap_or(new);
        Ok(id(start)..id(end).min(new))
    }

    pub(super) fn time(&self) -> &ClusterTime {
        self.streams.time()
    }

    /// Notes in the audit trail that the caller reads `what`.
    pub(super) fn audit(&self, actor: Actor, what: &str) {
        let (name, filter) = (&self.name, truncate(self.filter.as_deref().unwrap_or("#")));
        let detail = format!("read {what} of {filter} in the stream {name}");
        broker_services::audit::record_read(PendingAuditEntry::action(actor, detail));
    }

    /// Runs a scan on another thread once a permit is available.
    pub(super) async fn run_blocking<T: Send + 'static>(
        self,
        search: impl FnOnce(&Self) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = TURNS.acquire().await;
        let work = move || {
            let _turn = turn;
            search(&self)
        };
        spawn_blocking(work).await?
    }

    /// Passes messages to `take` until it declines one or `deadline` passes. Returns the ID and
    /// offset at which it stopped, if before the end of `ids`.
    pub(super) fn visit_messages(
        &self,
        ids: &Range<u64>,
        deadline: Option<Instant>,
        mut take: impl FnMut(Item<'_>) -> bool,
    ) -> Result<Option<(u64, u64)>, ApiError> {
        let (mut offset, mut has_moved) = (self.seek(ids.start), false);
        loop {
            let page = match self.read(offset)? {
                Read::Page(page) if page.incarnation() == self.stats.bounds.incarnation => page,
                Read::Page(_) | Read::Gone => return Err(not_found(&self.name)),
                Read::End | Read::Loading => return Ok(None),
                Read::Overtaken(next) => {
                    offset = next;
                    continue;
                }
            };
            let is_late = has_moved && deadline.is_some_and(|at| Instant::now() >= at);
            for item in page.iter().filter(|item| item.id >= ids.start) {
                if item.id >= ids.end {
                    return Ok(None);
                }
                if is_late || self.matches_filter(item) && !take(item) {
                    return Ok(Some((item.id, item.offset)));
                }
                has_moved = true;
            }
            offset = page.end();
        }
    }

    /// The ID at which a window of `ids` begins that ends with the range, and has about `count` messages
    /// on any topic. It is below the range's end.
    pub(super) fn window_start(&self, ids: &Range<u64>, count: u64) -> u64 {
        let offset = self.seek(ids.end).saturating_sub(count);
        let near = self.streams.store().id_near(&self.name, offset);
        let near = near.filter(|id| offset > self.stats.bounds.first && *id < ids.end);
        near.unwrap_or(ids.start).max(ids.start)
    }

    /// Estimates the number of messages in this ID range, on any topic.
    pub(super) fn estimate_count(&self, ids: &Range<u64>) -> u64 {
        self.seek(ids.end).saturating_sub(self.seek(ids.start))
    }

    fn seek(&self, id: u64) -> u64 {
        self.streams.store().seek(&self.name, id).unwrap_or(0)
    }

    fn matches_filter(&self, item: Item<'_>) -> bool {
        item.expires_at > self.now
            && self.filter.as_ref().is_none_or(|filter| matches(filter, item.topic()))
    }

    fn read(&self, offset: u64) -> Result<Read, ApiError> {
        let read = async { timeout(LOAD_TIMEOUT, self.streams.read(&self.name, offset)).await };
        let message = "this broker cannot load part of the stream now: try another broker";
        self.runtime.block_on(read).map_err(|_| ApiError::new(Reason::Unavailable, message))
    }
}

fn not_found(name: &str) -> ApiError {
    ApiError::new(Reason::NotFound, format!("there is no stream {:?}", truncate(name)))
}
