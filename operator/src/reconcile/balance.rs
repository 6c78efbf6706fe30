//! Sends client rebalancing requests to brokers, on both platforms. IO; makes no decisions.

use operator_core::balance::{BalanceInput, Decision};

use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};

/// Takes the next step. Returns the decision, or an empty one if its note could not be stored.
pub(crate) async fn rebalance(
    admin: &dyn BrokerAdmin,
    endpoint: impl Fn(&str) -> Result<BrokerEndpoint, String>,
    situation: BalanceInput<'_>,
) -> Decision {
    let decision = situation.decide();
    for (broker, request) in &decision.requests {
        let asked = match endpoint(broker) {
            Ok(at) => admin.move_clients(&at, request).await.map_err(|error| error.with_causes()),
            Err(problem) => Err(problem),
        };
        if let Err(problem) = asked {
            tracing::warn!(broker, problem, "a rebalancing step failed");
            if request.note.is_some() {
                return Decision::default();
            }
        }
    }
    decision
}
