//! Limits unauthenticated connections by evicting the oldest.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use broker_process::poison_free_lock::lock;
use broker_tls::TlsClock;
use tokio::sync::oneshot;

use super::ConnectionError;

/// A connection limit at which a new connection evicts the oldest, so that idle connections cannot
/// lock other clients out.
pub struct RequestPermits {
    max: usize,
    /// Oldest first, with the end of their grace periods. Dropping a sender revokes the permit.
    taken: Mutex<VecDeque<(Duration, oneshot::Sender<Infallible>)>>,
}

impl RequestPermits {
    /// Allows `max` connections, and at least one.
    pub const fn new(max: usize) -> Self {
        Self { max, taken: Mutex::new(VecDeque::new()) }
    }

    /// Takes a permit, evicting the oldest connection if necessary.
    pub fn take_or_evict(&self) -> RequestPermit {
        self.take_protected(Duration::ZERO)
    }

    /// Like [`Self::take_or_evict`], but revokes a permit only after it has been held for `grace`.
    pub(super) async fn take_with_grace(
        &self,
        grace: Duration,
        clock: &dyn TlsClock,
    ) -> RequestPermit {
        let vacancy = poll_fn(|context| {
            let mut taken = lock(&self.taken);
            taken.retain_mut(|(_, sender)| sender.poll_closed(context).is_pending());
            if taken.len() < self.max { Poll::Ready(()) } else { Poll::Pending }
        });
        let oldest = || lock(&self.taken).front().map_or(Duration::ZERO, |(until, _)| *until);
        tokio::select! {
            biased;
            () = vacancy => {}
            () = async { clock.until(oldest()).await } => {}
        }
        self.take_protected(clock.steady() + grace)
    }

    fn take_protected(&self, protected_until: Duration) -> RequestPermit {
        let (sender, receiver) = oneshot::channel();
        let mut taken = lock(&self.taken);
        if taken.len() >= self.max {
            taken.retain(|(_, sender)| !sender.is_closed());
        }
        while taken.len() >= self.max && taken.pop_front().is_some() {}
        taken.push_back((protected_until, sender));
        RequestPermit(receiver)
    }
}

/// A connection's permit, released on drop.
pub struct RequestPermit(oneshot::Receiver<Infallible>);

impl RequestPermit {
    /// Runs `work` and releases the permit. Fails if a newer connection takes the permit first.
    pub async fn run<T>(self, work: impl Future<Output = T>) -> Result<T, ConnectionError> {
        tokio::select! {
            output = work => Ok(output),
            _ = self.0 => Err("closed to admit a newer connection".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the permit has been revoked.
    fn is_lost(place: &mut RequestPermit) -> bool {
        !matches!(place.0.try_recv(), Err(oneshot::error::TryRecvError::Empty))
    }

    #[test]
    fn the_oldest_permit_is_revoked_only_when_all_permits_are_taken() {
        let permits = RequestPermits::new(2);
        let (mut a, b, mut c);
        a = permits.take_or_evict();
        b = permits.take_or_evict();
        assert!(!is_lost(&mut a));
        drop(b);
        c = permits.take_or_evict();
        assert!(!is_lost(&mut a) && !is_lost(&mut c));
        let mut d = permits.take_or_evict();
        assert!(is_lost(&mut a) && !is_lost(&mut c) && !is_lost(&mut d));
    }
}
