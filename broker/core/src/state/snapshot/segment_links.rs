//! The snapshot encoding of a queue as links to messages in segment files. Pure.
//!
//! The queue is a list of steps. Most messages have the same delivery options as the previous one,
//! and take four bytes.

use std::io;

use serde::{Deserialize, Serialize};

use super::session_format::EntryForm;
use crate::message_store::{Link, RangeReader, Sink, Source};
use crate::state::sessions::queue_entry::Entry;
use crate::state::sessions::record::SessionRecord;

#[derive(Serialize, Deserialize)]
enum Step {
    Alike(Link),
    Other(Option<Link>, Box<EntryForm>),
}

pub(super) fn write(record: &SessionRecord, sink: &mut Sink<'_>) -> io::Result<()> {
    let mut before = None;
    sink.put_list(record.queue.iter(), |sink, entry: &Entry| {
        let origin = (entry.subscription_ids(), entry.share());
        let terms = (entry.progress(), entry.qos(), entry.retain(), origin);
        let is_alike = before.replace(terms) == Some(terms);
        match entry.stored().map(|message| sink.link(message)) {
            Some(link) if is_alike => Step::Alike(link),
            link => Step::Other(link, Box::new(EntryForm::of(entry, None))),
        }
    })
}

pub(super) fn read(
    record: &mut SessionRecord,
    reader: &mut RangeReader<'_>,
    source: &mut Source<'_>,
) -> Option<()> {
    let mut before = None;
    reader.take_list(|step| {
        let (link, form) = match step {
            Step::Alike(link) => (Some(link), before.as_mut()?),
            Step::Other(link, form) => (link, before.insert(form)),
        };
        let message = match link {
            Some(link) => Some(source.resolve_link(link)?),
            None => None,
        };
        EntryForm::add_to(form, record, message.as_ref());
        Some(())
    })
}
