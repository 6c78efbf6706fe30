//! Bridges to other MQTT brokers.
//!
//! A bridge is a member of a feed on this side, and an MQTT client on the far side. It acknowledges
//! a message to one side only when the other side has it.
//!
//! `relay` makes the decisions and is pure. `link` opens connections, and [`run`] joins the two.

mod link;
mod profile;
mod relay;
mod run;
mod status;

use broker_config::BridgeSpec;
use broker_core::feed::{Publication, Queued};
use broker_core::types::Millis;
use broker_redact::Sensitive;

pub use relay::loops::{PATH, carried_hops, with_hops};
pub use relay::topics::local_filters;
pub use run::run;
pub use status::{Report, Status};

/// The note of a queued message that already has its remote topic, QoS and RETAIN.
pub const DIRECT: &str = "direct";

/// Makes a dead letter from a message, the failed action and the reason. To replay it, queue the
/// message with the action as its note.
pub type DeadLetter<'a> = &'a dyn Fn(&Queued, &str, &Sensitive) -> Vec<Publication>;

/// A bridge, and what it needs from its broker.
#[derive(Clone, Copy)]
pub struct Bridge<'a> {
    /// The validated settings.
    pub spec: &'a BridgeSpec,
    /// The name of the cluster or the machine, for the default client identifier.
    pub host: &'a str,
    /// The name of the bridge's feed.
    pub feed: &'a str,
    /// The cluster's random identity, for the detection of loops.
    pub site: u64,
    /// Where the bridge reports.
    pub status: &'a Status,
    /// The broker's clock.
    pub now: &'a dyn Fn() -> Millis,
    /// The format of dead letters.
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
