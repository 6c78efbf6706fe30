//! Grafana dashboards as JSON. Variables choose the cluster, so one set serves all. Pure.

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

pub use super::panels::{OF_CLUSTERS, OPERATOR};

/// The columns of Grafana's grid.
const GRID_WIDTH: usize = 24;
const STAT_HEIGHT: usize = 4;
const GRAPH_HEIGHT: usize = 8;
const GRAPHS_PER_ROW: usize = 3;

/// A row of single numbers above a grid of graphs.
#[derive(Debug)]
pub struct Dashboard {
    /// One word, for its file name and uid.
    pub name: &'static str,
    pub(super) title: &'static str,
    pub(super) variables: &'static [Variable],
    /// The label matchers that replace `$here` in queries.
    pub(super) selector: &'static str,
    pub(super) stats: &'static [Panel],
    pub(super) graphs: &'static [Panel],
}

/// A drop-down list with the values of a label.
#[derive(Debug)]
pub(super) struct Variable {
    pub(super) name: &'static str,
    pub(super) series: &'static str,
    pub(super) label: &'static str,
    /// Extracts a part of each value; empty for the whole value.
    pub(super) regex: &'static str,
}

/// A single number or a graph.
#[derive(Debug, Clone, Copy)]
pub(super) struct Panel {
    title: &'static str,
    unit: &'static str,
    legend: &'static str,
    description: &'static str,
    query: &'static str,
    /// A single number's colour below a threshold, the threshold, and the colour from there on.
    threshold: Option<(&'static str, u32, &'static str)>,
}

/// Begins a panel. `unit` is Grafana's name for it.
pub(super) const fn panel(
    title: &'static str,
    unit: &'static str,
    legend: &'static str,
    description: &'static str,
) -> Panel {
    Panel { title, unit, legend, description, query: "", threshold: None }
}

impl Panel {
    /// `[$rate]` stands for Grafana's rate interval.
    pub(super) const fn query(self, query: &'static str) -> Self {
        Self { query, ..self }
    }

    pub(super) const fn red_below(self, value: u32) -> Self {
        Self { threshold: Some(("red", value, "green")), ..self }
    }

    pub(super) const fn red_from(self, value: u32) -> Self {
        Self { threshold: Some(("green", value, "red")), ..self }
    }
}

impl Dashboard {
    /// The dashboard as a file, with one panel on each line. The copy for a `namespace` has a uid
    /// and a title of its own.
    #[must_use]
    pub fn text(&self, namespace: Option<&str>) -> String {
        let mut uid = format!("dunlin-{}", self.name);
        let mut title = format!("Dunlin / {}", self.title);
        if let Some(namespace) = namespace {
            // A uid has at most 40 characters, a namespace up to 63.
            uid.push('-');
            HEXLOWER.encode_append(&Sha256::digest(namespace)[..8], &mut uid);
            title = format!("{title} ({namespace})");
        }
        let source = json!({"name": "datasource", "type": "datasource", "query": "prometheus"});
        let mut variables = vec![source];
        variables.extend(self.variables.iter().map(Variable::json));
        let mut dashboard = json!({
            "uid": uid,
            "title": title,
            "tags": ["dunlin"],
            "schemaVersion": 39,
            "graphTooltip": 1,
            "refresh": "30s",
            "time": {"from": "now-3h", "to": "now"},
            "links": [{"type": "dashboards", "title": "Dunlin", "tags": ["dunlin"],
                "asDropdown": true, "includeVars": true, "keepTime": true}],
            "templating": {"list": variables},
            "panels": self.panels(),
        });
        dashboard.sort_all_objects();
        format!("{dashboard}\n").replace(r#"{"datasource""#, "\n{\"datasource\"")
    }

    fn panels(&self) -> Vec<Value> {
        let stats = self.stats.iter().enumerate().map(|(at, panel)| {
            let width = GRID_WIDTH / self.stats.len();
            (panel, "stat", json!({"x": at * width, "y": 0, "w": width, "h": STAT_HEIGHT}))
        });
        let graphs = self.graphs.iter().enumerate().map(|(at, panel)| {
            let width = GRID_WIDTH / GRAPHS_PER_ROW;
            let x = at % GRAPHS_PER_ROW * width;
            let y = STAT_HEIGHT + at / GRAPHS_PER_ROW * GRAPH_HEIGHT;
            (panel, "timeseries", json!({"x": x, "y": y, "w": width, "h": GRAPH_HEIGHT}))
        });
        let numbered = stats.chain(graphs).zip(1..);
        numbered.map(|((panel, kind, place), id)| self.panel(panel, kind, &place, id)).collect()
    }

    fn panel(&self, panel: &Panel, kind: &str, place: &Value, id: u32) -> Value {
        let Panel { title, unit, legend, description, query, threshold } = *panel;
        let query = query.replace("$here", self.selector).replace("$rate", "$__rate_interval");
        let mut panel = json!({
            "id": id,
            "type": kind,
            "title": title,
            "description": description,
            "gridPos": place,
            "datasource": datasource(),
            "fieldConfig": {"defaults": {"unit": unit}, "overrides": []},
            "targets": [{"refId": "A", "expr": query, "legendFormat": legend}],
        });
        if kind == "stat" {
            // A legend replaces the number, as for the leader's name.
            let text = if legend.is_empty() { "value" } else { "name" };
            let colour = if threshold.is_some() { "value" } else { "none" };
            panel["options"] = json!({"colorMode": colour, "graphMode": "none", "textMode": text});
            let defaults = &mut panel["fieldConfig"]["defaults"];
            defaults["noValue"] = "none".into();
            if let Some((below, value, above)) = threshold {
                let steps =
                    json!([{"color": below, "value": null}, {"color": above, "value": value}]);
                defaults["thresholds"] = json!({"mode": "absolute", "steps": steps});
            }
            panel["targets"][0]["instant"] = true.into();
        }
        panel
    }
}

impl Variable {
    fn json(&self) -> Value {
        json!({
            "name": self.name,
            "type": "query",
            "datasource": datasource(),
            "query": format!("label_values({}, {})", self.series, self.label),
            "regex": self.regex,
            // Read again when the time range changes; sorted by name.
            "refresh": 2,
            "sort": 1,
        })
    }
}

fn datasource() -> Value {
    json!({"type": "prometheus", "uid": "${datasource}"})
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn copies_for_namespaces_have_distinct_titles_and_short_distinct_uids() {
        let long = "n".repeat(63);
        let mut seen = BTreeSet::new();
        for namespace in [None, Some(&long[..]), Some(&long[1..])] {
            for dashboard in OF_CLUSTERS.iter().chain([&OPERATOR]) {
                let json: Value = serde_json::from_str(&dashboard.text(namespace)).unwrap();
                assert!(json["uid"].as_str().unwrap().len() <= 40);
                assert!(seen.insert(json["uid"].to_string()));
                assert!(seen.insert(json["title"].to_string()));
            }
        }
    }
}
