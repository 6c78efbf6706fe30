//! Mutex locking that ignores poisoning. Layer: bottom.
//!
//! The guarded data is updated in single steps that cannot leave it inconsistent, so a panic need
//! not propagate to other threads.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks the mutex, ignoring poisoning.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
