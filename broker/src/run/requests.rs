//! What USR1 and USR2 ask of Mosquitto, as far as there is something to do here.

use super::Broker;

/// USR1 has Mosquitto write its file of sessions and retained messages.
pub(super) fn save(broker: &Broker) {
    if broker.keeps {
        tracing::info!(
            "USR1: nothing is left to save: what is acknowledged is on the disk already"
        );
    } else {
        tracing::info!("USR1: nothing is saved: this broker keeps nothing, see `persistence`");
    }
}

/// USR2 has Mosquitto print its tree of subscriptions.
pub(super) fn tell(broker: &Broker) {
    let (own, kept) = (broker.cluster.totals.own(), broker.cluster.meta.state().totals());
    tracing::info!(
        clients = own.clients_connected,
        subscriptions = own.subscriptions,
        shared_subscriptions = own.shared_subscriptions,
        kept_sessions = kept.sessions,
        "USR2: subscriptions are counted, not listed"
    );
}
