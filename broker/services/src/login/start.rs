//! Sets up the configured identity providers, and starts the `login` thread.

use std::io;
use std::sync::Arc;

use broker_config::Config;
use broker_identity::{Driver, SetupError};
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::runtime::Builder;

use super::hash_limiter::HashLimiter;
use super::provider::Provider;
use super::provider_requests::{Remote, Shared};
use super::{Logins, PasswordPool};
use broker_cluster::inter_thread::Clock;

/// Why the identity providers cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// A provider's settings are invalid.
    #[error("cannot set up the identity provider {name:?}")]
    Setup {
        /// The provider's name.
        name: String,
        /// The cause.
        source: SetupError,
    },
    /// The thread cannot be spawned, or random bytes are unavailable.
    #[error("cannot start the login thread")]
    Thread(#[from] io::Error),
}

impl Logins {
    /// Sets up the providers without contacting them, so an outage does not delay startup.
    ///
    /// # Errors
    /// [`LoginError`].
    pub fn start(
        config: &Config,
        clock: Clock,
        passwords: &Arc<PasswordPool>,
    ) -> Result<Self, LoginError> {
        let drivers = config.authentication.iter().map(|one| {
            let drivers = || Ok([Driver::new(one)?, Driver::for_authorization(one)?]);
            drivers().map_err(|source| LoginError::Setup { name: one.name.clone(), source })
        });
        let drivers = drivers.collect::<Result<Vec<_>, _>>()?;
        let needs_thread = drivers.iter().flatten().any(Option::is_some);
        let shared = needs_thread.then(|| start_thread(clock, passwords)).transpose()?;
        let sources =
            config.authentication.iter().zip(drivers).map(|(source, [login, service])| {
                let listeners = config
                    .listeners
                    .iter()
                    .map(|listener| listener.uses_provider(source))
                    .collect();
                let source = Arc::new(source.clone());
                let remote = |config, driver: Option<_>| {
                    Some(Remote::new(&config, driver?, shared.as_ref()?))
                };
                let service =
                    source.for_authorization().and_then(|it| remote(Arc::new(it), service));
                let remote = remote(Arc::clone(&source), login);
                Arc::new(Provider::new(source, clock, listeners, remote, service))
            });
        Ok(Self { providers: sources.collect() })
    }
}

/// The thread ends with the process.
fn start_thread(clock: Clock, passwords: &Arc<PasswordPool>) -> io::Result<Arc<Shared>> {
    let mut secret = [0; 64];
    SystemRandom::new()
        .fill(&mut secret)
        .map_err(|_| io::Error::other("cannot generate random bytes"))?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let thread = runtime.handle().clone();
    std::thread::Builder::new()
        .name("login".to_owned())
        .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(Arc::new(Shared { clock, thread, secret, hashes: HashLimiter::new(Arc::clone(passwords)) }))
}
