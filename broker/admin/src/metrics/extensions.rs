//! The numbers of extensions.

use broker_admin_api::{ExtensionTally, IntegrationState};

use super::Metrics;
use super::page::Kind::{Counter, Gauge};
use super::page::{Page, Written};

const LABEL: [&str; 1] = ["extension"];

impl Metrics {
    pub(super) fn extensions(&self, page: &mut Page) -> Written {
        let all = self.parts.kinds.status(broker_admin_api::IntegrationKind::Extension, None);
        let tallies = || all.iter().filter_map(|s| Some((s.name.as_str(), s.extension.as_ref()?)));
        let mut family = |kind, name: &str, help: &str, value: fn(&ExtensionTally) -> u64| {
            page.labelled(kind, name, help, LABEL, tallies().map(|(of, it)| ([of], value(it))))
        };
        let help = "1 while a module of it is loaded.";
        family(Gauge, "extension_loaded", help, |it| (!it.digest.is_empty()).into())?;
        let help = "1 while it is paused after failures in a row.";
        family(Gauge, "extension_paused", help, |it| it.is_paused.into())?;
        family(Counter, "extension_calls_total", "Calls of its hooks.", |it| it.calls)?;
        family(Counter, "extension_refusals_total", "Calls that refused.", |it| it.refusals)?;
        family(Counter, "extension_failures_total", "Calls that failed.", |it| it.failures)?;
        family(Counter, "extension_skipped_total", "Calls that were left out.", |it| it.skipped)?;
        family(Counter, "extension_fuel_total", "The fuel of all calls.", |it| it.fuel)?;
        family(Gauge, "extension_store_bytes", "Bytes in its store.", |it| it.store_bytes)?;
        let help = "Lines of its log that were left out.";
        family(Counter, "extension_log_dropped_total", help, |it| it.log_dropped)?;
        let help = "0 while it is paused, or its newest version does not load.";
        let up = all.iter().map(|s| ([&*s.name], u64::from(s.state != IntegrationState::Failed)));
        page.labelled(Gauge, "extension_up", help, LABEL, up)?;
        let help = "Events that wait for it, in the whole cluster.";
        let waiting = all.iter().filter_map(|s| Some(([&*s.name], s.queue?.messages)));
        page.labelled(Gauge, "extension_queued_events", help, LABEL, waiting)?;
        let help = "The time of all calls, with their waits.";
        let seconds = tallies().map(|(of, it)| ([of], it.micros as f64 / 1e6));
        page.real(Counter, "extension_call_seconds_total", help, LABEL, seconds)?;
        let own = tallies().flat_map(|(of, it)| {
            it.metrics.iter().map(move |(name, value)| ([of, name.as_str()], *value as f64))
        });
        let help = "A counter or gauge that the extension keeps.";
        page.real(Gauge, "extension_value", help, ["extension", "name"], own)
    }
}
