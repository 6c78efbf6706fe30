//! Tracks the unreadable messages of a block, and installs intact copies. Pure.

use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::block::{Block, Bodies, Content, InFile};
use super::message_format::{MessageHead, salt_at, verify};
use super::slots::Slots;
use super::{StoredMessage, is_damage};
use crate::router::Message;
use crate::types::{Millis, QoS};

/// Verifications that must fail with an I/O error before a message counts as corrupt.
pub const READ_TRIES_MAX: u8 = 10;

/// The state of a broker's copy of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// No read has failed.
    Whole,
    /// The message awaits repair, and its readers wait.
    Damaged,
    /// No broker has a copy. Readers skip it.
    Lost,
}

/// Why a message cannot be read. Stored in segment manifests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Fault {
    /// An I/O error that may be transient, and the number of failed retries.
    Unreadable(u8),
    Corrupt,
    Lost,
}

/// Lets a backup wait for the repair of a damaged message.
pub trait AwaitRepair: std::fmt::Debug + Send + Sync {
    /// Blocks while the message is [`Health::Damaged`], for a limited time.
    fn await_repair(&self, message: &StoredMessage);

    /// Records that the backup omits a message which is still damaged; false if it must fail.
    fn omit(&self, message: &StoredMessage) -> bool;
}

/// Whether the process, not the file, caused an error: permissions, memory or file descriptors.
#[must_use]
pub fn is_process_error(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::OutOfMemory)
        || matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

impl Content {
    pub(super) fn fault(&self, number: u16) -> Option<Fault> {
        self.faults.get(usize::from(number)).copied().flatten()
    }

    pub(super) fn set_fault(&mut self, number: u16, fault: Option<Fault>) {
        let at = usize::from(number);
        self.faults.resize(self.faults.len().max(at + 1), None);
        self.faults[at] = fault;
    }
}

impl InFile {
    pub(super) fn salt(&self, start: usize) -> u32 {
        salt_at(self.file.segment(), self.offset + start as u64)
    }

    /// Reads and verifies the record at `start`.
    pub(super) fn read_record(&self, start: usize, head: MessageHead) -> io::Result<Vec<u8>> {
        let mut record = vec![0; head.record_bytes()];
        self.file.read_exact_at(&mut record, self.offset + start as u64)?;
        let is_intact = verify(&mut record, head, self.salt(start));
        is_intact.then_some(record).ok_or(io::ErrorKind::InvalidData.into())
    }
}

impl Block {
    /// A block without a file, whose messages all need repair.
    pub(super) fn damaged(slots: Slots) -> Arc<Self> {
        let faults = vec![Some(Fault::Corrupt); slots.len()];
        let place = InFile { file: Arc::new(bytes::Bytes::new()), offset: 0, table_bytes: 0 };
        let block = Self::new(slots, Bodies::File(place));
        block.content().faults = faults;
        block
    }

    /// Records a failed read, and reports it to the file's owner if it is the first.
    pub(super) fn record_read_failure(&self, number: u16, place: &InFile, error: &io::Error) {
        let mut content = self.content();
        if content.fault(number).is_none() && !content.patches.contains_key(&number) {
            let fault = if is_damage(error) { Fault::Corrupt } else { Fault::Unreadable(0) };
            content.set_fault(number, Some(fault));
            drop(content);
            place.file.report_damage();
        }
    }
}

impl StoredMessage {
    /// A stream chunk of this size whose body this broker lacks.
    pub(crate) fn missing(bytes: u32) -> Self {
        let (mut slots, qos) = (Slots::default(), QoS::AtMostOnce);
        let number =
            slots.push(MessageHead { expires_at: Millis::NEVER, bytes, qos, retain: false });
        Self::already_counted(Block::damaged(slots), number)
    }
}

impl<Tag> StoredMessage<Tag> {
    /// The state of this broker's copy.
    #[must_use]
    pub fn health(&self) -> Health {
        match self.block.content().fault(self.number) {
            None => Health::Whole,
            Some(Fault::Unreadable(_) | Fault::Corrupt) => Health::Damaged,
            Some(Fault::Lost) => Health::Lost,
        }
    }

    /// Whether this broker's copy is permanently unreadable.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        matches!(self.block.content().fault(self.number), Some(Fault::Corrupt | Fault::Lost))
    }

    /// The block that contains the message.
    #[must_use]
    pub const fn block(&self) -> &Arc<Block> {
        &self.block
    }

    /// Reads a damaged message again, because the error may have been transient. Blocks.
    pub(crate) fn retry_read(&self) {
        let content = self.block.content();
        let Bodies::File(place) = &content.bodies else { return };
        let (place, at) = (place.clone(), content.slots.position(self.number));
        let (start, head) = (content.slots.span(at).start, content.slots.head(at));
        drop(content);
        let read = place.read_record(start, head);
        let mut content = self.block.content();
        let fault = match (read, content.fault(self.number)) {
            (Ok(_), _) => None,
            (Err(error), Some(Fault::Unreadable(tries))) if !is_process_error(&error) => {
                let is_final = is_damage(&error) || tries >= READ_TRIES_MAX - 1;
                Some(if is_final { Fault::Corrupt } else { Fault::Unreadable(tries + 1) })
            }
            (Err(_), fault) => fault,
        };
        content.set_fault(self.number, fault);
    }

    /// Installs an intact copy, which stays in memory until the block is rewritten. Returns false
    /// if it does not match the message's metadata.
    pub(crate) fn repair(&self, copy: Arc<Message>) -> bool {
        let is_same = MessageHead::of(&copy) == self.head();
        if is_same {
            let mut content = self.block.content();
            content.patches.insert(self.number, copy);
            content.set_fault(self.number, None);
        }
        is_same
    }

    /// Marks a message that no broker has as lost.
    pub fn mark_lost(&self) {
        self.block.content().set_fault(self.number, Some(Fault::Lost));
    }
}
