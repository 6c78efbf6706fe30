//! Peer protocol version negotiation. Pure.
//!
//! All frames on a link use the newest version that both ends support. Log and snapshot formats are
//! governed separately, by the cluster's feature level.

use broker_core::cluster_state::FEATURE_LEVEL_MAX;

/// The version of the handshake's own frames, which never changes.
pub(super) const HANDSHAKE: u16 = 1;

/// The first version whose frames include a version byte.
pub(super) const NAMED_IN_FRAMES: u16 = 2;

/// The versions that a broker supports, exchanged in the handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SupportedVersions {
    /// Minimum and maximum link protocol version.
    pub wire: (u16, u16),
    /// Highest feature level that it can read.
    pub feature_level_max: u16,
    /// The binary's version, for display.
    pub program: String,
}

impl Default for SupportedVersions {
    fn default() -> Self {
        Self {
            wire: (NAMED_IN_FRAMES, NAMED_IN_FRAMES),
            feature_level_max: FEATURE_LEVEL_MAX,
            program: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}

impl SupportedVersions {
    /// Negotiates the link version; `None` if there is no common version.
    #[must_use]
    pub fn negotiate(&self, other: &Self) -> Option<u16> {
        let (newest, oldest) = (self.wire.1.min(other.wire.1), self.wire.0.max(other.wire.0));
        (newest >= oldest).then_some(newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_brokers_negotiate_the_newest_common_version_or_none() {
        let speaks =
            |from, to| SupportedVersions { wire: (from, to), ..SupportedVersions::default() };
        let cases = [
            ((1, 2), (1, 2), Some(2)),
            ((1, 1), (1, 2), Some(1)),
            ((2, 4), (1, 3), Some(3)),
            ((1, 1), (2, 3), None),
        ];
        for (one, other, agreed) in cases {
            let (one, other) = (speaks(one.0, one.1), speaks(other.0, other.1));
            assert_eq!(one.negotiate(&other), agreed);
            assert_eq!(other.negotiate(&one), agreed);
        }
    }
}
