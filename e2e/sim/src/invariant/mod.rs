//! The simulation's invariants, one per file. Most only read the history.

mod acknowledged_is_delivered;
mod acknowledgement_order;
mod acl_removal;
mod denied_is_not_delivered;
mod durable_session_stays;
mod equal_state;
mod last_value;
mod live_is_delivered;
mod one_connection;
mod one_leader;
mod order;
mod qos2_once;
mod ready_is_writable;
mod refused_is_not_delivered;
mod retained_is_committed;
mod session_expiry;
mod steady_time;
mod streams;
mod wills;

pub(crate) use equal_state::sample_states;
pub(crate) use ready_is_writable::probe_ready_brokers;
pub(crate) use steady_time::watch_time;

use crate::counters::Tally;
use crate::event::Event;
use crate::network::Network;
use crate::oracle::Oracle;

/// A property that is checked against the simulation history.
pub(crate) trait Invariant: Send {
    /// The module name, used in violation reports.
    fn name(&self) -> &'static str;

    /// Checks an event.
    ///
    /// # Errors
    /// The event violates the invariant.
    fn observe(&mut self, event: &Event) -> Result<(), String> {
        let _ = event;
        Ok(())
    }

    /// Describes outstanding deliveries. The cluster is not quiescent until they arrive.
    fn awaited(&self) -> Option<String> {
        None
    }

    /// Runs the final check, once the cluster is healed and quiescent.
    ///
    /// # Errors
    /// An expected event is missing.
    fn end(&mut self, oracle: &Oracle) -> Result<(), String> {
        let _ = oracle;
        Ok(())
    }
}

/// Creates all invariants.
pub(crate) fn all(network: &Network, tally: &Tally) -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(one_leader::OneLeader::default()),
        Box::new(equal_state::EqualState::default()),
        Box::new(one_connection::OneConnection::new(network.clone())),
        Box::new(durable_session_stays::DurableSessionStays),
        Box::new(session_expiry::SessionExpiry),
        Box::new(qos2_once::Qos2Once::default()),
        Box::new(order::Order::default()),
        Box::new(acknowledgement_order::AcknowledgementOrder::default()),
        Box::new(live_is_delivered::LiveIsDelivered::new(network.clone(), tally.clone())),
        Box::new(last_value::LastValue::new(network.clone(), tally.clone())),
        Box::new(denied_is_not_delivered::DeniedIsNotDelivered::default()),
        Box::new(refused_is_not_delivered::RefusedIsNotDelivered::new(tally.clone())),
        Box::new(acl_removal::AclRemoval::default()),
        Box::new(acknowledged_is_delivered::AcknowledgedIsDelivered),
        Box::new(retained_is_committed::RetainedIsCommitted),
        Box::new(streams::Streams::new(tally.clone())),
        Box::new(wills::Wills::new(tally.clone())),
    ]
}
