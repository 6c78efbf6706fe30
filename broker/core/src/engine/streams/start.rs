//! Validates a stream filter, and resolves the reader's start position.

use broker_config::stream_address::{AddressError, OFFSET_PROPERTY, Start, StreamAddress};
use broker_policy::Action;

use crate::codec::packet::{Subscribe, SubscribeFilter};
use crate::codec::{PacketType, ReasonCode};
use crate::engine::reason::Fault;
use crate::engine::split_borrows::Streams;
use crate::session::{ReaderTag, SessionSlot, Subscription};
use crate::state::streams::{StreamSpec, StreamStats, StreamStore};
use crate::state::{Position, ReaderState, Selection};
use crate::time::ClusterTime;
use crate::topic::is_shared;
use crate::types::{Millis, QoS};

/// The longest Topic Filter of a reader. Each message in a durable queue is stored with it.
const TEXT_BYTES_MAX: usize = 1_024;

const NO_REPLAY: &str = "stream replay and consumer groups require the Replay permission on this \
    topic filter: request it, or read from @new without a group";

/// A reason code and its Reason String.
pub(super) type Refusal = (ReasonCode, String);

/// A validated and authorised reader, ready to start.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) state: ReaderState,
    /// Whether the session already has this reader, which then keeps its position.
    pub(super) is_existing: bool,
    /// Whether it resumes earlier reading, so that removed messages count as missed.
    pub(super) has_begun: bool,
}

/// The topic filter within a stream address, or the whole text if malformed. `None` for an ordinary
/// filter. If no streams exist, `$stream/` is ordinary unless a start position follows.
pub(in crate::engine) fn inner_filter(text: &str, has_streams: bool) -> Option<&str> {
    let address = StreamAddress::parse(text)?;
    (has_streams || StreamAddress::has_start(text)).then(|| address.map_or(text, |it| it.filter))
}

fn invalid_filter(why: impl ToString) -> Refusal {
    (ReasonCode::TopicFilterInvalid, why.to_string())
}

fn parse<'a>(
    now: Millis,
    time: Option<&ClusterTime>,
    packet: &Subscribe<'_>,
    text: &'a str,
) -> Result<(StreamAddress<'a>, Start), AddressError> {
    let address = StreamAddress::parse(text).ok_or(AddressError::Stream)??;
    let start = match address.start {
        Some(start) => start,
        None => {
            let offset = packet.user_properties.iter().find(|(name, _)| *name == OFFSET_PROPERTY);
            offset.map_or(Ok(Start::New), |(_, value)| Start::parse_offset(value))?
        }
    };
    Ok((address, time.map_or(Ok(start), |time| time.check_start(start, now))?))
}

/// Whether the reader resumes after a message that retention has removed. A start time is only a
/// lower bound, but a message ID requests every later message.
fn resumes_before_retention(address: &StreamAddress<'_>, stats: &StreamStats) -> bool {
    let oldest = stats.oldest_id.unwrap_or(stats.bounds.last_id + 1);
    matches!(address.start, Some(Start::From(id)) if (2..oldest).contains(&id))
}

/// Whether the filter begins with a start position missing its `@`, and not with a stream topic.
fn lacks_at_sign(streams: &StreamStore, address: &StreamAddress<'_>, filter: &str) -> bool {
    let first = filter.split('/').next().unwrap_or_default();
    let begins_so =
        |kept: &String| kept.starts_with(['+', '#']) || kept.split('/').next() == Some(first);
    let keeps = |it: &StreamSpec| it.name == address.stream && it.filters.iter().any(begins_so);
    address.start.is_none() && first.parse::<Start>().is_ok() && !streams.specs().iter().any(keeps)
}

fn position_at(streams: &StreamStore, name: &str, least_id: Option<u64>, end: u64) -> Position {
    let offset = least_id.and_then(|id| streams.seek(name, id)).map_or(end, |it| it.min(end));
    Position { offset, least_id: least_id.unwrap_or(0), missed: 0 }
}

