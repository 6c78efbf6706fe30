//! Hashes account passwords serially, off the serving thread. MQTT logins use separate threads, so
//! neither can block the other.

use std::sync::Arc;

use broker_admin_api::Reason;
use broker_policy::PasswordHash;
use broker_policy::password::Argon2Cost;
use broker_process::blocking::spawn_blocking;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::api_error::ApiError;

/// Maximum number of queued hash operations.
const WAITING_MAX: usize = 16;

pub(super) struct Hashes {
    queue_slots: Semaphore,
    hash_permit: Arc<Semaphore>,
}

impl Default for Hashes {
    fn default() -> Self {
        Self { queue_slots: Semaphore::new(WAITING_MAX), hash_permit: Arc::new(Semaphore::new(1)) }
    }
}

impl Hashes {
    pub(super) async fn create(&self, password: String) -> Result<PasswordHash, ApiError> {
        let (password, salt) = (Zeroizing::new(password), super::random_secret()?);
        let create = move || {
            PasswordHash::argon2id(password.as_bytes(), salt.as_bytes(), Argon2Cost::default())
        };
        self.run(create).await?.map_err(|error| ApiError::new(Reason::Internal, error.to_string()))
    }

    /// Takes equally long without a hash, so timing does not reveal which accounts exist.
    pub(super) async fn verify(
        &self,
        hash: Option<PasswordHash>,
        password: String,
    ) -> Result<bool, ApiError> {
        let Some(hash) = hash else { return self.create(password).await.map(|_| false) };
        let password = Zeroizing::new(password);
        self.run(move || hash.verify(password.as_bytes())).await
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let busy = |_| ApiError::new(Reason::Overloaded, "password queue is full: try again");
        let _place = self.queue_slots.try_acquire().map_err(busy)?;
        // The task holds the permit even if the caller disconnects.
        let turn = Arc::clone(&self.hash_permit).acquire_owned().await;
        Ok(spawn_blocking(move || (work(), turn).0).await?)
    }
}
