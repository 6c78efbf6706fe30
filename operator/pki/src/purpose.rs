//! Certificate purposes: server, peer, client and admin. Pure.

use rcgen::ExtendedKeyUsagePurpose;

/// The purpose of an intermediate and its leaves.
///
/// Both the intermediate and the leaf carry the extended key usage, so verifiers reject a leaf of
/// another purpose even if they trust the root.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Purpose {
    /// Authenticates a broker to MQTT clients and admin API callers.
    Server,
    /// Authenticates a broker to its peers, as both TLS client and server.
    Peer,
    /// Authenticates an MQTT client to a broker; the common name is the username.
    Client,
    /// Authenticates the operator to the brokers' admin API.
    Admin,
}

impl Purpose {
    /// All purposes, in the order in which they are issued.
    pub const ALL: [Self; 4] = [Self::Server, Self::Peer, Self::Client, Self::Admin];

    /// The name used in the CA Secret's keys: `server`, `peer`, `client`, `admin`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Peer => "peer",
            Self::Client => "client",
            Self::Admin => "admin",
        }
    }

    pub(crate) fn extended_key_usages(self) -> Vec<ExtendedKeyUsagePurpose> {
        match self {
            Self::Server => vec![ExtendedKeyUsagePurpose::ServerAuth],
            Self::Peer => {
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth]
            }
            Self::Client | Self::Admin => vec![ExtendedKeyUsagePurpose::ClientAuth],
        }
    }
}

impl std::fmt::Display for Purpose {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}
