//! Polls the brokers' statuses. IO.

use std::time::Duration;

use broker_policy::Revision;
use futures::future::join_all;
use operator_core::access_control::BrokerStatuses;
use tokio::time::Instant;

use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};

/// The poll interval just after a change.
const FAST_POLL: Duration = Duration::from_millis(20);
/// How long fast polling lasts.
const FRESH: Duration = Duration::from_secs(3);
/// The poll interval afterwards.
const SLOW_POLL: Duration = Duration::from_millis(250);

/// Queries all brokers concurrently. An unreachable broker counts as silent if `may_have_clients`
/// is true for its name.
pub async fn poll_statuses(
    admin: &dyn BrokerAdmin,
    brokers: &[BrokerEndpoint],
    may_have_clients: impl Fn(&str) -> bool,
) -> BrokerStatuses {
    let answers = join_all(brokers.iter().map(|broker| admin.status(broker))).await;
    let mut observation = BrokerStatuses::default();
    for (broker, answer) in brokers.iter().zip(answers) {
        if let Ok(status) = answer {
            observation.by_broker.insert(broker.name.clone(), status);
        } else if may_have_clients(&broker.name) {
            observation.unreachable.push(broker.name.clone());
        }
    }
    observation
}

/// Repeats a [`poll_statuses`] until every serving broker enforces `revision`, or until `deadline`. Returns the last one.
pub async fn wait_until_enforced(
    admin: &dyn BrokerAdmin,
    brokers: &[BrokerEndpoint],
    revision: Revision,
    deadline: Instant,
    may_have_clients: impl Fn(&str) -> bool,
) -> BrokerStatuses {
    let started = Instant::now();
    loop {
        let found = poll_statuses(admin, brokers, &may_have_clients).await;
        if found.coverage(revision).is_complete() || Instant::now() >= deadline {
            return found;
        }
        let pause = if started.elapsed() < FRESH { FAST_POLL } else { SLOW_POLL };
        tokio::time::sleep(pause).await;
    }
}
