//! Leases and ring buffers of a broker's live views. Pure.

use std::collections::VecDeque;

use broker_core::capture::{Capture, Subject, TAPS_MAX, TapEntry, TapSpec};
use broker_core::types::Millis;
use serde::{Deserialize, Serialize};

/// A view expires this long after its last poll.
const LEASE_MILLIS: u64 = 15_000;
/// A view idle for this long may be evicted for a new one.
const IDLE_MILLIS: u64 = 2_000;
const TIME_LIMIT_MILLIS: u64 = 30 * 60_000;
const VIEWS_OF_ONE_MAX: usize = 8;
/// Ring buffer capacity and maximum page size. A full buffer drops its oldest entries.
const RING_ENTRIES_MAX: usize = 2_000;
const RING_BYTES_MAX: usize = 1 << 20;

/// A requested view. The same `id` with a different subject is a different view.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ViewSpec {
    pub(super) id: String,
    pub(super) subject: Subject,
    pub(super) has_payloads: bool,
}

/// The limit that prevents a new view.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Full {
    #[error("you have {VIEWS_OF_ONE_MAX} live views open: close one")]
    OfCaller,
    #[error("{TAPS_MAX} live views are open on this broker: try again after one is closed")]
    OfBroker,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) number: u64,
    pub(super) is_new: bool,
    pub(super) ends_at: Millis,
    pub(super) has_ended: bool,
}

/// Ring buffer entries from a given sequence number.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Page {
    pub(super) seen: Vec<TapEntry>,
    pub(super) dropped: u64,
    pub(super) next: u64,
}

#[derive(Debug)]
struct View {
    number: u64,
    owner: String,
    spec: ViewSpec,
    ends_at: Millis,
    polled_at: Millis,
    /// Dropped entries have numbers too, so a reader can tell how many it has missed.
    ring: VecDeque<(u64, TapEntry)>,
    bytes: usize,
    first: u64,
    next: u64,
}

#[derive(Debug, Default)]
pub(super) struct Views {
    views: Vec<View>,
    started_count: u64,
}

impl Views {
    pub(super) const fn is_empty(&self) -> bool {
        self.views.is_empty()
    }

    /// Starts the view or renews its lease.
    pub(super) fn renew(
        &mut self,
        now: Millis,
        owner: &str,
        wish: &ViewSpec,
    ) -> Result<Lease, Full> {
        self.expire(now);
        let known = self.views.iter().position(|view| view.owner == owner && view.spec == *wish);
        let position = known.map_or_else(|| self.start_view(now, owner, wish), Ok)?;
        let view = &mut self.views[position];
        view.polled_at = now;
        let (number, ends_at) = (view.number, view.ends_at);
        Ok(Lease { number, is_new: known.is_none(), ends_at, has_ended: ends_at <= now })
    }

    fn start_view(&mut self, now: Millis, owner: &str, wish: &ViewSpec) -> Result<usize, Full> {
        if self.views.iter().filter(|view| view.owner == owner).count() >= VIEWS_OF_ONE_MAX {
            self.evict_idle(now, Some(owner)).ok_or(Full::OfCaller)?;
        } else if self.views.len() >= TAPS_MAX {
            self.evict_idle(now, None).ok_or(Full::OfBroker)?;
        }
        self.started_count += 1;
        // Cursors from an earlier view or process then precede all new sequence numbers.
        let first = now.0.saturating_mul(100_000);
        self.views.push(View {
            number: self.started_count,
            owner: owner.to_owned(),
            spec: wish.clone(),
            ends_at: now.plus(TIME_LIMIT_MILLIS),
            polled_at: now,
            ring: VecDeque::new(),
            bytes: 0,
            first,
            next: first,
        });
        Ok(self.views.len() - 1)
    }

    fn evict_idle(&mut self, now: Millis, owner: Option<&str>) -> Option<View> {
        let views = self.views.iter().enumerate();
        let owned = views.filter(|(_, view)| owner.is_none_or(|owner| view.owner == owner));
        let (position, oldest) = owned.min_by_key(|(_, view)| view.polled_at)?;
        (now.since(oldest.polled_at) >= IDLE_MILLIS).then(|| self.views.remove(position))
    }

    fn expire(&mut self, now: Millis) {
        self.views.retain(|view| now.since(view.polled_at) < LEASE_MILLIS);
    }

    /// The active taps. A view past its time limit has none.
    pub(super) fn taps(&mut self, now: Millis) -> Vec<TapSpec> {
        self.expire(now);
        let tap = |View { number, spec, .. }: &View| TapSpec {
            number: *number,
            subject: spec.subject.clone(),
            has_payloads: spec.has_payloads,
        };
        self.views.iter().filter(|view| view.ends_at > now).map(tap).collect()
    }

