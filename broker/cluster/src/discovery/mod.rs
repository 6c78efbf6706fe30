//! Peer discovery: a static list, a DNS name, or a watch (Kubernetes, etcd, SRV records). IO: name
//! resolution.

mod endpoint_slices;
mod etcd;
mod http;
mod kubernetes;
mod srv;
mod watcher;

use std::collections::BTreeSet;
use std::net::SocketAddr;

pub use watcher::DiscoveredPeers;

/// Maximum addresses per discovery round. The rest are left for later rounds.
const ADDRESSES_MAX: usize = 64;

/// How a broker discovers its peers. Its own address is detected and ignored.
#[derive(Debug, Clone)]
pub enum Discovery {
    /// `host:port` of every broker of the cluster.
    Static {
        /// Resolved again in every round, so addresses may change.
        peers: Vec<String>,
    },
    /// All addresses of one DNS name, such as a headless Service.
    Dns {
        /// The name.
        host: String,
        /// The peers' port, the same for all.
        port: u16,
    },
    /// Addresses supplied by a watch task.
    Watched(DiscoveredPeers),
}

impl Discovery {
    /// Runs one discovery round. Also returns the unresolved names with their errors, which are
    /// normal for brokers that have not started yet.
    pub async fn resolve(&mut self) -> (BTreeSet<SocketAddr>, Vec<(String, String)>) {
        let mut unresolved = Vec::new();
        let targets: Vec<String> = match self {
            Self::Static { peers } => peers.clone(),
            Self::Dns { host, port } => vec![format!("{host}:{port}")],
            Self::Watched(found) => {
                let (targets, problem) = found.current();
                unresolved.extend(problem.map(|problem| ("the watch".to_owned(), problem)));
                targets.into_iter().collect()
            }
        };
        let mut addresses = BTreeSet::new();
        for target in &targets {
            match tokio::net::lookup_host(target.as_str()).await {
                // A name may have both an IPv4 and an IPv6 address. The duplicate link is dropped
                // after the handshake.
                Ok(found) => addresses.extend(found.take(ADDRESSES_MAX)),
                Err(error) => unresolved.push((target.clone(), error.to_string())),
            }
        }
        while addresses.len() > ADDRESSES_MAX {
            addresses.pop_last();
        }
        (addresses, unresolved)
    }

    /// Waits until the discovery source reports a change, if it can report any.
    pub async fn changed(&mut self) {
        match self {
            Self::Watched(found) => found.changed().await,
            Self::Static { .. } | Self::Dns { .. } => std::future::pending().await,
        }
    }
}
