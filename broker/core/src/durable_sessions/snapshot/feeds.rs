//! Feeds in a snapshot. Pure.
//!
//! Each part is `[u32 length][postcard]`: serial, site, last number and count of feeds; per feed its head and
//! count of messages; per message its number, lane and place among all messages of feeds. A message
//! itself follows the first part that names its place.

use std::io;

use super::read::take_message;
use super::write::Places;
use crate::feeds::{Feed, FeedsState, Head};
use crate::stored::{RangeReader, Sections, Sink};

pub(super) fn write(state: &FeedsState, sink: &mut Sink<'_>) -> io::Result<()> {
    sink.put_part(&(state.serial, state.site, state.last_number, state.feeds.len() as u64))?;
    let mut places = Places::default();
    for feed in &state.feeds {
        sink.put_part(&(&feed.head, feed.items.len() as u64))?;
        for (number, item) in &feed.items {
            let (place, is_new) = places.of(&item.message);
            sink.put_part(&(number, item.lane, place))?;
            if is_new {
                sink.put_message(&item.message)?;
            }
        }
    }
    Ok(())
}

pub(super) fn read(
    reader: &mut RangeReader<'_>,
    sections: &mut Sections<'_>,
) -> Option<FeedsState> {
    let (serial, site, last_number, count): (u64, u64, u64, u64) = reader.take_part()?;
    let (mut feeds, mut messages) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let (head, count): (Head, u64) = reader.take_part()?;
        let mut feed = Feed::from(head);
        for _ in 0..count {
            let (number, lane, place): (u64, u64, u32) = reader.take_part()?;
            if place as usize == messages.len() {
                messages.push(take_message(reader, sections)?);
            }
            feed.insert(number, lane, messages.get(place as usize)?.clone());
        }
        feeds.push(feed);
    }
    FeedsState { serial, site, last_number, feeds }.checked()
}
