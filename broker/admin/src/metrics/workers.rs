//! Worker and listener metrics: traffic, connections and authentication.

use super::Metrics;
use super::exposition::{Kind, Page, Written};
use broker_cluster::inter_thread::WorkerReading;
use broker_core::loss_reason::LossReason;

type Count = fn(&WorkerReading) -> u64;

/// The reasons why messages are dropped. The history's file has this order, so add new ones at the end.
pub(crate) const DROPS: [(&str, Count); 14] = [
    ("publish_denied", |r| r.engine.dropped.publish_denied),
    ("receive_denied", |r| r.engine.dropped.receive_denied),
    ("queue_full", |r| r.engine.dropped.queue_full),
    ("slow_consumer", |r| r.engine.dropped.slow_consumer),
    ("expired", |r| r.engine.dropped.expired),
    ("too_large", |r| r.engine.dropped.too_large),
    ("forward_malformed", |r| r.engine.dropped.forward_malformed),
    ("no_shared_member", |r| r.engine.dropped.no_shared_member),
    ("delayed_refused", |r| r.engine.dropped.delayed_refused),
    ("disk_full", |r| r.engine.dropped.disk_full),
    ("retained_withheld", |r| r.engine.dropped.retained_withheld),
    ("schema_refused", |r| r.engine.dropped.schema_refused),
    ("extension_refused", |r| r.engine.dropped.extension_refused),
    ("session_ended", |r| r.engine.dropped.session_ended),
];

impl Metrics {
    pub(super) fn worker_readings(&self) -> Vec<WorkerReading> {
        self.parts.workers.iter().map(|worker| worker.counters.read()).collect()
    }

    pub(super) fn write_traffic(&self, page: &mut Page) -> Written {
        let readings = self.worker_readings();
        let sum = |get: fn(&WorkerReading) -> u64| readings.iter().map(get).sum::<u64>();
        page.family(
            Kind::Counter,
            "bytes_total",
            "Bytes of MQTT packets.",
            "direction",
            &[
                ("received", sum(|r| r.engine.bytes_received)),
                ("sent", sum(|r| r.engine.bytes_sent)),
            ],
        )?;
        page.family(
            Kind::Counter,
            "payload_bytes_total",
            "Bytes of payload in PUBLISH packets.",
            "direction",
            &[
                ("received", sum(|r| r.engine.payload_bytes_received)),
                ("sent", sum(|r| r.engine.payload_bytes_sent)),
            ],
        )?;
        page.family(
            Kind::Counter,
            "other_packets_total",
            "MQTT packets other than PUBLISH.",
            "direction",
            &[
                ("received", sum(|r| r.engine.other_packets_received)),
                ("sent", sum(|r| r.engine.other_packets_sent)),
            ],
        )?;
        page.family(
            Kind::Counter,
            "connects_total",
            "CONNECT packets.",
            "outcome",
            &[
                ("accepted", sum(|r| r.engine.connects_accepted)),
                ("refused", sum(|r| r.engine.connects_refused)),
            ],
        )
    }

    pub(super) fn write_messages(&self, page: &mut Page) -> Written {
        let readings = self.worker_readings();
        let sum = |get: fn(&WorkerReading) -> u64| readings.iter().map(get).sum::<u64>();
        page.family(
            Kind::Counter,
            "messages_dropped_total",
            "Messages not accepted or delivered.",
            "reason",
            &DROPS.map(|(reason, get)| (reason, sum(get))),
        )?;
        let problems = |it: &LossReason| {
            (it.name(), readings.iter().map(|r| r.engine.problems[*it as usize]).sum::<u64>())
        };
        page.family(
            Kind::Counter,
            "client_problems_total",
            "Drops, refusals and forced disconnects, by the reason that `why` gives.",
            "reason",
            &Vec::from_iter(LossReason::ALL.iter().map(problems)),
        )?;
        page.metric(
            Kind::Counter,
            "shared_messages_redispatched_total",
            "Shared subscription messages reassigned after their member left.",
            sum(|r| r.engine.shared_redispatched),
        )?;
        page.metric(
            Kind::Counter,
            "subscriptions_denied_total",
            "Subscriptions denied by access control.",
            sum(|r| r.engine.subscriptions_denied),
        )?;
        page.family(
            Kind::Gauge,
            "delayed",
            "Delayed messages awaiting publication.",
            "unit",
            &[
                ("messages", sum(|r| r.engine.delayed_messages)),
                ("bytes", sum(|r| r.engine.delayed_bytes)),
            ],
        )?;
        page.family(
            Kind::Gauge,
            "queued",
            "Messages queued in sessions.",
            "unit",
            &[
                ("messages", sum(|r| r.engine.queued_messages)),
                ("bytes", sum(|r| r.engine.queued_bytes)),
            ],
        )
    }

