//! A series of clean-session devices that each set a will and never reconnect.

use mqtt_client::{Options, QoS};
use mqtt_protocol::codec::packet::{Will, WillProperties};

use super::link::Link;
use super::{RETRY_PAUSE, Shared, WILLS};
use crate::chaos::history::Event;
use crate::chaos::random::Random;

/// Connects devices until publishing stops.
pub(super) fn run(shared: &Shared, mut random: Random) {
    for device in (0..).take_while(|_| !shared.is_healed() && !shared.is_stopped()) {
        let (id, topic) = (format!("mortal-{device}"), &*format!("{WILLS}{device}"));
        let (qos, properties) = (QoS::ExactlyOnce, WillProperties::default());
        let will = Will { topic, payload: b"gone", qos, retain: false, properties };
        let address = shared.addresses[random.below(shared.addresses.len())];
        if let Ok(_link) = Link::open_with(address, Options::new(&id).will(will), &shared.login) {
            shared.history.record(Event::WillOwed { device });
            shared.pause(random.millis(100..1_500));
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}
