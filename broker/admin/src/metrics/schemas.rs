//! Schema validation metrics.

use broker_admin_api::IntegrationStatus;

use super::Metrics;
use super::exposition::Kind::{Counter, Gauge};
use super::exposition::{Page, Written};

impl Metrics {
    pub(super) fn write_schemas(&self, page: &mut Page) -> Written {
        let all = self.parts.kinds.status(broker_admin_api::IntegrationKind::Schema, None);
        let mut family =
            |kind, name: &str, help: &str, value: fn(&IntegrationStatus) -> Option<u64>| {
                let values = all.iter().filter_map(|s| Some(([s.name.as_str()], value(s)?)));
                page.labelled(kind, name, help, ["schema"], values)
            };
        let help = "0 while this broker cannot compile the schema.";
        family(Gauge, "schema_up", help, |s| Some(s.problem.is_none().into()))?;
        let help = "Messages that passed validation.";
        family(Counter, "schema_passed_total", help, |s| Some(s.schema.as_ref()?.passed))?;
        let help = "Messages and connections that failed validation.";
        family(Counter, "schema_failed_total", help, |s| Some(s.schema.as_ref()?.failed))?;
        let help = "Stored flagged messages, cluster-wide.";
        family(Gauge, "schema_flagged_messages", help, |s| Some(s.queue?.messages))?;
        let versions = all.iter().flat_map(|status| {
            let versions = status.schema.iter().flat_map(|tally| &tally.versions);
            versions.map(|it| (status.name.as_str(), it.version.to_string(), it.passed))
        });
        let versions: Vec<_> = versions.collect();
        let values = versions.iter().map(|(name, number, passed)| ([*name, number], *passed));
        let help = "Valid messages by schema version.";
        page.labelled(Counter, "schema_version_passed_total", help, ["schema", "version"], values)
    }
}
