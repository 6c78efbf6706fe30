//! Checks and starts rules, sinks and bridges.

use std::path::Path;

use broker_config::Config;
use tokio::task::JoinSet;

use super::LoadError;
use crate::forwarding::{Integrations, Site};
use broker_cluster::feeds::Feeds;
use broker_cluster::meta::MetaGroup;
use broker_cluster::threads::{Clock, Gate};

/// Checks a file's SQL and templates, and that this build has the drivers. It connects to nothing.
pub(super) fn check(config: &Config, path: &Path) -> Result<(), LoadError> {
    let path = || path.to_owned();
    broker_pipeline::check(&config.integrations)
        .map_err(|error| LoadError::Rule { path: path(), error })?;
    for spec in &config.integrations.sinks {
        let sink = broker_sinks::Sink::new(spec);
        sink.map_err(|fault| LoadError::Sink { path: path(), name: spec.name.clone(), fault })?;
    }
    Ok(())
}

/// Starts the supervisor as one of `tasks`. It starts no thread until there is an integration.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    config: &Config,
    meta: &MetaGroup,
    clock: Clock,
    gate: &Gate,
) -> Integrations {
    let (integrations, supervisor) = Integrations::new(Site {
        meta: meta.clone(),
        feeds: Feeds::new(meta.clone(), clock)
            .checking_retained_source(config.retained.check_source),
        cluster_name: config.cluster.as_ref().map(|cluster| cluster.name.clone()),
        data_dir: config.data_dir.clone(),
        readings: Default::default(),
    });
    tasks.spawn(supervisor.run(config.cluster.is_some().then(|| gate.clone())));
    integrations
}
