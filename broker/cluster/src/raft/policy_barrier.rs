//! Waits until the workers of all members enforce a policy.
//!
//! A disconnected member may be down, or partitioned with its clients. The wait lasts until it must
//! have fenced itself, measured from the loss of the link, so only changes in that window are
//! delayed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::types::NodeId;
use openraft::{AsyncRuntime, Instant};
use tokio::sync::watch;

use super::proposals::InstantOf;
use super::read_lease::parse_u64s;
use super::rpc_client::kind;
use super::{RaftGroup, STATUS_POLL};
use crate::link_types::LinkEvent;
use crate::replier::Replier;
use crate::runtime_traits::{Environment, PeerLinks, spawn};
use broker_process::poison_free_lock::lock;

/// How long a node keeps serving without a leader, in milliseconds. Longer than an election.
pub const LEADERLESS_MILLIS_MAX: u64 = 5_000;

/// Time for a fenced node to notice it and to disconnect its clients.
const FENCING: Duration = Duration::from_millis(500);

/// Maximum time that a peer's request is held. The peer then retries.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum lost links tracked. The oldest is evicted.
const LOST_LINKS_MAX: usize = 256;

/// The hub's report.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Enforcement {
    serial: Option<u64>,
    has_served: bool,
}

/// This node's progress, and the times at which it lost its peers.
pub(super) struct PolicyBarrier<E: Environment> {
    report: watch::Sender<Enforcement>,
    /// Only the cluster thread touches it.
    promised: AtomicU64,
    started: InstantOf<E>,
    lost_links: Mutex<BTreeMap<NodeId, InstantOf<E>>>,
}

impl<E: Environment> Default for PolicyBarrier<E> {
    fn default() -> Self {
        let started = InstantOf::<E>::now();
        Self {
            report: watch::Sender::default(),
            promised: AtomicU64::new(0),
            started,
            lost_links: Mutex::default(),
        }
    }
}

impl<E: Environment> PolicyBarrier<E> {
    pub(super) fn on_link_event(&self, event: &LinkEvent) {
        let LinkEvent::Down { node, .. } = event else { return };
        let mut lost_links = lock(&self.lost_links);
        lost_links.insert(*node, InstantOf::<E>::now());
        if lost_links.len() > LOST_LINKS_MAX {
            let oldest = lost_links.values().copied().min();
            lost_links.retain(|_, at| Some(*at) != oldest);
        }
    }

    /// Handles [`kind::ENFORCED`]. The body is an eight-byte serial.
    pub(super) fn handle_enforced_request(self: &Arc<Self>, body: &[u8], replier: Replier) {
        let Some([serial]) = parse_u64s(body) else {
            return replier.fail("a serial must be eight bytes: run the same version");
        };
        let has_served = self.report.borrow().has_served;
        if !has_served {
            // A node that is still joining has no clients, so a promise is enough.
            self.promised.fetch_max(serial, Ordering::Relaxed);
            return replier.reply(&[]);
        }
        let this = Arc::clone(self);
        spawn::<E>(async move {
            if E::Runtime::timeout(RESPONSE_TIMEOUT, this.wait_enforced(serial)).await.is_ok() {
                replier.reply(&[]);
            } else {
                replier.fail("this broker does not enforce the policy yet");
            }
        });
    }

    async fn wait_enforced(&self, serial: u64) -> bool {
        self.report.subscribe().wait_for(|report| report.serial >= Some(serial)).await.is_ok()
    }

    fn unlinked_duration(&self, node: NodeId) -> Duration {
        lock(&self.lost_links).get(&node).unwrap_or(&self.started).elapsed()
    }

    async fn confirms_serial(
        &self,
        links: &E::Links,
        node: NodeId,
        serial: u64,
        timeout: Duration,
    ) -> bool {
        if node == links.node_id() {
            return self.wait_enforced(serial).await;
        }
        while links.is_live(node) || self.unlinked_duration(node) < timeout {
            if links.request(node, kind::ENFORCED, &serial.to_le_bytes()).await.is_ok() {
                return true;
            }
            E::Runtime::sleep(STATUS_POLL).await;
        }
        false
    }
}

impl<E: Environment> RaftGroup<E> {
    /// Called by the hub with the serial that all workers enforce, and its readiness.
    pub fn set_enforced(&self, serial: Option<u64>, is_open: bool) {
        self.policy_barrier.report.send_if_modified(|report| {
            let next = Enforcement { serial, has_served: report.has_served || is_open };
            std::mem::replace(report, next) != next
        });
    }

    /// The serial that all workers of this node enforce; `None` before the first.
    pub fn enforced_serial(&self) -> Option<u64> {
        self.policy_barrier.report.borrow().serial
    }

    /// The lowest policy serial under which the hub may accept clients.
    pub fn promised_serial(&self) -> u64 {
        self.policy_barrier.promised.load(Ordering::Relaxed)
    }

    /// Waits for all members, and returns the names of those that did not confirm the serial.
    pub async fn wait_enforced(&self, serial: u64) -> Vec<String> {
        let timeout =
            self.status.contact_timeout() + Duration::from_millis(LEADERLESS_MILLIS_MAX) + FENCING;
        let requests = self.status().members.into_iter().map(|member| async move {
            let confirms =
                self.policy_barrier.confirms_serial(&self.links, member.node, serial, timeout);
            (!E::Runtime::timeout(timeout, confirms).await.unwrap_or(false)).then_some(member.name)
        });
        futures::future::join_all(requests).await.into_iter().flatten().collect()
    }
}
