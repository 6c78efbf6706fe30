//! Encodes and validates the HELLO frame of the peer handshake. Pure.
//!
//! A HELLO is a format byte followed by postcard. Brokers older than wire version 2 ignore
//! everything after the name, so new fields are appended.

use std::io;
use std::net::SocketAddr;

use broker_core::cluster_state::FEATURE_LEVEL_FIRST;
use broker_core::types::NodeId;
use serde::{Deserialize, Serialize};

use super::frame::{Frame, FrameKind};
use super::link_types::{LinksConfig, Refusal, RefusalKind};
use super::recovery_epoch::Epoch;
use super::version::SupportedVersions;
use broker_tls::{CertificateNames, peer_server_name};

/// Version byte before the encoded [`Hello`].
const FORMAT: u8 = 1;

/// The fields that predate wire version 2.
#[derive(Serialize, Deserialize)]
struct FirstPart {
    wire: (u16, u16),
    cluster_id: String,
    node_id: NodeId,
    name: String,
}

/// The fields appended in wire version 2.
#[derive(Serialize, Deserialize)]
struct SecondPart {
    feature_level_max: u16,
    program: String,
}

/// A broker's identity and supported versions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) cluster_id: String,
    pub(super) node_id: NodeId,
    pub(super) name: String,
    pub(super) versions: SupportedVersions,
    /// `None` from brokers before 0.3.0.
    pub(super) epoch: Option<Epoch>,
}

impl Hello {
    /// This broker's HELLO.
    pub(super) fn from_config(config: &LinksConfig, epoch: Epoch) -> Self {
        Self {
            cluster_id: config.cluster_id.clone(),
            node_id: config.node_id,
            name: config.name.clone(),
            versions: config.versions.clone(),
            epoch: Some(epoch),
        }
    }

    /// The frame's body.
    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let first = FirstPart {
            wire: self.versions.wire,
            cluster_id: self.cluster_id.clone(),
            node_id: self.node_id,
            name: self.name.clone(),
        };
        let second = SecondPart {
            feature_level_max: self.versions.feature_level_max,
            program: self.versions.program.clone(),
        };
        postcard::to_vec(&(FORMAT, first, second, self.epoch)).map_err(io::Error::other)
    }

    /// Decodes a frame; `None` unless it is a HELLO that this version can read.
    pub(super) fn decode(frame: &Frame) -> Option<Self> {
        let (FrameKind::HELLO, Some((&FORMAT, encoded))) = (frame.kind, frame.body.split_first())
        else {
            return None;
        };
        let (first, rest) = postcard::take_from_bytes::<FirstPart>(encoded).ok()?;
        let (second, rest) = match rest {
            [] => (
                SecondPart {
                    feature_level_max: FEATURE_LEVEL_FIRST,
                    program: "0.1.0 or older".to_owned(),
                },
                rest,
            ),
            rest => postcard::take_from_bytes(rest).ok()?,
        };
        Some(Self {
            cluster_id: first.cluster_id,
            node_id: first.node_id,
            name: first.name,
            versions: SupportedVersions {
                wire: first.wire,
                feature_level_max: second.feature_level_max,
                program: second.program,
            },
            epoch: if rest.is_empty() { None } else { postcard::from_bytes(rest).ok()? },
        })
    }
}

/// The requirements that a peer must meet.
pub(super) struct Expected<'a> {
    pub(super) config: &'a LinksConfig,
    /// The cluster's feature level.
    pub(super) feature_level: u16,
    /// The member that owns the node ID presented by the peer.
    pub(super) owner: Option<String>,
    /// This broker's recovery epoch.
    pub(super) epoch: Epoch,
}

/// Why a HELLO is not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HelloError {
    /// The node has connected to itself.
    IsThisNode,
    /// The peer is rejected.
    Refused(RefusalKind, String),
}

