//! Finds the damaged messages of sessions, feeds and streams, and addresses them for peers. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use serde::{Deserialize, Serialize};

use super::ReplicatedSnapshot;
use crate::message_store::{Health, StoredMessage};
use crate::router::Message;
use crate::state::feeds::Feed;
use crate::state::streams::ChunkHead;
use crate::state::{ReassignmentId, ReplicatedState, lock};
use crate::types::ClientId;

/// Maximum blocks with damaged messages that one scan returns.
const BLOCKS_MAX: usize = 256;

/// Maximum lost messages per feed that one scan returns.
const LOST_MAX: usize = 10_000;

/// Identifies a stored message on every broker, at any log index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageAddress {
    /// Client ID, attachment and sequence number. A new session reuses sequence numbers, but never
    /// an attachment.
    Session(ClientId, u64, u64),
    /// Feed name and message ID.
    Feed(String, u64),
    /// Stream name and chunk metadata.
    Chunk(String, ChunkHead),
    /// A message that has recently moved to an in-memory member of a shared subscription.
    Reassigned(ReassignmentId),
}

impl MessageAddress {
    /// The client ID, feed name or stream name.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Session(client_id, ..) => client_id.as_str(),
            Self::Feed(name, _) | Self::Chunk(name, _) => name,
            Self::Reassigned(_) => "",
        }
    }

    const fn kind(&self) -> &'static str {
        match self {
            Self::Session(..) => "session",
            Self::Feed(..) => "queue",
            Self::Chunk(..) => "stream",
            Self::Reassigned(_) => "shared subscription",
        }
    }
}

/// A message that awaits repair.
#[derive(Debug, Clone)]
pub struct DamagedMessage {
    /// One of its addresses.
    pub address: MessageAddress,
    /// This broker's copy.
    pub stored: StoredMessage,
}

/// The result of a scan for damage.
#[derive(Debug, Default)]
pub struct DamageScan {
    /// The damaged messages of a limited number of blocks, by block.
    pub blocks: Vec<Vec<DamagedMessage>>,
    /// The IDs of lost messages that are still queued, by feed.
    pub lost_in_feeds: BTreeMap<String, Vec<u64>>,
}

/// Consecutive lost messages of one session, feed or stream.
#[derive(Debug)]
pub struct Loss {
    /// The first message's address.
    pub address: MessageAddress,
    /// The segment that contained them.
    pub segment: Option<u64>,
    /// The number of messages.
    pub messages: u64,
    /// The first and last message ID, or a session's sequence numbers.
    pub ids: (u64, u64),
}

impl Loss {
    fn of(address: MessageAddress, segment: Option<u64>) -> Self {
        let (messages, ids) = match &address {
            MessageAddress::Session(.., id)
            | MessageAddress::Feed(_, id)
            | MessageAddress::Reassigned((id, ..)) => (1, (*id, *id)),
            MessageAddress::Chunk(_, head) => (head.messages().into(), head.ids()),
        };
        Self { address, segment, messages, ids }
    }

    fn location(&self) -> (&str, &str, Option<u64>) {
        (self.address.kind(), self.address.name(), self.segment)
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ((kind, name, _), (first, last)) = (self.location(), self.ids);
        let is_session = matches!(self.address, MessageAddress::Session(..));
        let unit = if is_session { "sequence number" } else { "ID" };
        match self.messages {
            1 if first == last => write!(f, "{kind} {name:?} lost 1 message, {unit} {first}"),
            count => write!(f, "{kind} {name:?} lost {count} messages, {unit}s {first} to {last}"),
        }
    }
}

impl ReplicatedSnapshot {
    /// Visits a message once for each session, feed or stream that contains it.
    fn for_each_message(&self, mut visit: impl FnMut(&StoredMessage, &dyn Fn() -> MessageAddress)) {
        for record in &self.records {
            for (seq, entry) in record.entries_from(0) {
                let address =
                    || MessageAddress::Session(record.client_id.clone(), record.attachment, seq);
                entry.message().iter().for_each(|stored| visit(stored, &address));
            }
        }
        for feed in &self.feeds.feeds {
            for item in feed.iter_after(0) {
                let address = || MessageAddress::Feed(feed.head.spec.name.clone(), item.number);
                visit(&item.message, &address);
            }
        }
        self.streams.chunks().for_each(|chunk| visit(chunk.stored(), &|| chunk.address()));
    }

