//! Fills a rule's queue from its source stream.
//!
//! Such a feed has no filters, so historical and live messages take the same path. Its first member
//! proposes each batch (window) together with the new stream position. Only the first proposal for
//! a position takes effect.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use broker_backoff::Backoff;
use broker_cluster::streams::Streams;
use broker_config::{RuleSpec, RuleStream};
use broker_core::feed::{FeedError, FeedPosition};
use broker_core::state::feeds::{FeedFill, FeedOperation};
use broker_core::state::streams::{Page, Read};
use broker_core::state::{Operation, OperationOutcome, ReplicatedState};
use broker_integration_spec::RuleRecord;
use broker_sql::Query;
use tokio::time::sleep;

use crate::integrations::streams::{describe_error, resume_position};
use crate::integrations::thread::{BACKOFF, Context};

/// The queue is filled up to this size, which keeps a rule's batches busy.
const QUEUE_BYTES: u64 = 4 << 20;
/// Maximum window size, unless it contains a single message.
const WINDOW_BYTES: u64 = 256 << 10;
/// Under disk pressure, the queue holds one window of this size.
const DISK_PRESSURE_WINDOW_BYTES: u64 = 16 << 10;
/// The approximate size of a stamp, excluding the publisher's names.
const STAMP_BYTES: usize = 64;
/// Maximum pages read per window. Pages at the end of a stream are short.
const WINDOW_PAGES: usize = 16;
/// The backoff while the queue is full.
const ROOM_POLL: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(200));
/// The delay at the end of the stream, which batches live messages into fewer Raft entries.
const LINGER: Duration = Duration::from_millis(20);

/// Copies messages from a stream to one rule's queue.
pub(super) struct Filler<'a> {
    context: &'a Context,
    spec: &'a RuleSpec,
    source: &'a RuleStream,
    feed: String,
    state: Arc<ReplicatedState>,
    streams: Streams,
}

/// The capacity available for a window.
#[derive(Clone, Copy)]
struct Capacity {
    messages: u64,
    bytes: u64,
}

impl<'a> Filler<'a> {
    /// `None` for a rule without a stream.
    pub(super) fn for_rule(context: &'a Context, spec: &'a RuleSpec) -> Option<Self> {
        let (source, feed) = (spec.stream.as_ref()?, context.health.key.feed());
        let (state, streams) = (context.env.raft.state(), context.env.feeds.streams());
        Some(Self { context, spec, source, feed, state, streams })
    }

    /// The feed's stream position, which is reset if the configured start has changed.
    pub(super) async fn position(&self) -> Result<FeedPosition, String> {
        let RuleStream { name: stream, start } = self.source;
        let stored = || self.state.feeds().stream_position(&self.feed);
        let is_own =
            |position: &FeedPosition| position.stream == *stream && position.start == *start;
        let (from, raft) = (stored(), &self.context.env.raft);
        if !from.as_ref().is_some_and(is_own)
            && let Some(serial) = self.policy_serial()
            && from.as_ref().is_none_or(|position| position.serial < serial)
        {
            let last_id = self.streams.store().bounds(stream).map_or(0, |it| it.last_id);
            let least_id = self.state.time().start_id(self.source.start(), raft.now());
            let least_id = least_id.unwrap_or(last_id + 1);
            let (stream, start) = (stream.clone(), start.clone());
            let to = FeedPosition { stream, start, serial, least_id, next: None };
            self.commit(FeedFill { from, to, missed: 0, messages: Vec::new() })
                .await
                .map_err(describe_error)?;
        }
        stored().filter(is_own).ok_or_else(|| "the rule's start position is changing".to_owned())
    }

    /// The serial of this broker's records, if they still have this start.
    fn policy_serial(&self) -> Option<u64> {
        let policy = Arc::clone(&self.context.env.raft.policy().borrow().policy);
        let RuleRecord(newest) = policy.get(&self.spec.name)?;
        (newest.stream == self.spec.stream).then(|| policy.serial())
    }

    /// Queues the messages that match `query`, until the future is dropped.
    pub(super) async fn run(&self, query: &Query) -> Infallible {
        let (mut problem, mut backoff) = (self.context.health.new_problem_slot(), BACKOFF);
        loop {
            match self.enqueue_window(query, || problem.clear()).await {
                Ok(()) => backoff = BACKOFF,
                Err(reason) => {
                    problem.set(reason);
                    sleep(backoff.next_delay()).await;
                }
            }
        }
    }

