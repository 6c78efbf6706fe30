//! Computes the slow hashes of accounts, one at a time and off the serving thread. Logins of devices
//! have other threads, so neither can hold up the other.

use std::sync::Arc;

use broker_admin_api::Reason;
use broker_policy::PasswordHash;
use broker_policy::password::Argon2Cost;
use broker_process::blocking::spawn_blocking;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::refusal::Refusal;

/// Hashes that wait for their turn. A further one is refused.
const WAITING_MAX: usize = 16;

pub(super) struct Hashes {
    places: Semaphore,
    turn: Arc<Semaphore>,
}

impl Default for Hashes {
    fn default() -> Self {
        Self { places: Semaphore::new(WAITING_MAX), turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Hashes {
    pub(super) async fn create(&self, password: String) -> Result<PasswordHash, Refusal> {
        let (password, salt) = (Zeroizing::new(password), super::random()?);
        let create = move || {
            PasswordHash::argon2id(password.as_bytes(), salt.as_bytes(), Argon2Cost::default())
        };
        self.run(create).await?.map_err(|error| Refusal::new(Reason::Internal, error.to_string()))
    }

    /// Takes as long without a hash, so that the time doesn't tell which accounts exist.
    pub(super) async fn verify(
        &self,
        hash: Option<PasswordHash>,
        password: String,
    ) -> Result<bool, Refusal> {
        let Some(hash) = hash else { return self.create(password).await.map(|_| false) };
        let password = Zeroizing::new(password);
        self.run(move || hash.verify(password.as_bytes())).await
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let busy = |_| Refusal::new(Reason::Overloaded, "too many passwords wait: try again");
        let _place = self.places.try_acquire().map_err(busy)?;
        // The work keeps the turn, also if its caller hangs up.
        let turn = Arc::clone(&self.turn).acquire_owned().await;
        Ok(spawn_blocking(move || (work(), turn).0).await?)
    }
}