    pub(super) fn write_publishes(&self, page: &mut Page) -> Written {
        let readings = self.worker_readings();
        let sum = |get: fn(&WorkerReading) -> u64| readings.iter().map(get).sum::<u64>();
        page.family(
            Kind::Counter,
            "publishes_received_total",
            "PUBLISH packets received.",
            "qos",
            &[
                ("0", sum(|r| r.engine.publishes_received[0])),
                ("1", sum(|r| r.engine.publishes_received[1])),
                ("2", sum(|r| r.engine.publishes_received[2])),
            ],
        )?;
        page.family(
            Kind::Counter,
            "publishes_sent_total",
            "PUBLISH packets sent.",
            "qos",
            &[
                ("0", sum(|r| r.engine.publishes_sent[0])),
                ("1", sum(|r| r.engine.publishes_sent[1])),
                ("2", sum(|r| r.engine.publishes_sent[2])),
            ],
        )
    }

    pub(super) fn write_workers(&self, page: &mut Page) -> Written {
        let readings = self.worker_readings();
        let names: Vec<String> = self.parts.workers.iter().map(|w| w.id.to_string()).collect();
        let each = |get: fn(&WorkerReading) -> u64| -> Vec<(&str, u64)> {
            names.iter().map(String::as_str).zip(readings.iter().map(get)).collect()
        };
        let sum = |get: fn(&WorkerReading) -> u64| readings.iter().map(get).sum::<u64>();
        page.family(
            Kind::Gauge,
            "connections",
            "Open Network Connections.",
            "worker",
            &each(|r| r.sockets),
        )?;
        page.family(Kind::Gauge, "sessions", "Sessions.", "worker", &each(|r| r.engine.sessions))?;
        page.metric(
            Kind::Gauge,
            "clients_connected",
            "Connected clients.",
            sum(|r| r.engine.clients_connected),
        )?;
        page.metric(
            Kind::Counter,
            "sessions_expired_total",
            "Sessions that expired.",
            sum(|r| r.engine.sessions_expired),
        )?;
        page.family(
            Kind::Gauge,
            "subscriptions",
            "Subscriptions.",
            "worker",
            &each(|r| r.engine.subscriptions),
        )?;
        page.family(
            Kind::Counter,
            "tls_handshakes_total",
            "Client TLS handshakes.",
            "outcome",
            &[
                ("succeeded", sum(|r| r.tls_handshakes)),
                ("resumed", sum(|r| r.tls_resumptions)),
                ("failed", sum(|r| r.tls_handshakes_failed)),
                ("abandoned", sum(|r| r.tls_handshakes_abandoned)),
            ],
        )?;
        page.family(
            Kind::Counter,
            "authentications_total",
            "Client authentications by result.",
            "outcome",
            &[
                ("verified", sum(|r| r.passwords_verified)),
                ("remembered", sum(|r| r.passwords_remembered)),
                ("exchanged", sum(|r| r.exchanges_verified)),
                ("refused", sum(|r| r.authentications_refused)),
                ("shed", sum(|r| r.authentications_shed)),
            ],
        )?;
        let waiting = each(|r| r.forwards_waiting);
        page.family(
            Kind::Gauge,
            "forwards_waiting",
            "Batches waiting for queue capacity.",
            "worker",
            &waiting,
        )
    }

    pub(super) fn write_listeners(&self, page: &mut Page) -> Written {
        let readings: Vec<_> = self
            .parts
            .listeners
            .iter()
            .map(|(name, counters)| (name.as_str(), counters.read()))
            .collect();
        let open: Vec<_> = readings.iter().map(|(name, r)| (*name, r.connections)).collect();
        let accepted: Vec<_> = readings.iter().map(|(name, r)| (*name, r.accepted)).collect();
        let refused: Vec<_> = readings.iter().map(|(name, r)| (*name, r.refused)).collect();
        page.family(
            Kind::Gauge,
            "listener_connections",
            "Open connections by listener.",
            "listener",
            &open,
        )?;
        page.family(
            Kind::Counter,
            "listener_accepted_total",
            "Connections accepted.",
            "listener",
            &accepted,
        )?;
        page.family(
            Kind::Counter,
            "listener_refused_total",
            "Connections refused or closed at once.",
            "listener",
            &refused,
        )?;
        let paused: Vec<_> = readings.iter().map(|(name, r)| (*name, r.paused)).collect();
        let help = "Times that the connection rate limit delayed an accept.";
        page.family(Kind::Counter, "listener_paused_total", help, "listener", &paused)
    }
}