impl Expected<'_> {
    /// Checks the peer's cluster, identity and versions. Returns the negotiated link version.
    pub(super) fn check(&self, names: &CertificateNames, hello: &Hello) -> Result<u16, HelloError> {
        self.check_identity(names, hello)?;
        self.check_epoch(hello)?;
        let (ours, theirs) = (&self.config.versions, &hello.versions);
        let Some(version) = ours.negotiate(theirs) else {
            let text = format!(
                "peer runs version {} with link protocol {} to {}, this broker runs version {} \
                 with {} to {}: upgrade the older broker through a version that supports both",
                theirs.program,
                theirs.wire.0,
                theirs.wire.1,
                ours.program,
                ours.wire.0,
                ours.wire.1
            );
            return Err(HelloError::Refused(RefusalKind::Version, text));
        };
        if theirs.feature_level_max < self.feature_level {
            let text = format!(
                "peer runs version {} and supports feature levels up to {}, the cluster is at {}: \
                 upgrade it to the version that the other brokers run ({})",
                theirs.program, theirs.feature_level_max, self.feature_level, ours.program
            );
            return Err(HelloError::Refused(RefusalKind::FeatureLevel, text));
        }
        Ok(version)
    }

    fn check_epoch(&self, hello: &Hello) -> Result<(), HelloError> {
        let ours = self.epoch;
        let (kind, text) = match hello.epoch {
            Some(theirs) if theirs.number == ours.number => return Ok(()),
            Some(theirs) if theirs < ours => {
                (RefusalKind::Epoch, "peer has not joined the recovered cluster yet")
            }
            Some(_) => (RefusalKind::Epoch, "the cluster was recovered without this broker"),
            // A member of the recovered cluster may have been rolled back.
            None if ours.number == 0 || ours.has_data && self.owner.is_some() => return Ok(()),
            None => {
                (RefusalKind::Version, "peer is too old to join a recovered cluster: upgrade it")
            }
        };
        Err(HelloError::Refused(kind, text.to_owned()))
    }

    fn check_identity(&self, names: &CertificateNames, hello: &Hello) -> Result<(), HelloError> {
        let config = self.config;
        let refuse = |kind, text: String| Err(HelloError::Refused(kind, text));
        if hello.cluster_id != config.cluster_id {
            return refuse(
                RefusalKind::Cluster,
                format!(
                    "broker belongs to cluster {}, this is cluster {}: one of them has a wrong \
                     peer address; check peers.discovery",
                    hello.cluster_id, config.cluster_id
                ),
            );
        }
        if !names.cluster_ids.contains(&config.cluster_id.to_ascii_lowercase()) {
            let wanted = peer_server_name(&config.cluster_id);
            let text = format!(
                "certificate lacks the name {wanted}: use a certificate issued by this cluster's CA"
            );
            return refuse(RefusalKind::Cluster, text);
        }
        if names.common_name.as_deref() != Some(hello.name.as_str()) {
            let certified = names.common_name.as_deref().unwrap_or("nothing");
            return refuse(
                RefusalKind::Name,
                format!(
                    "broker is named {}, but its certificate is for {certified}: start it with its \
                     own --name and certificate",
                    hello.name
                ),
            );
        }
        if hello.node_id == config.node_id {
            return match hello.name == config.name {
                true => Err(HelloError::IsThisNode),
                false => refuse(
                    RefusalKind::NodeId,
                    "broker has this broker's node id: a copied data directory; start it with an \
                     empty one"
                        .to_owned(),
                ),
            };
        }
        match &self.owner {
            Some(owner) if *owner != hello.name => refuse(
                RefusalKind::NodeId,
                format!(
                    "broker has the node id of {owner}: a copied data directory; start it with an \
                     empty one"
                ),
            ),
            _ => Ok(()),
        }
    }
}

/// Builds a refusal from the known peer details.
pub(super) fn refusal(
    address: SocketAddr,
    names: &CertificateNames,
    hello: Option<&Hello>,
    kind: RefusalKind,
    reason: String,
) -> Refusal {
    let cluster_id = match hello {
        Some(hello) => Some(hello.cluster_id.clone()),
        None => names.cluster_ids.first().cloned(),
    };
    Refusal {
        address,
        common_name: names.common_name.clone(),
        cluster_id,
        node_id: hello.map(|hello| hello.node_id),
        name: hello.map(|hello| hello.name.clone()),
        kind,
        reason,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn hello() -> Hello {
        Hello {
            cluster_id: "01K".to_owned(),
            node_id: NodeId(7),
            name: "b".to_owned(),
            versions: SupportedVersions::default(),
            epoch: Some(Epoch::default()),
        }
    }

    fn frame(body: &[u8]) -> Frame {
        Frame { kind: FrameKind::HELLO, id: 0, body: Bytes::copy_from_slice(body) }
    }

    #[test]
    fn a_hello_is_compatible_with_older_brokers_in_both_directions() {
        let body = hello().encode().unwrap();
        assert_eq!(Hello::decode(&frame(&body)), Some(hello()));
        // Format, versions 1 to 2, cluster, node id, name.
        let first = [1, 1, 2, 3, b'0', b'1', b'K', 7, 1, b'b'];
        assert_eq!(body[..first.len()], first);
        let without_epoch = Hello::decode(&frame(&body[..body.len() - 3]));
        assert_eq!(without_epoch, Some(Hello { epoch: None, ..hello() }));
        let older = Hello::decode(&frame(&first)).unwrap();
        assert_eq!(older.versions.feature_level_max, FEATURE_LEVEL_FIRST);
        assert_eq!((older.node_id, older.name.as_str()), (NodeId(7), "b"));
    }

    #[test]
    fn an_invalid_hello_is_rejected() {
        let body = hello().encode().unwrap();
        assert_eq!(Hello::decode(&frame(&[])), None);
        assert_eq!(Hello::decode(&frame(&[&[2], &body[1..]].concat())), None);
        assert_eq!(Hello::decode(&Frame { kind: FrameKind::PING, ..frame(&body) }), None);
        for length in 0..9 {
            assert_eq!(Hello::decode(&frame(&body[..length])), None, "cut to {length}");
        }
    }
}
