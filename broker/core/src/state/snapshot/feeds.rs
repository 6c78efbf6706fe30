//! The snapshot encoding of feeds. Pure.
//!
//! Each part is `[u32 length][postcard]`: serial, site, last number and feed count; per feed its
//! head and message count; per message its number, lane and index among all feed messages. A
//! message body follows the first part that refers to it. With links, a list follows each head
//! instead: each message's number delta, lane and link.

use std::io;

use super::write::Places;
use crate::message_store::{Link, RangeReader, Sink, Source};
use crate::state::feeds::{Feed, FeedsState, Head};

pub(super) fn write(state: &FeedsState, sink: &mut Sink<'_>) -> io::Result<()> {
    sink.put_part(&(state.serial, state.site, state.last_number, state.feeds.len() as u64))?;
    let mut places = Places::default();
    for feed in &state.feeds {
        sink.put_part(&(&feed.head, feed.items.len() as u64))?;
        if sink.has_links() {
            let mut last = 0;
            sink.put_list(feed.iter_after(0), |sink, item| {
                let step = item.number - std::mem::replace(&mut last, item.number);
                (step, item.lane, sink.link(&item.message))
            })?;
            continue;
        }
        for item in feed.iter_after(0) {
            let (place, is_new) = places.assign_index(&item.message);
            sink.put_part(&(item.number, item.lane, place))?;
            if is_new {
                sink.put_message(&item.message)?;
            }
        }
    }
    Ok(())
}

pub(super) fn read(reader: &mut RangeReader<'_>, source: &mut Source<'_>) -> Option<FeedsState> {
    let (serial, site, last_number, count): (u64, u64, u64, u64) = reader.take_part()?;
    let (mut feeds, mut messages) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let (head, count): (Head, u64) = reader.take_part()?;
        let mut feed = Feed::from(head);
        if source.has_links() {
            let mut number = 0u64;
            reader.take_list(|(step, lane, link): (u64, u64, Link)| {
                number = number.checked_add(step)?;
                source.resolve_link(link).map(|message| feed.insert(number, lane, message))
            })?;
        }
        for _ in feed.items.len() as u64..count {
            let (number, lane, place): (u64, u64, u32) = reader.take_part()?;
            if place as usize == messages.len() {
                messages.push(source.take_message(reader)?);
            }
            feed.insert(number, lane, messages.get(place as usize)?.clone());
        }
        feeds.push(feed);
    }
    FeedsState { serial, site, last_number, feeds }.checked()
}

/// Writes each feed's stream position. This section follows the streams.
pub(super) fn write_positions(state: &FeedsState, sink: &mut Sink<'_>) -> io::Result<()> {
    state.feeds.iter().try_for_each(|feed| sink.put_part(&feed.stream_position))
}

pub(super) fn read_positions(state: &mut FeedsState, reader: &mut RangeReader<'_>) -> Option<()> {
    state
        .feeds
        .iter_mut()
        .try_for_each(|feed| reader.take_part().map(|place| feed.stream_position = place))
}
