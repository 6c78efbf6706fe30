//! Integration metrics: rules, sinks and bridges.

use broker_admin_api::{IntegrationState, IntegrationStatus};
use broker_process::wall_clock;

use super::Metrics;
use super::exposition::Kind::{Counter, Gauge};
use super::exposition::{Page, Written};

/// The age of a time in Unix seconds; 0 without one.
pub(super) fn seconds_since(at: Option<i64>) -> u64 {
    at.map_or(0, |at| wall_clock::seconds() - at).max(0).cast_unsigned()
}

impl Metrics {
    pub(super) fn write_integrations(&self, page: &mut Page) -> Written {
        let all = self.parts.kinds.integrations.status();
        let mut family =
            |kind, name: &str, help: &str, value: fn(&IntegrationStatus) -> Option<u64>| {
                let values =
                    all.iter().filter_map(|s| Some(([s.kind.as_str(), &s.name], value(s)?)));
                page.labelled(kind, name, help, ["kind", "name"], values)
            };
        let help = "0 while the integration has failed or a target accepts no messages.";
        family(Gauge, "integration_up", help, |s| Some(s.problem.is_none().into()))?;
        family(Gauge, "integration_running", "1 while running on this broker.", |s| {
            Some((s.state == IntegrationState::Running).into())
        })?;
        let help = "Messages read by a rule, or received by a bridge from the remote broker.";
        family(Counter, "integration_received_total", help, |s| Some(s.counts.received))?;
        let help = "Messages for which a rule's SQL produced a row.";
        family(Counter, "integration_matched_total", help, |s| Some(s.counts.matched))?;
        let help = "Messages or rows accepted by the targets.";
        family(Counter, "integration_delivered_total", help, |s| Some(s.counts.delivered))?;
        let help = "Dead letters, or rows rejected by a sink.";
        family(Counter, "integration_failed_total", help, |s| Some(s.counts.failed))?;
        let help = "Messages skipped by a bridge, such as echoes and expired messages.";
        family(Counter, "integration_skipped_total", help, |s| Some(s.counts.skipped))?;
        let help = "Failed attempts that were retried.";
        family(Counter, "integration_retries_total", help, |s| Some(s.counts.retries))?;
        let help = "Queue size, cluster-wide.";
        family(Gauge, "integration_queue_messages", help, |s| Some(s.queue?.messages))?;
        family(Gauge, "integration_queue_bytes", help, |s| Some(s.queue?.bytes))?;
        let help = "Queue size limit.";
        family(Gauge, "integration_queue_messages_max", help, |s| Some(s.queue?.messages_max))?;
        family(Gauge, "integration_queue_bytes_max", help, |s| Some(s.queue?.bytes_max))?;
        family(Gauge, "integration_queue_oldest_age_seconds", "Oldest message age.", |s| {
            Some(seconds_since(s.queue?.oldest_at))
        })?;
        let help = "Stream messages that a rule has not yet processed.";
        family(Gauge, "integration_stream_lag_messages", help, |s| Some(s.backlog.as_ref()?.lag))?;
        let help = "Messages dropped because the queue was full, cluster-wide.";
        family(Counter, "integration_dropped_total", help, |s| Some(s.queue?.dropped))?;
        let help = "Stored dead letters, cluster-wide.";
        family(Gauge, "integration_dead_letters", help, |s| Some(s.dead_letters?.messages))?;
        let help = "Dead letters dropped because their queue was full, cluster-wide.";
        family(Counter, "integration_dead_letters_dropped_total", help, |s| {
            Some(s.dead_letters?.dropped)
        })
    }
}
