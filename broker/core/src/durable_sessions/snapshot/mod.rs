//! Durable sessions as of one moment, and as bytes. Pure.
//!
//! Layout, little endian: `[u32 length][control][u64 sessions]`, then per session `[u32 messages]`,
//! those messages, which no session before it has, as they stand in files (`stored/record.rs`), and
//! `[u32 length][session]`, from feature level 3 on with its claim behind it; a session's queue names a
//! message by its place among all of them.
//! Behind the sessions stand the delayed messages: `[u64 last number][u64 messages]`, then per
//! message `[u32 length][message]`. What has a length in front is postcard. From feature level 5 on, the
//! feeds follow (`feeds.rs`), and from level 7 on `[u32 length][broadcasts]`.

mod earlier;
mod feeds;
mod form;
mod plain;
mod read;
mod write;

use std::sync::Arc;

use super::SHARDS;
use super::broadcast::Broadcasts;
use super::control::Control;
use super::delayed::Delayed;
use super::record::SessionRecord;
use super::store::SessionStore;
use crate::feeds::FeedsState;
use crate::stored::StoredMessage;

use form::ControlForm;
pub use plain::PlainSession;

/// Durable sessions as of one moment: cheap to take, expensive to write.
#[derive(Debug, Clone, Default)]
pub struct SessionsSnapshot {
    control: ControlForm,
    /// In the order of shards and Client Identifiers.
    records: Vec<Arc<SessionRecord>>,
    delayed: Delayed,
    broadcasts: Broadcasts,
    feeds: FeedsState,
    /// Messages that were read into memory, as the file is of an earlier version.
    in_memory: Vec<StoredMessage>,
}

impl SessionStore {
    /// The sessions as of now.
    pub(crate) fn snapshot(&self) -> SessionsSnapshot {
        let control = self.control();
        let index = self.read_index();
        let last = |(key, group): (&Arc<str>, &super::index::Group)| {
            group.last.as_ref().map(|last| (Arc::clone(key), last.clone()))
        };
        let form = ControlForm {
            attachments: control.attachments,
            proposers: control.proposers.clone(),
            turns: index.groups.iter().filter_map(last).collect(),
        };
        let (delayed, broadcasts) = (control.delayed.clone(), control.broadcasts.clone());
        drop(index);
        let mut records = Vec::new();
        for number in 0..SHARDS {
            records.extend(self.shard_at(number).iter().cloned());
        }
        let feeds = self.feeds().state().clone();
        SessionsSnapshot {
            control: form,
            records,
            delayed,
            broadcasts,
            feeds,
            in_memory: Vec::new(),
        }
    }

    /// Replaces everything by a snapshot's.
    pub(crate) fn install(&self, snapshot: SessionsSnapshot) {
        let ControlForm { attachments, proposers, turns } = snapshot.control;
        let (delayed, broadcasts) = (snapshot.delayed, snapshot.broadcasts);
        let control = Control { attachments, proposers, delayed, broadcasts, ..Control::default() };
        self.replace(control, snapshot.records, turns);
        self.feeds().replace(snapshot.feeds);
        for message in snapshot.in_memory {
            self.messages().kept(&message);
        }
    }
}