impl Streams<'_> {
    /// Rejects an orphaned stream or group, unless the session already has this subscription.
    fn find_stream(
        &self,
        slot: SessionSlot,
        address: &StreamAddress<'_>,
        text: &str,
    ) -> Result<(&StreamStore, StreamStats), String> {
        let name = address.stream;
        let is_subscribed =
            || self.readers.of_session(slot).any(|reader| reader.tag.text() == text);
        let store =
            self.durable.store().filter(|it| !it.is_orphaned_stream(name) || is_subscribed());
        let Some((store, stats)) = store.and_then(|it| Some((it, it.streams().stats(name)?)))
        else {
            return Err(format!("there is no stream {name:?}: declare it, or correct the name"));
        };
        match address.group {
            Some(group) if store.is_orphaned_group(name, group) && !is_subscribed() => {
                Err(format!("consumer group {group:?} is orphaned: declare it again, or purge it"))
            }
            _ => Ok((store.streams(), stats)),
        }
    }

    /// `inner` is the topic filter within `text`, after the hooks have run.
    pub(super) fn plan_reader(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        packet: &Subscribe<'_>,
        text: &str,
        inner: &SubscribeFilter<'_>,
    ) -> Result<Plan, Refusal> {
        let time = self.durable.store().map(|store| store.time());
        let (address, start) = parse(now, time, packet, text).map_err(invalid_filter)?;
        if text.len() > TEXT_BYTES_MAX {
            return Err(invalid_filter(format!(
                "a stream filter is limited to {TEXT_BYTES_MAX} bytes"
            )));
        } else if is_shared(inner.filter) {
            return Err(invalid_filter("put the group first, as in $share/GROUP/$stream/NAME/#"));
        }
        let checked =
            self.deliveries().check_subscription(now, slot, inner, packet.subscription_id);
        let Subscription { filter, mut options, id } = checked.map_err(|code| {
            (
                code,
                Fault::Code(code)
                    .reason_string(PacketType::SubAck, self.config)
                    .unwrap_or_default()
                    .into(),
            )
        })?;
        let (name, is_member) = (address.stream, address.group.is_some());
        let is_replay = is_member || start != Start::New;
        let client = self.sessions.get(slot).map(|session| &session.authorizer);
        if client.is_some_and(|it| {
            it.stream_denial(name, address.group, is_replay).is_some()
                || !it.allows_stream_filter(&filter, address.group, options.qos)
        }) {
            self.counters.subscriptions_denied += 1;
            self.deliveries().record_denial(now, slot, Action::Subscribe, text);
            return Err((ReasonCode::NotAuthorized, "an ACL denies this stream or group".into()));
        }
        let found = self.find_stream(slot, &address, text);
        let (streams, stats) =
            found.map_err(|why| (ReasonCode::ImplementationSpecificError, why))?;
        if lacks_at_sign(streams, &address, &filter) {
            return Err(invalid_filter("put @ before the start, as in $stream/NAME/@first/#"));
        }
        let least_id = self.durable.store().and_then(|store| store.time().start_id(start, now));
        let mut position = position_at(streams, name, least_id, stats.bounds.end);
        let has_begun =
            start == Start::New || !is_member && resumes_before_retention(&address, &stats);
        if has_begun && start != Start::New {
            position.offset = 0;
        }
        let mut past_id = stats.bounds.last_id;
        if is_member {
            // A QoS 2 message could not be redelivered to another member. [MQTT-4.8.2-5]
            (options.qos, past_id) = (options.qos.min(QoS::AtLeastOnce), u64::MAX);
        }
        let (group, incarnation) = (address.group.map(Into::into), stats.bounds.incarnation);
        let selection = Selection { stream: name.into(), incarnation, group, filter };
        if let Some((_, earlier)) = self.readers.find(slot, text)
            && earlier.state.selection == selection
        {
            let state = ReaderState { options, id, ..earlier.state.clone() };
            return Ok(Plan { state, is_existing: true, has_begun: true });
        }
        let permissions = self.sessions.get(slot).map(|session| &session.authorizer);
        if is_replay
            && !permissions
                .is_some_and(|permissions| permissions.allows(Action::Replay, &selection.filter))
        {
            self.counters.subscriptions_denied += 1;
            self.deliveries().record_denial(now, slot, Action::Replay, &selection.filter);
            return Err((ReasonCode::NotAuthorized, NO_REPLAY.into()));
        }
        let prefix = if address.wrap { format!("{}/", address.prefix) } else { String::new() };
        let tag = ReaderTag::new(text, &prefix);
        let state = ReaderState { tag, selection, options, id, past_id, position };
        Ok(Plan { state, is_existing: false, has_begun })
    }
}
