//! Opens concurrent connections with one client ID, and records which survive the takeover.

use std::time::{Duration, Instant};

use super::link::Link;
use super::{Identity, Shared};
use crate::chaos::history::Event;
use crate::chaos::random::Random;

/// Connections that are held at most.
const CONNECTIONS_MAX: usize = 4;
/// The interval for polling all connections.
const TURN: Duration = Duration::from_millis(200);
/// The read timeout per connection.
const GLANCE: Duration = Duration::from_millis(5);

/// Repeatedly takes over its own client ID until the run stops.
pub(super) fn run(shared: &Shared, random: Random, number: u32) {
    let mut identity = Identity::new(shared, random, format!("wanderer-{number}"));
    let mut links: Vec<(Link, u64)> = Vec::new();
    let mut next = Instant::now();
    while !shared.is_stopped() {
        // After the last fault, the newest connection must survive and all others must close.
        if Instant::now() >= next && !shared.is_healed() && links.len() < CONNECTIONS_MAX {
            let node = identity.random.below(shared.addresses.len());
            links.extend(identity.try_connect(node));
            next = Instant::now() + identity.random.millis(1_000..5_000);
        }
        links.retain_mut(|(link, connection)| {
            let is_alive = link.ping().and_then(|()| link.poll(GLANCE, |_, _| Ok(()))).is_ok();
            if let Some(at) = link.answered.take() {
                shared.history.record(Event::Alive {
                    client: identity.client.clone(),
                    connection: *connection,
                    pinged_at: shared.history.micros(at),
                });
            }
            is_alive
        });
        std::thread::sleep(TURN);
    }
}
