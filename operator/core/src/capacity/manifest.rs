//! Renders a capacity plan as an `MqttCluster` manifest. Pure.

use broker_config::{ListenerLimits, Mqtt, Sessions};
use operator_api::cluster::Listener;
use operator_api::{GROUP, VERSION};
use serde_json::{Value, json};

use super::fleet::QUEUE_LENGTH_MAX;
use super::plan::Plan;
use super::quantity::{Bytes, MIB, round_up};
use super::queue_limits::{default_budget, startup_minutes};

impl Plan {
    /// The manifest of one cluster. It raises each default limit that the fleet would exceed.
    #[must_use]
    pub fn manifest(&self, name: &str, version: &str) -> Value {
        let size = self.per_broker;
        let memory = Bytes(size.memory_bytes).to_string();
        let mut spec = json!({
            "version": version,
            "replicas": self.brokers,
            "resources": {
                "requests": {"cpu": format!("{}m", size.millicores), "memory": memory},
                "limits": {"memory": memory},
            },
            "storage": {"size": Bytes(size.disk_bytes).to_string()},
            "brokerConfig": {"sessions": {
                "durable_bytes_max": self.durable_bytes_max,
                "queued_messages_total_max": self.queued_messages_total_max,
            }},
        });
        let minutes = startup_minutes(Some(size.memory_bytes));
        if minutes > startup_minutes(None) {
            spec["rollout"] = json!({"progressDeadline": format!("{minutes}m")});
        }
        let budget = Some(default_budget(size.memory_bytes));
        if size.connections > u64::from(ListenerLimits::default().with_budget(budget).connections) {
            let Listener { name, port, .. } = Listener::tls();
            spec["listeners"] =
                json!([{"name": name, "port": port, "limits": {"connections": size.connections}}]);
        }
        let (packet, mqtt) = (self.fleet.packet_bytes().next_multiple_of(MIB), Mqtt::default());
        if packet > u64::from(mqtt.packet_bytes_max) {
            let output = packet.max(mqtt.output_bytes_max.into());
            spec["brokerConfig"]["mqtt"] =
                json!({"packet_bytes_max": packet, "output_bytes_max": output});
        }
        self.raise_session_limits(&mut spec, Sessions::default().with_budget(budget));
        json!({
            "apiVersion": format!("{GROUP}/{VERSION}"),
            "kind": "MqttCluster",
            "metadata": {"name": name},
            "spec": spec,
        })
    }

    fn raise_session_limits(&self, spec: &mut Value, defaults: Sessions) {
        let fleet = self.fleet;
        let more = |need: u64| round_up(fleet.with_headroom(need as f64), 1);
        let length = more(fleet.queue_length()).min(QUEUE_LENGTH_MAX);
        if length > u64::from(defaults.queued_messages_max) {
            spec["sessions"]["queuedMessagesMax"] = json!(length);
        }
        let bytes = more(fleet.queue_length() * fleet.packet_bytes());
        if bytes > defaults.queued_bytes_max {
            spec["sessions"]["queuedBytesMax"] = json!(format!("{}Mi", bytes.div_ceil(MIB)));
        }
        let expiry = more(fleet.outage_seconds);
        if expiry > u64::from(defaults.expiry_max_seconds) {
            spec["sessions"]["expiryMax"] = json!(format!("{}h", expiry.div_ceil(3600)));
        }
        if more(fleet.devices) > defaults.durable_max {
            spec["brokerConfig"]["sessions"]["durable_max"] = json!(more(fleet.devices));
        }
    }
}
