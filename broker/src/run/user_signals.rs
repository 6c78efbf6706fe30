//! Handles Mosquitto's USR1 and USR2 signals, as far as they apply.

use super::Broker;

/// On USR1, Mosquitto saves its sessions and retained messages.
pub(super) fn handle_usr1(broker: &Broker) {
    if broker.is_persistent {
        tracing::info!("USR1: nothing to save: acknowledged data is already on disk");
    } else {
        tracing::info!("USR1: nothing is saved: `persistence` is disabled");
    }
}

/// On USR2, Mosquitto prints its subscription tree.
pub(super) fn handle_usr2(broker: &Broker) {
    let (own, kept) = (broker.cluster.totals.local(), broker.cluster.raft.state().totals());
    tracing::info!(
        clients = own.clients_connected,
        subscriptions = own.subscriptions,
        shared_subscriptions = own.shared_subscriptions,
        kept_sessions = kept.sessions,
        "USR2: subscriptions are counted, not listed"
    );
}
