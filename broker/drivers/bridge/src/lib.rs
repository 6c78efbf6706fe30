//! Bridges to remote MQTT brokers.
//!
//! A bridge consumes a local integration queue (feed) and is an MQTT client of the remote broker.
//! It acknowledges a message only after the destination has accepted it.
//!
//! `relay` is the pure state machine, `link` opens connections, and [`run`] drives both.

mod link;
mod relay;
mod remote_limits;
mod run;
mod status;

use broker_config::BridgeSpec;
use broker_core::feed::{Publication, Queued};
use broker_core::types::Millis;
use broker_redact::Sensitive;

pub use relay::OUT;
pub use relay::loop_detection::{PATH, carried_hops, with_hops};
pub use relay::topics::local_filters;
pub use run::run;
pub use status::{Report, Status};

/// Marks a queued message whose remote topic, QoS and RETAIN are already set.
pub const DIRECT: &str = "direct";

/// Makes a dead letter from a message, the failed action and the reason. To replay it, queue the
/// message with the action as its note.
pub type DeadLetter<'a> = &'a dyn Fn(&Queued, &str, &Sensitive) -> Vec<Publication>;

/// A bridge's settings and its dependencies on the local broker.
#[derive(Clone, Copy)]
pub struct Bridge<'a> {
    /// The validated settings.
    pub spec: &'a BridgeSpec,
    /// The cluster name or hostname, used in the default client ID.
    pub host: &'a str,
    /// The name of the bridge's feed.
    pub feed: &'a str,
    /// The cluster's random ID, for loop detection.
    pub site: u64,
    /// Receives the bridge's status.
    pub status: &'a Status,
    /// The broker's clock.
    pub now: &'a dyn Fn() -> Millis,
    /// Builds dead letters.
    pub dead_letter: DeadLetter<'a>,
}

impl Bridge<'_> {
    fn client_id(&self) -> String {
        let given = self.spec.remote.client_id.clone();
        given.unwrap_or_else(|| format!("{}.{}", self.host, self.spec.name))
    }

    fn notification_topic(&self) -> String {
        let given = self.spec.notification_topic.clone();
        given.unwrap_or_else(|| format!("$SYS/broker/connection/{}/state", self.client_id()))
    }
}
