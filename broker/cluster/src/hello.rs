//! Encodes and validates the HELLO frame of the peer handshake. Pure.
//!
//! A HELLO is a format byte followed by postcard. Readers ignore trailing bytes, so new fields are
//! appended.

use std::cmp::Ordering;
use std::io;
use std::net::SocketAddr;

use broker_core::cluster_state::FEATURE_LEVEL_FLOOR;
use broker_core::types::NodeId;
use serde::{Deserialize, Serialize};

use super::frame::{Frame, FrameKind};
use super::link_types::{LinksConfig, Refusal, RefusalKind};
use super::recovery_epoch::Epoch;
use super::version::SupportedVersions;
use broker_tls::{CertificateNames, peer_server_name};

/// Version byte before the encoded [`Hello`].
const FORMAT: u8 = 1;

/// The encoded fields.
#[derive(Serialize, Deserialize)]
struct Form {
    wire: (u16, u16),
    cluster_id: String,
    node_id: NodeId,
    name: String,
    feature_level_max: u16,
    program: String,
    /// Never `None`.
    epoch: Option<Epoch>,
}

/// A broker's identity and supported versions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) cluster_id: String,
    pub(super) node_id: NodeId,
    pub(super) name: String,
    pub(super) versions: SupportedVersions,
    pub(super) epoch: Epoch,
}

impl Hello {
    /// This broker's HELLO.
    pub(super) fn from_config(config: &LinksConfig, epoch: Epoch) -> Self {
        Self {
            cluster_id: config.cluster_id.clone(),
            node_id: config.node_id,
            name: config.name.clone(),
            versions: config.versions.clone(),
            epoch,
        }
    }

    /// The frame's body.
    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let form = Form {
            wire: self.versions.wire,
            cluster_id: self.cluster_id.clone(),
            node_id: self.node_id,
            name: self.name.clone(),
            feature_level_max: self.versions.feature_level_max,
            program: self.versions.program.clone(),
            epoch: Some(self.epoch),
        };
        postcard::to_vec(&(FORMAT, form)).map_err(io::Error::other)
    }

    /// Decodes a frame; `None` unless it is a HELLO that this version can read.
    pub(super) fn decode(frame: &Frame) -> Option<Self> {
        let (FrameKind::HELLO, Some((&FORMAT, encoded))) = (frame.kind, frame.body.split_first())
        else {
            return None;
        };
        let (form, _) = postcard::take_from_bytes::<Form>(encoded).ok()?;
        Some(Self {
            cluster_id: form.cluster_id,
            node_id: form.node_id,
            name: form.name,
            versions: SupportedVersions {
                wire: form.wire,
                feature_level_max: form.feature_level_max,
                program: form.program,
            },
            epoch: form.epoch?,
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
        let needed = self.feature_level.max(FEATURE_LEVEL_FLOOR);
        if theirs.feature_level_max < needed {
            let text = format!(
                "peer runs version {} and supports feature levels up to {}, the cluster needs {needed}: \
                 upgrade it to the version that the other brokers run ({})",
                theirs.program, theirs.feature_level_max, ours.program
            );
            return Err(HelloError::Refused(RefusalKind::FeatureLevel, text));
        }
        Ok(version)
    }

    fn check_epoch(&self, hello: &Hello) -> Result<(), HelloError> {
        let text = match hello.epoch.number.cmp(&self.epoch.number) {
            Ordering::Equal => return Ok(()),
            Ordering::Less => "peer has not joined the recovered cluster yet",
            Ordering::Greater => "the cluster was recovered without this broker",
        };
        Err(HelloError::Refused(RefusalKind::Epoch, text.to_owned()))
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
            epoch: Epoch::default(),
        }
    }

    fn frame(body: &[u8]) -> Frame {
        Frame { kind: FrameKind::HELLO, id: 0, body: Bytes::copy_from_slice(body) }
    }

    #[test]
    fn a_hello_keeps_its_encoding_and_may_gain_fields() {
        let body = hello().encode().unwrap();
        assert_eq!(Hello::decode(&frame(&body)), Some(hello()));
        // Format, versions 2 to 2, cluster, node id, name.
        let first = [1, 2, 2, 3, b'0', b'1', b'K', 7, 1, b'b'];
        assert_eq!(body[..first.len()], first);
        assert_eq!(Hello::decode(&frame(&[&body[..], &[9, 9]].concat())), Some(hello()));
    }

    #[test]
    fn an_invalid_hello_is_rejected() {
        let body = hello().encode().unwrap();
        assert_eq!(Hello::decode(&frame(&[])), None);
        assert_eq!(Hello::decode(&frame(&[&[2], &body[1..]].concat())), None);
        assert_eq!(Hello::decode(&Frame { kind: FrameKind::PING, ..frame(&body) }), None);
        for length in 0..body.len() {
            assert_eq!(Hello::decode(&frame(&body[..length])), None, "cut to {length}");
        }
    }
}
