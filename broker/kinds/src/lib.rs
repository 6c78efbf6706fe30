//! Runs the resources that users declare: integrations, schemas, extensions and streams.
//!
//! `registry` uses all other modules, and `integrations` uses `schemas` and `extensions`.
//! `cargo xtask tidy` rejects cycles.

pub mod extensions;
pub mod integrations;
mod queue_consumer;
pub mod registry;
pub mod schemas;

use futures::FutureExt as _;
use tokio::task::JoinSet;

/// The evaluation of SQL recurses. Only touched pages cost memory.
pub const STACK_BYTES: usize = 8 << 20;

/// The running objects of all declared kinds. Cheap to clone.
#[derive(Clone)]
pub struct DeclaredKinds {
    /// Rules, sinks, bridges and streams.
    pub integrations: integrations::Integrations,
    /// The compiled schemas.
    pub schemas: schemas::ActiveSchemas,
    /// The loaded extensions.
    pub extensions: extensions::ActiveExtensions,
}

impl DeclaredKinds {
    /// Starts the tasks that apply the records. They start no thread until a record needs one.
    pub fn start(
        tasks: &mut JoinSet<()>,
        (schemas, schema_site): (schemas::ActiveSchemas, broker_validation::ValidatorContext),
        (extensions, site): (extensions::ActiveExtensions, extensions::ExtensionEnv),
    ) -> Self {
        tasks.spawn(schemas.clone().compile_on_change(site.raft.clone(), schema_site).boxed());
        tasks.spawn(schemas.clone().log_failures().boxed());
        tasks.spawn(site.feeds.clone().validate_due_messages().boxed());
        tasks.spawn(extensions.clone().load_on_change(site.clone()).boxed());
        let (integrations, supervisor) =
            integrations::Integrations::new(integrations::IntegrationEnv {
                raft: site.raft,
                feeds: site.feeds,
                cluster_name: site.config.cluster.as_ref().map(|cluster| cluster.name.clone()),
                data_dir: site.config.data_dir.clone(),
                orphan_retention_seconds: site.config.limits.orphan_retention(),
                emqx_compatibility: site.config.mqtt.emqx_compatibility,
                parse_cache: Default::default(),
                rule_memory: integrations::RuleMemory::new(site.budget),
                extensions: extensions.clone(),
                schemas: schemas.clone(),
                records_in: registry::records_in,
                plan: registry::plan,
            });
        tasks.spawn(supervisor.run(site.config.cluster.is_some().then_some(site.gate)).boxed());
        Self { integrations, schemas, extensions }
    }

    /// Waits until there is an object of any kind.
    pub async fn wait_for_any(&self) {
        tokio::select! {
            () = self.integrations.wait_for_any() => {}
            () = self.schemas.wait_for_any() => {}
            () = self.extensions.wait_for_any() => {}
        }
    }
}

/// The memory that the budgets of rules and extensions divide: at most 1 TiB, also without a limit.
fn assumed_memory(limit: Option<u64>) -> usize {
    limit.unwrap_or(u64::MAX).min(1 << 40) as usize
}
