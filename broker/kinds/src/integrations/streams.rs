//! Declares streams in the replicated state, and reports their status.

use broker_admin_api::{
    IntegrationKind, IntegrationStatus, StreamBacklog, StreamGroupStatus, StreamStatus,
};
use broker_cluster::streams::Streams;
use broker_config::stream_address::Start;
use broker_config::{StreamGroup, StreamWhenFull};
use broker_core::feed::{FeedError, FeedPosition};
use broker_core::state::streams::{GroupSpec, GroupStart, StreamSpec, StreamStore};

use super::Integrations;
use super::plan::Plan;

impl Integrations {
    /// A handle to the streams.
    pub fn streams(&self) -> Streams {
        self.env.feeds.streams()
    }

    /// Declares the plan's streams and logs deletions. Returns the active streams.
    pub(super) async fn declare_streams(
        &self,
        serial: u64,
        plan: &Plan,
    ) -> Result<Vec<StreamSpec>, String> {
        let streams = self.streams();
        let before = self.env.raft.state().declared_streams();
        streams.declare(serial, plan.streams(&before)).await.map_err(describe_error)?;
        for gone in before.iter().filter(|it| streams.store().bounds(&it.name).is_none()) {
            tracing::warn!(
                stream = gone.name,
                "deleted a stream because its definition was removed"
            );
        }
        Ok(self.env.raft.state().declared_streams())
    }

    /// The status of each stream, ordered by name.
    pub fn stream_status(&self) -> Vec<IntegrationStatus> {
        let (mut all, streams) = (self.status_of(IntegrationKind::Stream), self.streams());
        let declared = streams.store().specs();
        for status in &mut all {
            let spec = declared.iter().find(|spec| spec.name == status.name);
            status.stream = spec.and_then(|spec| self.stream_contents(streams.store(), spec));
        }
        all
    }

    /// When the message with this ID arrived, in Unix seconds.
    fn arrival_time(&self, id: u64) -> i64 {
        (self.env.raft.state().time().date_of_id(id).0 / 1_000).cast_signed()
    }

    fn stream_contents(&self, store: &StreamStore, spec: &StreamSpec) -> Option<StreamStatus> {
        let stats = store.stats(&spec.name)?;
        Some(StreamStatus {
            topics: spec.filters.clone(),
            messages: stats.messages,
            bytes: stats.bytes,
            bytes_max: stats.bytes_max,
            age_seconds_max: spec.age_millis_max.map(|millis| millis / 1_000),
            refuses_when_full: spec.refuses,
            refusing: stats.is_refusing,
            oldest_at: stats.oldest_id.map(|id| self.arrival_time(id)),
            newest_at: stats.oldest_id.map(|_| self.arrival_time(stats.bounds.last_id)),
            appended: stats.bounds.end,
            refused: stats.refused,
            groups: self.stream_groups(&spec.name),
        })
    }

    /// The groups of a stream, except orphans, ordered by name.
    pub fn stream_groups(&self, stream: &str) -> Vec<StreamGroupStatus> {
        let state = self.env.raft.state();
        let time_of =
            |offset| state.streams().id_near(stream, offset).map(|id| self.arrival_time(id));
        let groups = state.stream_groups(stream).into_iter().map(|group| StreamGroupStatus {
            name: group.name,
            declared: group.is_declared,
            members: group.members,
            lag: group.lag,
            oldest_at: group.oldest_offset.and_then(time_of),
            in_flight: group.in_flight,
            given_up: group.given_up,
            missed: group.missed,
        });
        groups.filter(|group| !state.is_orphaned_group(stream, &group.name)).collect()
    }

    /// How far a feed is behind its stream; `None` if it has none.
    pub(super) fn backlog(&self, feed: &str) -> Option<StreamBacklog> {
        let state = self.env.raft.state();
        let (store, place) = (state.streams(), state.feeds().stream_position(feed)?);
        let (bounds, (_, offset)) = (store.bounds(&place.stream)?, resume_position(store, &place)?);
        let lag = bounds.end.saturating_sub(offset.max(bounds.first));
        Some(StreamBacklog { stream: place.stream, lag })
    }
}

/// Converts a stream definition to its Raft log form.
pub(crate) fn spec_of(spec: broker_config::StreamSpec) -> StreamSpec {
    let group = |group: StreamGroup| GroupSpec {
        start: match group.start() {
            Start::First => GroupStart::First,
            Start::New => GroupStart::New,
            Start::Ago(millis) => GroupStart::Ago(millis),
            Start::At(micros) => GroupStart::At(micros),
            Start::From(id) => GroupStart::From(id),
        },
        name: group.name,
        ack_timeout_millis: u64::from(group.ack_timeout_seconds) * 1_000,
        tries_max: group.tries_max,
        is_ordered: group.ordered,
    };
    StreamSpec {
        name: spec.name,
        filters: spec.topics,
        bytes_max: spec.retention.bytes,
        age_millis_max: spec.retention.age_seconds.map(|age| age.saturating_mul(1_000)),
        refuses: spec.when_full == StreamWhenFull::Refuse,
        groups: spec.groups.into_iter().map(group).collect(),
    }
}

/// The stream incarnation and offset at which a feed resumes; `None` if the stream is missing.
pub(super) fn resume_position(store: &StreamStore, place: &FeedPosition) -> Option<(u64, u64)> {
    let incarnation = store.bounds(&place.stream)?.incarnation;
    let next = place.next.filter(|(known, _)| *known == incarnation);
    next.or_else(|| Some((incarnation, store.seek(&place.stream, place.least_id)?)))
}

/// Formats the error for streams, because its default text refers to rules and bridges.
pub(super) fn describe_error(error: FeedError) -> String {
    match error {
        FeedError::TooLarge => {
            "the combined stream definitions are too large: remove some topics".to_owned()
        }
        other => other.to_string(),
    }
}