    pub(super) fn add_capture(&mut self, number: u64, catch: Capture) {
        let Some(view) = self.views.iter_mut().find(|view| view.number == number) else { return };
        for seen in catch.entries {
            view.bytes += seen.bytes();
            view.ring.push_back((view.next, seen));
            view.next += 1;
        }
        view.next += catch.dropped;
        while (view.ring.len() > RING_ENTRIES_MAX || view.bytes > RING_BYTES_MAX)
            && let Some((_, oldest)) = view.ring.pop_front()
        {
            view.bytes -= oldest.bytes();
        }
    }

    /// Reading does not consume entries, because the response may be lost.
    pub(super) fn read(&self, number: u64, from: Option<u64>) -> Page {
        let Some(view) = self.views.iter().find(|view| view.number == number) else {
            return Page::default();
        };
        let from =
            from.filter(|from| (view.first..=view.next).contains(from)).unwrap_or(view.first);
        let later = view.ring.iter().skip_while(|(at, _)| *at < from);
        let seen: Vec<TapEntry> = later.map(|(_, seen)| seen.clone()).collect();
        Page { dropped: view.next - from - seen.len() as u64, seen, next: view.next }
    }
}

#[cfg(test)]
mod tests {
    use broker_admin_api::WatchedMessage;

    use super::*;

    const START: Millis = Millis(1_000_000);

    fn wish(id: usize) -> ViewSpec {
        ViewSpec { id: id.to_string(), subject: Subject::Messages("#".into()), has_payloads: true }
    }

    fn catch(messages: usize, topic_bytes: usize, dropped: u64) -> Capture {
        let message = TapEntry::Message(WatchedMessage {
            at_ms: 0,
            broker: String::new(),
            topic: "t".repeat(topic_bytes),
            client_id: None,
            qos: 0,
            retain: false,
            payload: Default::default(),
            properties: Default::default(),
        });
        let mut catch = Capture::default();
        (catch.entries, catch.dropped) = (vec![message; messages], dropped);
        catch
    }

    #[test]
    fn a_view_ends_after_its_last_poll_and_at_its_time_limit() {
        let mut views = Views::default();
        assert!(views.renew(START, "ada", &wish(0)).unwrap().is_new);
        assert!(views.renew(START, "bob", &wish(0)).unwrap().is_new, "a view is its caller's");
        for millis in (0..TIME_LIMIT_MILLIS).step_by(10_000) {
            let lease = views.renew(START.plus(millis), "ada", &wish(0)).unwrap();
            assert!(!lease.is_new && !lease.has_ended);
            assert_eq!(
                views.taps(START.plus(millis)).len(),
                1 + usize::from(millis < LEASE_MILLIS)
            );
        }
        let end = START.plus(TIME_LIMIT_MILLIS);
        assert!(views.renew(end, "ada", &wish(0)).unwrap().has_ended);
        assert!(views.taps(end).is_empty());
        assert!(views.taps(end.plus(LEASE_MILLIS)).is_empty() && views.is_empty());
    }

    #[test]
    fn views_are_limited_and_an_idle_one_is_evicted() {
        let mut views = Views::default();
        for id in 0..TAPS_MAX {
            views.renew(START, &(id / VIEWS_OF_ONE_MAX).to_string(), &wish(id)).unwrap();
        }
        assert_eq!(views.renew(START, "0", &wish(99)), Err(Full::OfCaller));
        assert_eq!(views.renew(START, "new", &wish(99)), Err(Full::OfBroker));
        let later = START.plus(IDLE_MILLIS);
        assert!(["0", "new"].iter().all(|owner| views.renew(later, owner, &wish(99)).is_ok()));
        assert_eq!(views.taps(later).len(), TAPS_MAX);
    }

    #[test]
    fn a_reader_gets_each_entry_once_or_a_count_of_missed_entries() {
        let mut views = Views::default();
        let number = views.renew(START, "ada", &wish(0)).unwrap().number;
        let counts = |page: &Page| (page.seen.len(), page.dropped);
        views.add_capture(number, catch(3, 1, 2));
        let first = views.read(number, None);
        assert_eq!(counts(&first), (3, 2));
        assert_eq!(counts(&views.read(number, Some(u64::MAX))), (3, 2), "a foreign cursor");
        assert_eq!(counts(&views.read(number, Some(first.next))), (0, 0));
        views.add_capture(number, catch(RING_ENTRIES_MAX + 5, 1, 0));
        let second = views.read(number, Some(first.next));
        assert_eq!(counts(&second), (RING_ENTRIES_MAX, 5));
        views.add_capture(number, catch(4, RING_BYTES_MAX / 3, 0));
        assert_eq!(counts(&views.read(number, Some(second.next))), (2, 2));
    }
}
