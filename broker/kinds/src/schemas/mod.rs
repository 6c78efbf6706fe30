//! The active schemas of this broker, compiled once and shared by all threads.
//!
//! A worker confirms a policy only once it has that policy's schemas, so a starting broker's
//! listeners stay closed until they are compiled.

mod compiled;
mod sparkplug_births;
mod status;

use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::SchemaFailure;
use broker_cluster::raft::RaftGroup;
use broker_core::feed::FeedError;
use broker_core::validation::MessageValidator;
use broker_schema::Schemas;
use broker_validation::ValidatorContext;
use tokio::sync::watch;

use crate::STACK_BYTES;
use broker_process::blocking::run_on_new_thread;
pub use compiled::Compiled;
pub(crate) use sparkplug_births::births_feed;

/// The interval between checks of the stored Sparkplug births.
const COMPACTION_PAUSE: Duration = Duration::from_secs(10);
/// The minimum interval between log lines about validation failures.
const LOG_PAUSE: Duration = Duration::from_secs(5);

/// The compiled schemas. Cheap to clone. The default has none.
#[derive(Clone, Default)]
pub struct ActiveSchemas(watch::Sender<Arc<Compiled>>);

impl ActiveSchemas {
    /// Subscribes to changes.
    pub fn watch(&self) -> watch::Receiver<Arc<Compiled>> {
        self.0.subscribe()
    }

    /// The schemas as they are compiled now. They may lag behind the records for a moment.
    pub fn current(&self) -> Schemas {
        self.0.borrow().schemas.clone()
    }

    /// Waits until there is a schema.
    pub async fn wait_for_any(&self) {
        let _ = self.watch().wait_for(|compiled| !compiled.entries.is_empty()).await;
    }

    /// Waits until the records that this broker has applied are compiled.
    pub async fn wait_until_compiled(&self, raft: &RaftGroup) -> Schemas {
        let (mut compiled, mut policies) = (self.watch(), raft.policy());
        loop {
            let policy = Arc::clone(&policies.borrow_and_update().policy);
            let current = Arc::clone(&compiled.borrow_and_update());
            if current.is_current_for(&policy) {
                return current.schemas.clone();
            }
            tokio::select! {
                _ = compiled.changed() => {}
                // A schema may be removed before it is compiled.
                Ok(()) = policies.changed() => {}
            }
        }
    }

    /// The validators for messages that do not enter through a worker.
    pub fn validator_factory(
        &self,
        raft: &RaftGroup,
    ) -> impl Fn() -> Result<Option<Box<dyn MessageValidator>>, FeedError> + use<> {
        let (compiled, policies) = (self.watch(), raft.policy());
        move || {
            let policy = Arc::clone(&policies.borrow().policy);
            let current = Arc::clone(&compiled.borrow());
            current.is_current_for(&policy).then(|| current.validator()).ok_or(FeedError::Compiling)
        }
    }

    /// Compiles the records whenever they change, until it is dropped. A task of the main thread.
    pub async fn compile_on_change(self, raft: RaftGroup, site: ValidatorContext) {
        let births = Arc::new(sparkplug_births::StoredBirths::new(&raft));
        self.0.send_replace(Arc::new(Compiled::with_births(Arc::clone(&births) as _)));
        let compact = async {
            loop {
                self.wait_for_any().await;
                tokio::time::sleep(COMPACTION_PAUSE).await;
                if raft.leadership().borrow().leader == Some(raft.node_id()) {
                    Arc::clone(&births).compact().await;
                }
            }
        };
        tokio::select! {
            () = compact => {}
            () = self.compile_changes(&raft, site) => {}
        }
    }

    async fn compile_changes(&self, raft: &RaftGroup, site: ValidatorContext) {
        let mut policies = raft.policy();
        loop {
            let policy = Arc::clone(&policies.borrow_and_update().policy);
            let before = Arc::clone(&self.0.borrow());
            if !before.matches_policy(&policy) {
                let site = site.clone();
                match run_on_new_thread("schemas", STACK_BYTES, move || {
                    before.recompile(&policy, site)
                })
                .await
                {
                    Ok(next) => drop(self.0.send_replace(Arc::new(next))),
                    // Returning stops the broker, which could not enforce its schemas.
                    Err(error) => return tracing::error!(%error, "cannot compile the schemas"),
                }
            }
            if policies.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Periodically logs the latest failure, because MQTT 3 clients are not notified.
    pub async fn log_failures(self) {
        loop {
            self.wait_for_any().await;
            tokio::time::sleep(LOG_PAUSE).await;
            let news = self.0.borrow().stats.take_new_failures();
            if let Some((failures, schema, last)) = news {
                let SchemaFailure { client_id, topic, reason, .. } = last;
                tracing::info!(
                    failures,
                    schema,
                    client_id,
                    topic,
                    reason,
                    "a message failed schema validation"
                );
            }
        }
    }
}

/// The name of the queue of a schema's flagged messages.
pub(crate) fn flagged_feed(schema: &str) -> String {
    format!("{}{schema}", broker_core::validation::REVIEW_FEED_PREFIX)
}
