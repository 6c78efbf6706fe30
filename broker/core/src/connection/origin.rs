//! A connection's origin and authentication method. Pure data.

use std::sync::Arc;

use crate::codec::ReasonCode;

/// Connection details available before the first MQTT byte.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionOrigin {
    /// Name found in a verified client certificate; `None` without one.
    pub certificate_name: Option<Arc<str>>,
    /// Start of the certificate's validity, in Unix seconds.
    pub certificate_valid_from: u64,
    /// Number of its listener, in [`EngineConfig::listener_rates`](crate::engine::EngineConfig).
    pub listener: u8,
    /// A limit of the driver is reached: CONNECT is answered with this Connect Reason Code.
    pub refusal: Option<ReasonCode>,
}

/// The method by which a client authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthMethod {
    /// A built-in user's password.
    Password,
    /// An enhanced authentication exchange based on the password.
    Exchange,
    /// [`Self::Password`] with the password that a rotation replaces.
    PreviousPassword,
    /// [`Self::Exchange`] with that password.
    PreviousExchange,
    /// A client certificate.
    Certificate,
    /// A password or token verified by an identity provider.
    Source,
    /// Nothing: an anonymous client.
    None,
}
