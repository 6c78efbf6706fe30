//! Verifies slow password hashes on a thread pool, and caches successes.
//!
//! A cache entry is a keyed hash of the stored hash and the password. The key is random and never
//! leaves the process, so entries are useless elsewhere. Changing a password changes the stored
//! hash, which invalidates its entries.

use std::collections::HashSet;
use std::panic::AssertUnwindSafe;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex};

use broker_policy::PasswordHash;
use ring::hmac;
use ring::rand::SystemRandom;
use tokio::sync::oneshot;
use zeroize::Zeroizing;

use broker_process::poison_free_lock::lock;

/// Maximum queued verifications. At about 50 ms each, this bounds a client's wait.
pub const VERIFICATIONS_MAX: usize = 256;

/// Maximum cached successes in each of the two generations.
const REMEMBERED_MAX: usize = 50_000;

/// Why no verification took place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PasswordPoolError {
    /// The verification queue is full.
    #[error("the password verification queue is full")]
    Busy,
    /// The threads cannot start, or have stopped because the process is exiting.
    #[error("the password pool has stopped")]
    Stopped,
}

type Fingerprint = [u8; 32];

/// The verification threads and the cache, shared by all workers.
pub struct PasswordPool {
    /// `None` until the first verification starts the threads.
    jobs: Mutex<Option<SyncSender<Job>>>,
    threads: usize,
    secret: hmac::Key,
    success_cache: Arc<Mutex<SuccessCache>>,
}

impl std::fmt::Debug for PasswordPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordPool")
    }
}

struct Job {
    hash: PasswordHash,
    password: Zeroizing<Vec<u8>>,
    fingerprint: Fingerprint,
    reply: oneshot::Sender<bool>,
}

/// A two-generation cache. The older generation is dropped when the newer one is full, and hits are
/// promoted to the newer one.
#[derive(Default)]
struct SuccessCache {
    newer: HashSet<Fingerprint>,
    older: HashSet<Fingerprint>,
}

impl SuccessCache {
    fn contains(&mut self, fingerprint: &Fingerprint) -> bool {
        if self.newer.contains(fingerprint) {
            return true;
        }
        let known = self.older.remove(fingerprint);
        if known {
            self.insert(*fingerprint);
        }
        known
    }

    fn insert(&mut self, fingerprint: Fingerprint) {
        if self.newer.len() >= REMEMBERED_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(fingerprint);
    }
}

impl PasswordPool {
    /// Creates a pool of `threads` threads, which start on first use.
    ///
    /// # Errors
    /// Random bytes are unavailable.
    pub fn start(threads: usize) -> std::io::Result<Self> {
        let secret = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new())
            .map_err(|_| std::io::Error::other("cannot generate random bytes"))?;
        let (jobs, success_cache) = Default::default();
        Ok(Self { jobs, threads: threads.max(1), secret, success_cache })
    }

    fn spawn_threads(&self) -> Option<SyncSender<Job>> {
        let (jobs, queue) = sync_channel(VERIFICATIONS_MAX);
        let queue = Arc::new(Mutex::new(queue));
        for number in 0..self.threads {
            let (queue, remembered) = (Arc::clone(&queue), Arc::clone(&self.success_cache));
            std::thread::Builder::new()
                .name(format!("password-{number}"))
                .spawn(move || run_verifier(&queue, &remembered))
                .inspect_err(|error| tracing::error!(%error, "cannot start a password thread"))
                .ok()?;
        }
        Some(jobs)
    }

    pub(super) const fn threads(&self) -> usize {
        self.threads
    }

    /// Whether this password is cached as matching this hash.
    #[must_use]
    pub fn is_cached_match(&self, hash: &PasswordHash, password: &[u8]) -> bool {
        let fingerprint = self.fingerprint(hash, password);
        lock(&self.success_cache).contains(&fingerprint)
    }

    /// Verifies on another thread. Dropping the receiver does not cancel the work.
    ///
    /// # Errors
    /// [`PasswordPoolError`]: nothing was started.
    pub fn verify(
        &self,
        hash: PasswordHash,
        password: Zeroizing<Vec<u8>>,
    ) -> Result<oneshot::Receiver<bool>, PasswordPoolError> {
        let fingerprint = self.fingerprint(&hash, &password);
        let (reply, answer) = oneshot::channel();
        let mut jobs = lock(&self.jobs);
        *jobs = jobs.take().or_else(|| self.spawn_threads());
        match jobs.as_ref().ok_or(PasswordPoolError::Stopped)?.try_send(Job {
            hash,
            password,
            fingerprint,
            reply,
        }) {
            Ok(()) => Ok(answer),
            Err(TrySendError::Full(_)) => Err(PasswordPoolError::Busy),
            Err(TrySendError::Disconnected(_)) => Err(PasswordPoolError::Stopped),
        }
    }

    fn fingerprint(&self, hash: &PasswordHash, password: &[u8]) -> Fingerprint {
        let text = hash.as_str().as_bytes();
        let mut context = hmac::Context::with_key(&self.secret);
        // The length prefix makes the concatenation unambiguous.
        context.update(&(text.len() as u64).to_be_bytes());
        context.update(text);
        context.update(password);
        let mut fingerprint = Fingerprint::default();
        fingerprint.copy_from_slice(context.sign().as_ref());
        fingerprint
    }
}

