//! Extension metrics.

use broker_admin_api::{ExtensionTally, IntegrationState};

use super::Metrics;
use super::exposition::Kind::{Counter, Gauge};
use super::exposition::{Page, Written};

const LABEL: [&str; 1] = ["extension"];

impl Metrics {
    pub(super) fn write_extensions(&self, page: &mut Page) -> Written {
        let all = self.parts.kinds.status(broker_admin_api::IntegrationKind::Extension, None);
        let tallies = || all.iter().filter_map(|s| Some((s.name.as_str(), s.extension.as_ref()?)));
        let mut family = |kind, name: &str, help: &str, value: fn(&ExtensionTally) -> u64| {
            page.labelled(kind, name, help, LABEL, tallies().map(|(of, it)| ([of], value(it))))
        };
        let help = "1 while the extension has a module loaded.";
        family(Gauge, "extension_loaded", help, |it| (!it.digest.is_empty()).into())?;
        let help = "1 while the extension is paused after consecutive failures.";
        family(Gauge, "extension_paused", help, |it| it.is_paused.into())?;
        family(Counter, "extension_calls_total", "Hook calls.", |it| it.calls)?;
        family(Counter, "extension_refusals_total", "Hook rejections.", |it| it.refusals)?;
        family(Counter, "extension_failures_total", "Failed hook calls.", |it| it.failures)?;
        family(Counter, "extension_skipped_total", "Skipped hook calls.", |it| it.skipped)?;
        family(Counter, "extension_fuel_total", "Fuel used by calls.", |it| it.fuel)?;
        family(Gauge, "extension_store_bytes", "Key-value store size.", |it| it.store_bytes)?;
        let help = "Extension log lines dropped.";
        family(Counter, "extension_log_dropped_total", help, |it| it.log_dropped)?;
        let help = "0 while the extension is paused or its latest version fails to load.";
        let up = all.iter().map(|s| ([&*s.name], u64::from(s.state != IntegrationState::Failed)));
        page.labelled(Gauge, "extension_up", help, LABEL, up)?;
        let help = "Events queued for the extension, cluster-wide.";
        let waiting = all.iter().filter_map(|s| Some(([&*s.name], s.queue?.messages)));
        page.labelled(Gauge, "extension_queued_events", help, LABEL, waiting)?;
        let help = "Total duration of hook calls, including waits.";
        let seconds = tallies().map(|(of, it)| ([of], it.micros as f64 / 1e6));
        page.add_float(Counter, "extension_call_seconds_total", help, LABEL, seconds)?;
        let own = tallies().flat_map(|(of, it)| {
            it.metrics.iter().map(move |(name, value)| ([of, name.as_str()], *value as f64))
        });
        let help = "A counter or gauge defined by the extension.";
        page.add_float(Gauge, "extension_value", help, ["extension", "name"], own)
    }
}