    /// Verifies all messages in the `suspects` segments, and retries damaged ones. Blocks.
    #[must_use]
    pub fn find_damage(&self, suspects: &BTreeSet<u64>) -> DamageScan {
        let mut scan = DamageScan::default();
        let (mut verified, mut retried, mut places) =
            (HashSet::new(), HashSet::new(), HashMap::new());
        self.for_each_message(|stored, address| {
            let (block, _) = stored.key();
            if stored.segment().is_some_and(|id| suspects.contains(&id)) && verified.insert(block) {
                // Reading the block marks its damaged messages.
                let _ = stored.block().extent();
            }
            let health = stored.health();
            if health == Health::Lost
                && let MessageAddress::Feed(name, id) = address()
            {
                let lost = scan.lost_in_feeds.entry(name).or_default();
                lost.extend((lost.len() < LOST_MAX).then_some(id));
            }
            if health != Health::Damaged
                || places.len() >= BLOCKS_MAX && !places.contains_key(&block)
                || !retried.insert(stored.key())
            {
                return;
            }
            stored.retry_read();
            if stored.health() == Health::Damaged {
                let place = *places.entry(block).or_insert(scan.blocks.len());
                scan.blocks.resize_with(places.len(), Vec::new);
                scan.blocks[place]
                    .push(DamagedMessage { address: address(), stored: stored.clone() });
            }
        });
        scan
    }

    /// Lists what each session, feed and stream loses with these messages.
    #[must_use]
    pub fn losses<'a>(&self, lost: impl Iterator<Item = &'a StoredMessage>) -> Vec<Loss> {
        let keys: HashSet<_> = lost.map(StoredMessage::key).collect();
        let (mut losses, mut was_lost) = (Vec::<Loss>::new(), false);
        self.for_each_message(|stored, address| {
            let is_lost = keys.contains(&stored.key());
            if is_lost {
                let next = Loss::of(address(), stored.segment());
                match losses
                    .last_mut()
                    .filter(|last| was_lost && last.location() == next.location())
                {
                    Some(last) => {
                        last.messages += next.messages;
                        last.ids.1 = next.ids.1;
                    }
                    None => losses.push(next),
                }
            }
            was_lost = is_lost;
        });
        losses
    }
}

impl ReplicatedState {
    /// This broker's copy of a message; `None` if it is not stored yet, or no longer.
    #[must_use]
    pub fn message_at(&self, address: &MessageAddress) -> Option<StoredMessage> {
        match address {
            MessageAddress::Session(client_id, attachment, seq) => {
                let shard = self.sessions.shard(client_id.as_str());
                let record = shard.get(client_id.as_str())?;
                let (found, entry) = record.entries_from(*seq).next()?;
                entry.message().filter(|_| (record.attachment, found) == (*attachment, *seq))
            }
            MessageAddress::Feed(name, id) => {
                let mut feeds = self.feeds().state();
                let item = feeds.get_mut(name)?.iter_after(id.saturating_sub(1)).next()?;
                (item.number == *id).then(|| item.message.clone())
            }
            MessageAddress::Chunk(name, head) => self.streams().stored_chunk(name, head),
            MessageAddress::Reassigned(id) => lock(&self.reassigned).get(id).cloned(),
        }
    }

    /// Installs an intact copy of a message. Returns false if it does not match.
    pub fn repair(&self, damaged: &DamagedMessage, copy: Arc<Message>) -> bool {
        match &damaged.address {
            MessageAddress::Chunk(_, head) => self.streams().repair(head, &damaged.stored, copy),
            _ => damaged.stored.repair(copy),
        }
    }

    /// Wakes the readers of feeds and streams, which may be waiting for a repair.
    pub fn wake_readers(&self) {
        let wakers: Vec<_> =
            self.feeds().state().feeds.iter_mut().flat_map(Feed::take_wakers).collect();
        wakers.into_iter().for_each(Waker::wake);
        self.streams().wake_readers();
    }
}
