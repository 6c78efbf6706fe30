//! The active extensions of this broker. Each module is loaded once and shared by all threads.
//!
//! A call starts on the calling thread. A slow or blocking call moves to the `extension` threads,
//! which start with the first extension (ADR 19). A worker confirms a policy only once it has that
//! policy's extensions.

mod bridge_delivery;
mod chain;
mod dead_letters;
mod dry_run;
mod extension;
pub mod files;
mod hook_result;
mod hooks;
mod http_client;
mod loader;
mod memory_budget;
mod publisher;
mod shared_runtime;
mod side_effects;
mod status;
mod timer_event_hooks;

use std::sync::Arc;

use broker_cluster::feeds::ValidatorFactory;
use broker_cluster::raft::RaftGroup;
use broker_core::feed::FeedError;
use broker_core::validation::MessageValidator;
use broker_extension::{Event, Hook};
#[cfg(feature = "extensions")]
use broker_wasm::load as compile;
use tokio::sync::{Mutex, mpsc, oneshot, watch};

pub use chain::Conclusion;
pub use extension::Outcome;
pub use hook_result::rejection_reason;
pub use loader::Loaded;
pub use shared_runtime::ExtensionEnv;

/// Maximum disconnect requests queued for the admin API. Further calls wait.
const DISCONNECTS_MAX: usize = 64;

/// The extension's name, the client ID to disconnect, and a sender dropped on completion.
pub type Disconnection = (String, String, oneshot::Sender<()>);

/// The loaded extensions. Cheap to clone. The default has none.
#[derive(Clone)]
pub struct ActiveExtensions {
    loaded: watch::Sender<Arc<Loaded>>,
    disconnects: mpsc::Sender<Disconnection>,
    disconnections: Arc<Mutex<mpsc::Receiver<Disconnection>>>,
}

impl Default for ActiveExtensions {
    fn default() -> Self {
        let (disconnects, queue) = mpsc::channel(DISCONNECTS_MAX);
        Self {
            loaded: watch::Sender::default(),
            disconnects,
            disconnections: Arc::new(queue.into()),
        }
    }
}

impl ActiveExtensions {
    /// Subscribes to changes.
    pub fn watch(&self) -> watch::Receiver<Arc<Loaded>> {
        self.loaded.subscribe()
    }

    fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.borrow())
    }

    /// Waits until there is an extension.
    pub async fn wait_for_any(&self) {
        let _ = self.watch().wait_for(|loaded| !loaded.entries.is_empty()).await;
    }

    /// The next client that an extension disconnects. Cancel-safe.
    pub async fn next_disconnect(&self) -> Disconnection {
        match self.disconnections.lock().await.recv().await {
            Some(next) => next,
            None => std::future::pending().await,
        }
    }

    /// Calls all extensions in order, or `only` one, on the `extension` threads.
    pub async fn call_hooks(
        &self,
        only: Option<&str>,
        event: Box<Event>,
    ) -> (Box<Event>, Conclusion) {
        match &self.current().chain {
            Some(chain) => chain.narrow_to(only).call_all(event).await,
            None => (event, None),
        }
    }

    /// Adds the extensions after the schemas, for messages that do not enter through a worker.
    pub fn chain_after(
        &self,
        schemas: impl Fn() -> Result<Option<Box<dyn MessageValidator>>, FeedError>
        + Send
        + Sync
        + 'static,
        raft: &RaftGroup,
    ) -> ValidatorFactory {
        let (loaded, policies) = (self.watch(), raft.policy());
        Arc::new(move || {
            let policy = Arc::clone(&policies.borrow().policy);
            let current = Arc::clone(&loaded.borrow());
            if !current.is_current_for(&policy) {
                return Err(FeedError::Compiling);
            }
            let schemas = schemas()?;
            let chain = current.chain.clone().filter(|chain| chain.has_hook(Hook::Publish));
            Ok((schemas.is_some() || chain.is_some())
                .then(|| hooks::build_validator(schemas, chain)))
        })
    }
}

#[cfg(not(feature = "extensions"))]
fn compile(_: &[u8]) -> Result<Arc<dyn broker_extension::Program>, String> {
    Err("this broker is built without extensions: rebuild it with the extensions feature".into())
}
