//! Locates and disconnects users' connections across all workers and brokers.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use broker_control::Connections;
use broker_core::types::NodeId;
use broker_policy::realm::{login_name, qualify_username};
use bytes::Bytes;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use broker_cluster::inter_thread::{ControlAction, ToWorker, UserAddresses, WorkerHandle};
use broker_cluster::{FrameKind, LinkEvent, Links, PeerHandler, Replier};

/// Slower brokers are skipped. The new ACLs still apply to their clients.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes of names in one frame.
const PART_BYTES: usize = 512 << 10;

/// The body of a frame is this and a list of names, as JSON.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Verb {
    Kick,
    Locate,
}

/// The connected users of a cluster.
pub(crate) struct Users {
    local_workers: Workers,
    links: Links,
}

impl Users {
    /// Also starts serving peer requests. Call it before accepting clients.
    pub(crate) fn new(workers: Arc<[WorkerHandle]>, links: Links) -> Self {
        let local_workers = Workers(workers);
        links.register_handler(
            FrameKind::CONTROL..=FrameKind::CONTROL,
            Arc::new(local_workers.clone()),
        );
        Self { local_workers, links }
    }

    /// Disconnects these users of a realm. The empty name selects anonymous clients.
    pub(super) async fn disconnect(
        &self,
        realm: Option<&str>,
        names: impl IntoIterator<Item = &str>,
    ) {
        self.request_in_batches(Verb::Kick, realm, names).await;
    }

    /// The connections of these users of a realm.
    pub(super) async fn find_connections(
        &self,
        realm: Option<&str>,
        names: impl IntoIterator<Item = &str>,
    ) -> Connections {
        let mut connections = Connections::new();
        for (user, address) in self.request_in_batches(Verb::Locate, realm, names).await {
            let name = login_name(Some(&user)).unwrap_or_default();
            connections.entry(name.to_owned()).or_default().push(address);
        }
        connections
    }

    async fn request_in_batches(
        &self,
        verb: Verb,
        realm: Option<&str>,
        names: impl IntoIterator<Item = &str>,
    ) -> UserAddresses {
        let (mut found, mut part, mut bytes) = (Vec::new(), HashSet::new(), 0);
        let mut names = names.into_iter().peekable();
        while let Some(name) = names.next() {
            bytes += name.len();
            part.insert(match realm {
                Some(realm) => {
                    qualify_username(realm, Some(name).filter(|n| !n.is_empty())).to_string()
                }
                None => name.to_owned(),
            });
            if bytes >= PART_BYTES || names.peek().is_none() {
                bytes = 0;
                found.extend(self.request_all_brokers(verb, std::mem::take(&mut part)).await);
            }
        }
        found
    }

    async fn request_all_brokers(&self, verb: Verb, users: HashSet<String>) -> UserAddresses {
        let body = serde_json::to_vec(&(verb, &users)).unwrap_or_default();
        let peers = self.links.outbound_nodes().into_iter().map(|node| {
            tokio::time::timeout(PEER_TIMEOUT, self.links.request(node, FrameKind::CONTROL, &body))
        });
        let (answers, mut found) =
            tokio::join!(join_all(peers), self.local_workers.request_all_workers(verb, users));
        for answer in answers.into_iter().flatten().flatten() {
            found.extend(serde_json::from_slice::<UserAddresses>(&answer).unwrap_or_default());
        }
        found
    }
}

/// The workers of this broker.
#[derive(Clone)]
struct Workers(Arc<[WorkerHandle]>);

impl Workers {
    async fn request_all_workers(&self, verb: Verb, users: HashSet<String>) -> UserAddresses {
        let users = &Arc::new(users);
        let answers = self.0.iter().map(|worker| async move {
            let (reply, answer) = oneshot::channel();
            let order = match verb {
                Verb::Kick => ControlAction::Kick(Arc::clone(users), reply),
                Verb::Locate => ControlAction::Locate(Arc::clone(users), reply),
            };
            // A worker that has stopped drops the order, and has no connections.
            let _ = worker.inbox.send(ToWorker::Control(order)).await;
            answer.await.unwrap_or_default()
        });
        join_all(answers).await.concat()
    }
}

impl PeerHandler for Workers {
    fn peer_frame(&self, _from: NodeId, _kind: u8, body: Bytes, replier: Replier) {
        let Ok((verb, users)) = serde_json::from_slice(&body) else {
            return replier.fail("malformed user request");
        };
        let workers = self.clone();
        tokio::spawn(async move {
            let found = workers.request_all_workers(verb, users).await;
            replier.reply(&serde_json::to_vec(&found).unwrap_or_default());
        });
    }

    fn link_event(&self, _event: &LinkEvent) {}
}
