//! The state of an enhanced authentication (AUTH) exchange. Pure. Spec: MQTT 5.0 section 4.12.

use std::sync::Arc;

use broker_policy::Policy;

/// Enhanced authentication of one connection.
#[derive(Debug)]
pub(crate) struct AuthExchange {
    /// The Authentication Method from CONNECT, fixed for the connection's lifetime.
    pub(crate) method: Arc<str>,
    pub(crate) step: ExchangeStep,
    /// The policy that the latest exchange began under.
    pub(crate) policy: Arc<Policy>,
}

/// The party that must act next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExchangeStep {
    /// No exchange is in progress.
    Idle,
    /// Waiting for the driver.
    Driver,
    /// Waiting for the client.
    Client,
}
