//! Rate pacing: computes how many messages are due, and assigns them round-robin. Pure.

use super::receiver::Windows;

/// The rate limiter of one thread's publishers.
#[derive(Debug)]
pub(super) struct Pace {
    per_second: f64,
    granted: u64,
    turn: usize,
}

impl Pace {
    /// `per_second` is the total message rate of the thread's publishers.
    #[must_use]
    pub(super) fn new(per_second: f64) -> Self {
        Self { per_second, granted: 0, turn: 0 }
    }

    /// Releases the messages due at `now`, in nanoseconds since publishing began. `at` is the same
    /// instant relative to the run's start.
    pub(super) fn grant(&mut self, now: u64, at: u64, groups: &[Windows]) {
        let due = (self.per_second * now as f64 / 1e9) as u64;
        // All groups have the same size.
        let size = groups.first().map_or(1, |group| group.len().max(1));
        let publishers = groups.len() * size;
        for _ in self.granted..due {
            let window = groups.get(self.turn / size).and_then(|group| group.get(self.turn % size));
            if let Some(window) = window {
                window.borrow_mut().grant(at);
            }
            self.turn = (self.turn + 1) % publishers.max(1);
        }
        self.granted = self.granted.max(due);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::window::Window;

    #[test]
    fn send_credit_is_granted_round_robin_and_only_once() {
        let group = || Windows::from([RefCell::new(Window::new(100, 1, true))]);
        let groups = [group(), group()];
        let room = |n: usize| groups[n][0].borrow().room();
        let mut pace = Pace::new(1000.0);
        pace.grant(5_000_000, 5_000_000, &groups);
        assert_eq!((room(0), room(1)), (3, 2));
        pace.grant(5_000_000, 5_000_000, &groups);
        assert_eq!((room(0), room(1)), (3, 2));
        pace.grant(10_000_000, 10_000_000, &groups);
        assert_eq!((room(0), room(1)), (5, 5));
    }
}
