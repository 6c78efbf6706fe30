//! Measures the cost of a QoS 0 message while the console's live views are open.

use std::path::Path;

use anyhow::Result;
use broker_admin_api::path::{TOPICS_TREE, TRACES_POLL};
use mqtt_client::QoS;
use serde_json::json;

use super::callgrind::{CONSOLE, ProfiledBroker, take_count};
use super::workload::{TOPIC, Traffic, Work};

/// A row: a live view, and how often it is polled.
#[derive(Clone, Copy, Debug)]
pub(super) struct View {
    pub(super) name: &'static str,
    /// The route; `None` if no view is open.
    path: Option<&'static str>,
    /// The request's field beside its `id`.
    field: Option<(&'static str, &'static str)>,
    /// At two polls a second, 200 rounds stand for 20,000 messages a second.
    rounds_per_poll: u32,
}

const NOBODY: View = View { name: "no live view", path: None, field: None, rounds_per_poll: 200 };
const TRACE: View = View { path: Some(TRACES_POLL), field: Some(("topic", TOPIC)), ..NOBODY };

pub(super) const ALL: [View; 5] = [
    NOBODY,
    View { name: "a trace of another client", field: Some(("client_id", "another")), ..TRACE },
    View { name: "a trace of its topic that shows every message", rounds_per_poll: 10, ..TRACE },
    View { name: "a trace of its topic that shows one in twenty", ..TRACE },
    View { name: "the topic tree", path: Some(TOPICS_TREE), ..NOBODY },
];

impl View {
    /// Instructions for one message, in a new broker.
    pub(super) fn count(self, binaries: &Path, rounds: u32) -> Result<f64> {
        let broker = ProfiledBroker::start(&binaries.join("mqtt-broker"), CONSOLE)?;
        let work = Work::Messages { qos: QoS::AtMostOnce, is_durable: false };
        let mut clients = work.connect(broker.address, Traffic::default())?;
        let mut request = json!({"id": "bench"});
        let mut run = |rounds: u32| -> Result<u32> {
            let messages = clients.run(rounds)?;
            if let Some(path) = self.path {
                self.field.into_iter().for_each(|(name, value)| request[name] = value.into());
                if let Some(cursor) = broker.poll(path, &request)?.get("cursor") {
                    request["cursor"] = cursor.clone();
                }
            }
            Ok(messages)
        };
        // The first poll begins the view, and the second has filled its buffers.
        run(1)?;
        run(self.rounds_per_poll)?;
        take_count(&broker)?;
        let polls = 0..rounds.div_ceil(self.rounds_per_poll);
        let messages: u32 = polls.map(|_| run(self.rounds_per_poll)).sum::<Result<_>>()?;
        Ok(take_count(&broker)? as f64 / f64::from(messages))
    }
}
