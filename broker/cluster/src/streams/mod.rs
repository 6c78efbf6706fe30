//! Async access to streams: reads the local replica and proposes changes. IO. See ADR 23.

pub(crate) mod loader;

use std::future::poll_fn;
use std::sync::Arc;

use broker_core::feed::FeedError;
use broker_core::state::streams::{Read, StreamOperation, StreamSpec, StreamStore};
use broker_core::state::{Operation, OperationOutcome, ReplicatedState};
use broker_core::time::ClusterTime;

use crate::raft::{ProposeError, RaftGroup, SessionsProposed};
use crate::{Environment, Process};

/// The streams of the cluster. Cheap to clone. All futures are cancel-safe.
#[derive(Clone)]
pub struct Streams<E: Environment = Process> {
    raft: RaftGroup<E>,
    state: Arc<ReplicatedState>,
}

impl<E: Environment> Streams<E> {
    pub(crate) fn new(raft: RaftGroup<E>) -> Self {
        Self { state: raft.state(), raft }
    }

    /// The local replica.
    #[must_use]
    pub fn store(&self) -> &StreamStore {
        self.state.streams()
    }

    /// Converts between message IDs, cluster time and dates.
    #[must_use]
    pub fn time(&self) -> &ClusterTime {
        self.state.time()
    }

    /// Replaces the set of streams with that of policy `serial`, unless a newer one is active.
    /// Writes nothing if it is unchanged. After a change, all brokers use the new set.
    ///
    /// # Errors
    /// `Unavailable`, `TooLarge`.
    pub async fn declare(
        &self,
        serial: u64,
        mut streams: Vec<StreamSpec>,
    ) -> Result<(), FeedError> {
        streams.sort_by(|a, b| a.name.cmp(&b.name));
        if streams == self.state.declared_streams() {
            return Ok(());
        }
        let declaration = Operation::Stream(StreamOperation::Declare { serial, streams });
        let proposed = self.commit(&declaration).await?;
        if proposed.outcomes != [OperationOutcome::Done] {
            return Err(FeedError::Unavailable);
        }
        self.raft.wait_applied_everywhere(proposed.log_index).await;
        Ok(())
    }

    /// Proposes an operation, and waits until this broker has applied it.
    ///
    /// # Errors
    /// `Unavailable`, `TooLarge`.
    pub async fn propose(&self, operation: &Operation<'_>) -> Result<OperationOutcome, FeedError> {
        let proposed = self.commit(operation).await?;
        self.raft.wait_applied(proposed.log_index).await;
        proposed.outcomes.first().copied().ok_or(FeedError::Unavailable)
    }

    async fn commit(&self, operation: &Operation<'_>) -> Result<SessionsProposed, FeedError> {
        let mut encoded = Vec::new();
        let _ = operation.encode(&mut encoded);
        let proposed = self.raft.propose_sessions(self.raft.now(), encoded.into()).await;
        proposed.map_err(|error| match error {
            ProposeError::TooLong { .. } => FeedError::TooLarge,
            _ => FeedError::Unavailable,
        })
    }

    /// Reads at an offset; never returns `Loading`. Repairing a corrupt chunk may take long.
    pub async fn read(&self, name: &str, offset: u64) -> Read {
        self.read_unless(name, offset, |read| matches!(read, Read::Loading)).await
    }

    /// Like [`Self::read`], but waits for the next message at the end. Also returns `Gone` if the
    /// stream was recreated.
    pub async fn read_or_wait(&self, name: &str, offset: u64) -> Read {
        self.read_unless(name, offset, |read| matches!(read, Read::Loading | Read::End)).await
    }

    async fn read_unless(&self, name: &str, offset: u64, waits: fn(&Read) -> bool) -> Read {
        let store = self.store();
        let incarnation = || store.bounds(name).map(|bounds| bounds.incarnation);
        let (mut seen, first) = (store.change_count(), incarnation());
        while incarnation() == first {
            let read = store.read(name, offset, self.raft.now());
            if !waits(&read) {
                return read;
            }
            seen = poll_fn(|context| store.poll_changed(seen, context.waker())).await;
        }
        Read::Gone
    }
}
