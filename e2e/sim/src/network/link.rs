//! A simulated link: two ends, a queue per direction, and pending calls. Pure except for channels.

use std::collections::{BTreeMap, VecDeque};

use broker_core::types::NodeId;
use bytes::Bytes;

use crate::runtime::SimInstant;
use tokio::sync::oneshot;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The node that dialled, and sends requests.
    Dialler,
    /// The node that accepted, and sends responses.
    Acceptor,
}

impl End {
    pub(super) const fn other(self) -> Self {
        match self {
            Self::Dialler => Self::Acceptor,
            Self::Acceptor => Self::Dialler,
        }
    }
}

/// A frame on a peer link.
#[derive(Debug, Clone)]
pub(super) enum Frame {
    /// A request with its call ID, or 0 if no response is expected.
    Message { kind: u8, call: u64, body: Bytes },
    /// The response to a call.
    Answer { call: u64, answer: Result<Bytes, String> },
}

pub(super) type Answer = Result<Bytes, String>;

#[derive(Debug, Default)]
pub(super) struct Lane {
    /// The arrival time of the last frame in flight, which keeps frames in order.
    pub(super) last: Option<SimInstant>,
    /// Frames delayed by a partition.
    pub(super) held: VecDeque<Frame>,
}

#[derive(Debug)]
pub(super) struct Link {
    pub(super) dialler: NodeId,
    pub(super) acceptor: NodeId,
    pub(super) is_dialler_open: bool,
    pub(super) is_acceptor_open: bool,
    /// One lane per sending end.
    pub(super) from_dialler: Lane,
    pub(super) from_acceptor: Lane,
    pub(super) calls: BTreeMap<u64, oneshot::Sender<Answer>>,
    pub(super) last_call: u64,
    /// Consecutive ticks on which a direction was blocked.
    pub(super) silent_looks: u32,
}

impl Link {
    pub(super) fn new(dialler: NodeId, acceptor: NodeId) -> Self {
        Self {
            dialler,
            acceptor,
            is_dialler_open: true,
            is_acceptor_open: true,
            from_dialler: Lane::default(),
            from_acceptor: Lane::default(),
            calls: BTreeMap::new(),
            last_call: 0,
            silent_looks: 0,
        }
    }

    pub(super) fn end_of(&self, node: NodeId) -> Option<End> {
        if self.dialler == node {
            return Some(End::Dialler);
        }
        (self.acceptor == node).then_some(End::Acceptor)
    }

    pub(super) const fn node(&self, end: End) -> NodeId {
        match end {
            End::Dialler => self.dialler,
            End::Acceptor => self.acceptor,
        }
    }

    pub(super) const fn is_open(&self, end: End) -> bool {
        match end {
            End::Dialler => self.is_dialler_open,
            End::Acceptor => self.is_acceptor_open,
        }
    }

    /// Closes one end, and fails its pending calls.
    pub(super) fn shut(&mut self, end: End) {
        match end {
            End::Dialler => {
                self.is_dialler_open = false;
                self.calls.clear();
            }
            End::Acceptor => self.is_acceptor_open = false,
        }
    }

    /// This end's outgoing lane.
    pub(super) const fn lane(&mut self, from: End) -> &mut Lane {
        match from {
            End::Dialler => &mut self.from_dialler,
            End::Acceptor => &mut self.from_acceptor,
        }
    }

    /// The sender and receiver of this end's frames.
    pub(super) const fn direction(&self, from: End) -> (NodeId, NodeId) {
        (self.node(from), self.node(from.other()))
    }
}
