//! Where a client comes from, and what it proved. Pure data.

use std::sync::Arc;

use crate::codec::ReasonCode;

/// What the driver knows of a Network Connection before its first byte.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionOrigin {
    /// Name found in a verified client certificate; `None` without one.
    pub certificate_name: Option<Arc<str>>,
    /// From when on that certificate is valid, in Unix seconds.
    pub certificate_valid_from: u64,
    /// Number of its listener, in [`EngineConfig::listener_rates`](crate::engine::EngineConfig).
    pub listener: u8,
    /// A limit of the driver is reached: CONNECT is answered with this Connect Reason Code.
    pub refusal: Option<ReasonCode>,
}

/// What a client proved its identity with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthProof {
    /// The password of the record.
    Password,
    /// Knowledge of the password, in an exchange.
    Exchange,
    /// A client certificate.
    Certificate,
    /// A password or token that a source of identity has checked.
    Source,
    /// Nothing: an anonymous client.
    None,
}
