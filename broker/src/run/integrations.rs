//! Checks and starts rules, sinks, bridges, schemas and extensions.

use std::path::Path;
use std::sync::Arc;

use broker_config::Config;
use tokio::task::JoinSet;

use super::{Cluster, LoadError, Workers};
use broker_cluster::Links;
use broker_cluster::feeds::Feeds;
use broker_cluster::inter_thread::{Clock, ReadinessGate};
use broker_kinds::{DeclaredKinds, extensions::ExtensionEnv};

/// Checks a file's SQL and templates, and that this build has the drivers. It connects to nothing.
pub(super) fn check(config: &Config, path: &Path) -> Result<(), LoadError> {
    let path = || path.to_owned();
    broker_integration_spec::check(&config.integrations)
        .map_err(|error| LoadError::Rule { path: path(), error })?;
    for spec in &config.integrations.sinks {
        let sink = broker_sinks::Sink::new(spec);
        sink.map_err(|fault| LoadError::Sink { path: path(), name: spec.name.clone(), fault })?;
    }
    Ok(())
}

/// The broker details that schema validation needs.
fn validator_context(config: &Config, links: &Links) -> broker_validation::ValidatorContext {
    let node_id = links.node_id().0;
    broker_validation::ValidatorContext {
        node: links.name().to_owned(),
        node_id,
        // Without random bytes no worker starts.
        seed: crate::control::random().map_or(node_id.into(), u128::from_be_bytes),
        packet_bytes_max: config.mqtt.packet_bytes_max as usize,
    }
}

/// Starts the tasks that watch the records. They spawn no thread until a record needs one.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    config: &Arc<Config>,
    (Cluster { raft, links, .. }, workers): (&Cluster, &Workers),
    clock: Clock,
    gate: &ReadinessGate,
    budget: Option<u64>,
) -> DeclaredKinds {
    let Workers { schemas, extensions, .. } = workers;
    let feeds = Feeds::new(raft.clone())
        .with_retained_source_check(config.retained.check_source)
        .with_validators(extensions.chain_after(schemas.validator_factory(raft), raft));
    let (name, workers, raft) = (links.name().to_owned(), workers.count(), raft.clone());
    let (schema_site, config, gate) =
        (validator_context(config, links), Arc::clone(config), gate.clone());
    let site = ExtensionEnv { config, name, workers, budget, clock, raft, feeds, gate };
    DeclaredKinds::start(tasks, (schemas.clone(), schema_site), (extensions.clone(), site))
}