    /// Queues one window. It calls `is_well` before it waits for messages.
    async fn enqueue_window(&self, query: &Query, is_well: impl FnOnce()) -> Result<(), String> {
        let (capacity, name) = (self.free_capacity().await, &self.source.name);
        let from = self.position().await?;
        let next = resume_position(self.streams.store(), &from);
        let (incarnation, first) = next.ok_or_else(|| format!("there is no stream {name:?}"))?;
        is_well();
        let Some((kept, pages)) = self.read_pages(incarnation, first).await else { return Ok(()) };
        let mut end = pages.last().map_or(kept, Page::end);
        let (mut messages, mut bytes) = (Vec::new(), 0);
        let items = pages.iter().flat_map(Page::iter);
        for item in items.filter(|it| it.id >= from.least_id && query.matches_topic(it.topic())) {
            let stamp = item.stamp();
            let names = stamp.client_id.len() + stamp.username.as_ref().map_or(0, String::len);
            bytes += (item.bytes() + names + STAMP_BYTES) as u64;
            if messages.len() as u64 >= capacity.messages
                || bytes > capacity.bytes && !messages.is_empty()
            {
                end = item.offset;
                break;
            }
            messages.push((stamp, item.form()));
        }
        let is_at_end = self.streams.store().bounds(name).is_none_or(|it| it.end <= end);
        // Messages that expired before the first read do not count as missed.
        let missed = if from.next == next { kept - first } else { 0 };
        let to = FeedPosition { next: Some((incarnation, end)), ..from.clone() };
        let filled = self.commit(FeedFill { from: Some(from), to, missed, messages }).await;
        filled.map_err(|error| match error {
            FeedError::TooLarge => {
                "the stream's next message is too large for the Raft log: start after it".to_owned()
            }
            other => other.to_string(),
        })?;
        if is_at_end {
            sleep(LINGER).await;
        }
        Ok(())
    }

    async fn free_capacity(&self) -> Capacity {
        let (limits, mut pauses) = (self.spec.queue, ROOM_POLL);
        loop {
            let lag = self.state.feeds().lag(&self.feed).unwrap_or_default();
            let messages = limits.messages_max.saturating_sub(lag.messages);
            let bytes = limits.bytes_max.saturating_sub(lag.bytes).min(WINDOW_BYTES);
            let bytes = match self.state.is_disk_low() {
                true if lag.messages > 0 => 0,
                true => bytes.min(DISK_PRESSURE_WINDOW_BYTES),
                false => bytes,
            };
            if messages > 0 && bytes > 0 && lag.bytes < QUEUE_BYTES {
                return Capacity { messages, bytes };
            }
            sleep(pauses.next_delay()).await;
        }
    }

    /// Waits for a page, and adds the following pages already loaded. Also returns the first
    /// offset, which retention may have advanced. `None` if the stream was deleted.
    async fn read_pages(&self, incarnation: u64, mut offset: u64) -> Option<(u64, Vec<Page>)> {
        let name = &self.source.name;
        let page = loop {
            match self.streams.read_or_wait(name, offset).await {
                Read::Page(page) => break page,
                Read::Overtaken(next) => offset = next,
                Read::End | Read::Loading | Read::Gone => return None,
            }
        };
        let now = self.context.env.raft.now();
        let behind = |page: &Page| match self.streams.store().read(name, page.end(), now) {
            Read::Page(page) => Some(page),
            _ => None,
        };
        let pages = Vec::from_iter(std::iter::successors(Some(page), behind).take(WINDOW_PAGES));
        pages.iter().all(|page| page.incarnation() == incarnation).then_some((offset, pages))
    }

    /// Commits a window. Another broker may win the race, which the feed's position shows.
    async fn commit(&self, fill: FeedFill<'_>) -> Result<(), FeedError> {
        let fill = FeedOperation::Fill { feed: &self.feed, fill: Box::new(fill) };
        match self.streams.propose(&Operation::Feed(fill)).await? {
            OperationOutcome::Done | OperationOutcome::Stale => Ok(()),
            _ => Err(FeedError::Lost),
        }
    }
}
