//! The extensions in force on this broker: their modules are loaded once, and all threads share them.
//!
//! A call begins on the thread that needs it. One that takes long or waits goes on on the threads
//! `extension`, which exist only from the first extension on (ADR 19). A worker confirms a policy only
//! when it has that policy's extensions.

mod chain;
mod chores;
mod extension;
pub mod files;
mod hooks;
mod loader;
mod outlet;
mod platform;
mod ruling;
mod status;
mod trial;
mod web;

use std::sync::Arc;

use broker_cluster::feeds::{Gates, Judge};
use broker_cluster::meta::MetaGroup;
use broker_core::feed::FeedError;
use broker_extension::{Event, Hook};
#[cfg(feature = "extensions")]
use broker_wasm::load as compile;
use tokio::sync::{Mutex, mpsc, oneshot, watch};

pub use chain::Conclusion;
pub use extension::Outcome;
pub use loader::Loaded;
pub use platform::Site;
pub use ruling::refusal;

/// Disconnections that wait for the admin API. Further calls wait for room.
const DISCONNECTS_MAX: usize = 64;

/// An extension, a client that it disconnects, and what is dropped when that is done.
pub type Disconnection = (String, String, oneshot::Sender<()>);

/// The loaded extensions. Cheap to clone. The default has none.
#[derive(Clone)]
pub struct InForce {
    loaded: watch::Sender<Arc<Loaded>>,
    disconnects: mpsc::Sender<Disconnection>,
    disconnections: Arc<Mutex<mpsc::Receiver<Disconnection>>>,
}

impl Default for InForce {
    fn default() -> Self {
        let (disconnects, queue) = mpsc::channel(DISCONNECTS_MAX);
        Self {
            loaded: watch::Sender::default(),
            disconnects,
            disconnections: Arc::new(queue.into()),
        }
    }
}

impl InForce {
    /// Tells of each change.
    pub fn watch(&self) -> watch::Receiver<Arc<Loaded>> {
        self.loaded.subscribe()
    }

    fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.borrow())
    }

    /// Waits until there is an extension.
    pub async fn any(&self) {
        let _ = self.watch().wait_for(|loaded| !loaded.entries.is_empty()).await;
    }

    /// The next client that an extension disconnects. Cancel-safe.
    pub async fn next_disconnect(&self) -> Disconnection {
        match self.disconnections.lock().await.recv().await {
            Some(next) => next,
            None => std::future::pending().await,
        }
    }

    /// Asks all extensions in their order, or `only` this one, on their own threads.
    pub async fn ask(&self, only: Option<&str>, event: Box<Event>) -> (Box<Event>, Conclusion) {
        match &self.current().chain {
            Some(chain) => chain.only(only).ask(event).await,
            None => (event, None),
        }
    }

    /// Lets the extensions have their word after the schemas, about messages that no worker admits.
    pub fn after(&self, schemas: Gates, meta: &MetaGroup) -> Gates {
        let (loaded, policies) = (self.watch(), meta.policy());
        Arc::new(move || {
            let policy = Arc::clone(&policies.borrow().policy);
            let current = Arc::clone(&loaded.borrow());
            if !current.covers(&policy) {
                return Err(FeedError::Compiling);
            }
            let schemas: Option<Judge> = schemas()?;
            Ok(match current.chain.clone().filter(|chain| chain.has(Hook::Publish)) {
                Some(chain) => Some(hooks::judge(schemas, chain)),
                None => schemas,
            })
        })
    }
}

#[cfg(not(feature = "extensions"))]
fn compile(_: &[u8]) -> Result<Arc<dyn broker_extension::Program>, String> {
    Err("this broker is built without extensions: build it with the feature extensions".into())
}
