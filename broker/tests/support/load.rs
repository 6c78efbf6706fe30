//! Generates numbered messages between durable sessions, to check delivery.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::durable::{Places, Publisher, Role, Subscriber, check_load, until_flows};

/// A subscriber, a QoS 1 publisher and a QoS 2 publisher that survive broker failures.
pub(crate) struct Load {
    subscriber: Subscriber,
    publishers: [Publisher; 2],
    places: [Places; 3],
    stop: Arc<AtomicBool>,
    stop_subscriber: Arc<AtomicBool>,
}

impl Load {
    /// Starts the subscriber and the publishers, each with its ordered list of addresses.
    pub(crate) fn start(places: [Vec<SocketAddr>; 3]) -> Self {
        Self::start_as(Some("pump"), places, ["load/1", "load/2"])
    }

    /// The same with anonymous clients of one broker, which must deliver `topics` as `load/1` and
    /// `load/2`.
    pub(crate) fn anonymous(address: SocketAddr, topics: [&'static str; 2]) -> Self {
        Self::start_as(None, [address; 3].map(|address| vec![address]), topics)
    }

    fn start_as(
        username: Option<&'static str>,
        [first, second, third]: [Vec<SocketAddr>; 3],
        topics: [&'static str; 2],
    ) -> Self {
        let (stop, stop_subscriber) = (Arc::default(), Arc::default());
        let subscriber = Role::new("subscriber", username, first, &stop_subscriber);
        let one = Role::new("one", username, second, &stop);
        let two = Role::new("two", username, third, &stop);
        let places = [&subscriber, &one, &two].map(|role| Arc::clone(&role.places));
        let subscriber = Subscriber::start(subscriber, "load/#");
        let publishers = [Publisher::start(one, topics[0], 1), Publisher::start(two, topics[1], 2)];
        Self { subscriber, publishers, places, stop, stop_subscriber }
    }

    /// The number of acknowledged messages of QoS 1 and of QoS 2.
    pub(crate) fn acknowledged(&self) -> [u64; 2] {
        self.publishers.each_ref().map(|publisher| publisher.acknowledged.load(Ordering::Relaxed))
    }

    /// Updates a broker's address.
    pub(crate) fn broker_moved(&self, before: SocketAddr, after: SocketAddr) {
        for places in &self.places {
            let mut places = places.lock().unwrap();
            places.iter_mut().filter(|place| **place == before).for_each(|place| *place = after);
        }
    }

    /// Waits until new messages of both QoS levels are acknowledged.
    pub(crate) fn flows(&self) {
        until_flows(&self.publishers.each_ref().map(|publisher| &*publisher.acknowledged));
    }

    /// Checks that all acknowledged messages arrived in order, and exactly once for QoS 2.
    /// Returns each publisher's last number, and how often the subscriber resumed its session.
    pub(crate) fn finish(self) -> ([u64; 2], u64) {
        self.stop.store(true, Ordering::Relaxed);
        let last = self.publishers.map(Publisher::finish);
        let resumed = check_load(self.subscriber, &self.stop_subscriber, last);
        eprintln!("{last:?} messages acknowledged, none lost");
        (last, resumed)
    }
}