fn run_verifier(queue: &Mutex<Receiver<Job>>, remembered: &Mutex<SuccessCache>) {
    loop {
        // One thread at a time waits for a job, holding the queue; the others wait for the queue.
        let received = lock(queue).recv();
        let Ok(job) = received else { return };
        if job.reply.is_closed() {
            continue;
        }
        // A panic fails only this verification: the client is rejected and the thread survives.
        let verify = || job.hash.verify(&job.password);
        let Ok(is_right) = std::panic::catch_unwind(AssertUnwindSafe(verify)) else {
            tracing::error!("verifying a password panicked: this is a bug, please report it");
            continue;
        };
        if is_right {
            lock(remembered).insert(job.fingerprint);
        }
        // The connection may be gone by now.
        let _ = job.reply.send(is_right);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(password: &[u8], salt: u8) -> PasswordHash {
        PasswordHash::pbkdf2_sha512(password, &[salt; 16], 100).unwrap()
    }

    fn verify(pool: &PasswordPool, hash: &PasswordHash, password: &[u8]) -> bool {
        let password = Zeroizing::new(password.to_vec());
        pool.verify(hash.clone(), password).unwrap().blocking_recv().unwrap()
    }

    #[test]
    fn a_correct_password_is_cached_until_the_record_changes() {
        let pool = PasswordPool::start(1).unwrap();
        let record = hash(b"secret", 1);
        assert!(!pool.is_cached_match(&record, b"secret"));
        assert!(verify(&pool, &record, b"secret"));
        assert!(pool.is_cached_match(&record, b"secret"));
        assert!(
            !pool.is_cached_match(&hash(b"secret", 2), b"secret"),
            "another salt is another record"
        );
    }

    #[test]
    fn a_wrong_password_is_not_cached() {
        let pool = PasswordPool::start(1).unwrap();
        let record = hash(b"secret", 1);
        assert!(!verify(&pool, &record, b"guess"));
        assert!(!pool.is_cached_match(&record, b"guess"));
    }

    #[test]
    fn the_cache_is_bounded_and_retains_entries_in_use() {
        let mut remembered = SuccessCache::default();
        let print = |n: usize| {
            let mut print = Fingerprint::default();
            print[..8].copy_from_slice(&n.to_be_bytes());
            print
        };
        for n in 0..3 * REMEMBERED_MAX {
            remembered.insert(print(n));
            assert!(remembered.contains(&print(0)), "used each time, at {n}");
        }
        assert!(remembered.newer.len() + remembered.older.len() <= 2 * REMEMBERED_MAX + 1);
        assert!(!remembered.contains(&print(1)));
    }

    #[test]
    fn a_full_queue_refuses_at_once() {
        // No thread takes from this queue.
        let (jobs, _queue) = sync_channel(1);
        let secret = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).unwrap();
        let pool = PasswordPool {
            jobs: Mutex::new(Some(jobs)),
            threads: 0,
            secret,
            success_cache: Arc::default(),
        };
        let record = hash(b"secret", 1);
        let ask = || pool.verify(record.clone(), Zeroizing::new(b"secret".to_vec())).map(drop);
        assert_eq!(ask(), Ok(()));
        assert_eq!(ask(), Err(PasswordPoolError::Busy));
    }
}
