//! Objects for Prometheus and Grafana: scrape configuration, alerts and dashboards. Pure.
//!
//! Queries find a cluster's brokers by the labels `namespace` and `pod`, which every scrape in
//! Kubernetes sets. So they also work with a PodMonitor that somebody else wrote.

pub mod alerts;
pub mod dashboards;
mod objects;
mod panels;

use std::collections::BTreeMap;

pub use objects::{
    CustomObject, Installed, MonitoringInput, Names, Objects, build, dashboard_owner,
};

/// The default URL of `docs/reference/alerts.md`.
pub const RUNBOOK_URL: &str = "docs/reference/alerts.md";

/// The operator's settings for the monitoring of all its clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Labels by which Prometheus and Grafana select objects.
    pub labels: BTreeMap<String, String>,
    /// The only namespace whose Prometheus may reach brokers; `None` for any.
    pub prometheus_namespace: Option<String>,
    /// The page that alerts link to; `None` for [`RUNBOOK_URL`].
    pub runbook_url: Option<String>,
}

/// Reads a label from the command line.
///
/// # Errors
/// The text is not `KEY=VALUE`.
pub fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    let (key, value) = pair.ok_or("write KEY=VALUE, as in release=kube-prometheus-stack")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Names and contents of the files in the chart's `monitoring` directory. The chart fills in the
/// alerts' placeholders.
#[must_use]
pub fn chart_files() -> Vec<(String, String)> {
    let all = dashboards::OF_CLUSTERS.iter().chain([&dashboards::OPERATOR]);
    let mut files: Vec<_> =
        all.map(|dashboard| (format!("{}.json", dashboard.name), dashboard.text(None))).collect();
    let mut rules = alerts::operator_rules("RELEASE_NAMESPACE", "RUNBOOK_URL");
    rules.sort_all_objects();
    files.push(("operator-alerts.json".to_owned(), format!("{rules:#}\n")));
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_needs_a_key_and_an_equals_sign() {
        assert_eq!(parse_label("release=stack"), Ok(("release".into(), "stack".into())));
        for text in ["release", "=stack"] {
            assert!(parse_label(text).unwrap_err().contains("KEY=VALUE"));
        }
    }

    #[test]
    fn the_chart_links_to_the_same_runbook() {
        let template = include_str!("../../../../charts/mqtt-operator/templates/alerts.yaml");
        assert!(template.contains(RUNBOOK_URL));
    }
}
