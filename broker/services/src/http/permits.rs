//! Permits for connections that nothing is known of: the newest keep theirs.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Mutex;

use tokio::sync::oneshot;

use broker_process::sync::lock;

/// At most so many connections; where one more comes, the oldest has to go. So whoever opens many
/// and leaves them can't keep others out.
pub struct RequestPermits {
    max: usize,
    /// Oldest first. Dropping a sender takes the place away.
    taken: Mutex<VecDeque<oneshot::Sender<Infallible>>>,
}

impl RequestPermits {
    /// Room for `max` connections, at least one.
    pub const fn new(max: usize) -> Self {
        Self { max, taken: Mutex::new(VecDeque::new()) }
    }

    /// A place, if need be the one of the oldest connection.
    pub fn take(&self) -> RequestPermit {
        let (sender, receiver) = oneshot::channel();
        let mut taken = lock(&self.taken);
        if taken.len() >= self.max {
            taken.retain(|sender| !sender.is_closed());
        }
        while taken.len() >= self.max && taken.pop_front().is_some() {}
        taken.push_back(sender);
        RequestPermit(receiver)
    }
}

/// A connection's place, until it is dropped.
pub struct RequestPermit(oneshot::Receiver<Infallible>);

impl RequestPermit {
    /// Waits until a newer connection has the place.
    pub async fn lost(&mut self) {
        let _ = (&mut self.0).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the place is taken away by now.
    fn is_lost(place: &mut RequestPermit) -> bool {
        !matches!(place.0.try_recv(), Err(oneshot::error::TryRecvError::Empty))
    }

    #[test]
    fn the_oldest_goes_when_all_places_are_taken_and_nobody_before() {
        let permits = RequestPermits::new(2);
        let (mut a, b, mut c);
        a = permits.take();
        b = permits.take();
        assert!(!is_lost(&mut a));
        drop(b);
        c = permits.take();
        assert!(!is_lost(&mut a) && !is_lost(&mut c));
        let mut d = permits.take();
        assert!(is_lost(&mut a) && !is_lost(&mut c) && !is_lost(&mut d));
    }
}
