//! The readiness gate for accepting clients: set by the hub, watched by listeners and the admin
//! API.

use tokio::sync::watch;

/// Whether the broker accepts clients, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadinessGateState {
    /// Ready: the node is a member, knows a leader and has applied the policy.
    Open,
    /// Not ready. Listeners are closed.
    Closed {
        /// The human-readable reason, for `/readyz` and the log.
        reason: String,
    },
}

/// The writing half of the readiness gate.
#[derive(Debug)]
pub struct ReadinessGateHandle(watch::Sender<ReadinessGateState>);

/// The reading half of the readiness gate.
#[derive(Debug, Clone)]
pub struct ReadinessGate(watch::Receiver<ReadinessGateState>);

impl ReadinessGateHandle {
    /// A gate that is closed for `reason`.
    #[must_use]
    pub fn closed(reason: &str) -> (Self, ReadinessGate) {
        let (sender, receiver) =
            watch::channel(ReadinessGateState::Closed { reason: reason.to_owned() });
        (Self(sender), ReadinessGate(receiver))
    }

    /// Sets the state, waking waiters only if it changes.
    pub fn set(&self, state: ReadinessGateState) {
        self.0.send_if_modified(|current| {
            let differs = *current != state;
            if differs {
                *current = state;
            }
            differs
        });
    }
}

impl ReadinessGate {
    /// The state now.
    #[must_use]
    pub fn state(&self) -> ReadinessGateState {
        self.0.borrow().clone()
    }

    /// Whether the broker currently accepts clients.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(*self.0.borrow(), ReadinessGateState::Open)
    }

    /// Waits until the gate is open (`true`) or closed (`false`). Cancel-safe. Never returns if the
    /// writer is dropped in the other state.
    pub async fn wait_for(&mut self, open: bool) {
        let is_wanted =
            |state: &ReadinessGateState| matches!(state, ReadinessGateState::Open) == open;
        if self.0.wait_for(is_wanted).await.map(drop).is_err() {
            std::future::pending::<()>().await;
        }
    }
}
