//! Tracks record names that other writers own, and sends record origins to the brokers. IO.

use std::time::{Duration, Instant};

use broker_policy::records::Ownership;
use broker_policy::{PolicyChange, RecordKey};
use operator_core::access_control::{BrokerStatuses, Driver};

use super::push::RECORDS_PER_CHANGE;
use super::{PolicySync, now};
use crate::broker_admin::{AdminError, BrokerAdmin, BrokerEndpoint};

/// The minimum interval between ownership checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The state of ownership tracking.
#[derive(Debug, Default)]
pub(super) struct Owners {
    next_check: Option<Instant>,
    /// Whether all origins were sent. Records from before an upgrade have none.
    has_sent_origins: bool,
}

impl PolicySync {
    /// Checks whether other writers have released names, and sends all origins once. May change the
    /// desired revision. Does nothing while a push is pending.
    pub async fn sync_ownership(
        &mut self,
        driver: &mut Driver,
        admin: &dyn BrokerAdmin,
        brokers: &[BrokerEndpoint],
        survey: &BrokerStatuses,
    ) {
        let owners = &mut self.owners;
        let leader = survey.names_leader_first().first().copied();
        let Some(leader) = brokers.iter().find(|broker| Some(&*broker.name) == leader) else {
            return;
        };
        if driver.revision().is_none_or(|wanted| survey.applied_revision() != Some(wanted))
            || owners.next_check.is_some_and(|at| now() < at)
        {
            return;
        }
        let log = |error: AdminError| {
            tracing::warn!(error = error.with_causes(), "cannot update record ownership");
        };
        if !owners.has_sent_origins {
            owners.has_sent_origins =
                send_origins(driver, admin, leader).await.map_err(log).is_ok();
        }
        let asked = driver.foreign_keys();
        match owned_by_others(admin, leader, &asked).await {
            Ok(owned) => driver.record_owners(&asked, &owned),
            Err(error) => log(error),
        }
        owners.next_check = Some(now() + LOOK_EVERY);
    }
}

/// Those of the keys that other writers own.
pub(super) async fn owned_by_others(
    admin: &dyn BrokerAdmin,
    broker: &BrokerEndpoint,
    keys: &[RecordKey],
) -> Result<Vec<Ownership>, AdminError> {
    let mut owned = Vec::new();
    for keys in keys.chunks(RECORDS_PER_CHANGE) {
        owned.extend(admin.policy_owners(broker, keys).await?);
    }
    Ok(owned)
}

/// Brokers commit nothing for origins that they have already.
async fn send_origins(
    driver: &Driver,
    admin: &dyn BrokerAdmin,
    broker: &BrokerEndpoint,
) -> Result<(), AdminError> {
    let Some((compiled, provenances)) = driver.compiled().zip(driver.provenances()) else {
        return Ok(());
    };
    let keys: Vec<RecordKey> = compiled.records.records().map(|record| record.key()).collect();
    for keys in keys.chunks(RECORDS_PER_CHANGE) {
        let trace = |key: &RecordKey| Some((key.clone(), provenances.of(key, None)?));
        let change = PolicyChange {
            from: compiled.revision(),
            to: compiled.revision(),
            upserts: Vec::new(),
            removals: Vec::new(),
            provenance: keys.iter().filter_map(trace).collect(),
        };
        admin.change_policy(broker, &change).await?;
    }
    Ok(())
}
