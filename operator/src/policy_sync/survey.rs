//! Asks the brokers for their statuses. IO.

use std::time::Duration;

use broker_policy::Revision;
use futures::future::join_all;
use operator_core::rights::Survey;
use tokio::time::Instant;

use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};

/// How often brokers are asked while a change is fresh.
const FAST_POLL: Duration = Duration::from_millis(20);
/// How long a change counts as fresh.
const FRESH: Duration = Duration::from_secs(3);
/// How often brokers are asked after that.
const SLOW_POLL: Duration = Duration::from_millis(250);

/// Asks all brokers at once. A broker without an answer counts as silent if `may_have_clients` says so of its name.
pub async fn survey(
    admin: &dyn BrokerAdmin,
    brokers: &[BrokerEndpoint],
    may_have_clients: impl Fn(&str) -> bool,
) -> Survey {
    let answers = join_all(brokers.iter().map(|broker| admin.status(broker))).await;
    let mut survey = Survey::default();
    for (broker, answer) in brokers.iter().zip(answers) {
        if let Ok(status) = answer {
            survey.answers.insert(broker.name.clone(), status);
        } else if may_have_clients(&broker.name) {
            survey.silent.push(broker.name.clone());
        }
    }
    survey
}

/// Repeats a [`survey`] until every serving broker enforces `revision`, or until `deadline`. Returns the last one.
pub async fn wait_until_enforced(
    admin: &dyn BrokerAdmin,
    brokers: &[BrokerEndpoint],
    revision: Revision,
    deadline: Instant,
    may_have_clients: impl Fn(&str) -> bool,
) -> Survey {
    let started = Instant::now();
    loop {
        let found = survey(admin, brokers, &may_have_clients).await;
        if found.coverage(revision).is_complete() || Instant::now() >= deadline {
            return found;
        }
        let pause = if started.elapsed() < FRESH { FAST_POLL } else { SLOW_POLL };
        tokio::time::sleep(pause).await;
    }
}
