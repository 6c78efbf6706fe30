//! Every alert is tested with `promtool test rules`, and links to a section of the runbook.

use std::collections::BTreeSet;
use std::time::Duration;

use e2e::subprocess::run;
use operator_core::monitoring::alerts::{Subject, cluster_rules, operator_rules};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::cluster::root;

/// One entry of `alerts.yaml`, which explains the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    series: Vec<String>,
    minute: u32,
    #[serde(default)]
    fires: Vec<String>,
    #[serde(default)]
    quiet: Vec<String>,
    lifetime_days: Option<u64>,
}

/// The rules of the cluster `iot/fleet` and of its operator.
pub(crate) fn rules(lifetime_days: u64) -> Vec<Value> {
    let subject = Subject {
        namespace: "iot",
        name: "fleet",
        is_bootstrapped: true,
        leaf_lifetime: Duration::from_hours(24 * lifetime_days),
        volume_bytes: 10_000,
    };
    let specs =
        [cluster_rules(&subject, "alerts.md"), operator_rules("dunlin-system", "alerts.md")];
    specs.iter().flat_map(|spec| items(&spec["groups"][0]["rules"])).cloned().collect()
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn cases() -> Vec<Case> {
    let text = std::fs::read_to_string(root().join("e2e/tests/clients/alerts.yaml"));
    serde_yaml::from_str(&text.expect("the file")).expect("cases")
}

/// Expands a line of `series` to promtool's input.
fn input(line: &str) -> Vec<Value> {
    let (sources, rest) = line.split_once(' ').expect("sources");
    let (series, values) = rest.split_once("} ").expect("values");
    let (name, labels) = series.split_once('{').expect("labels");
    let one = |source| {
        let (program, own) = match source {
            "operator" => (source, r#"mqtt_namespace="iot",mqtt_cluster="fleet""#.to_owned()),
            "replica" => ("operator", r#"namespace="dunlin-system""#.to_owned()),
            ordinal => ("broker", format!(r#"namespace="iot",pod="fleet-{ordinal}""#)),
        };
        json!({"series": format!("mqtt_{program}_{name}{{{own},{labels}}}"), "values": values})
    };
    sources.split(',').map(one).collect()
}

fn promtool_test(case: &Case) -> Value {
    let named = [&case.fires[..], &case.quiet].concat().join("|");
    let firing = |name| json!({"labels": format!(r#"{{alertname="{name}"}}"#), "value": 1});
    json!({"rule_files": ["rules.json"], "tests": [{
        "interval": "1m",
        "input_series": case.series.iter().flat_map(|line| input(line)).collect::<Vec<_>>(),
        "promql_expr_test": [{
            "expr": format!(r#"count by (alertname) (ALERTS{{alertstate="firing",alertname=~"{named}"}})"#),
            "eval_time": format!("{}m", case.minute),
            "exp_samples": case.fires.iter().map(firing).collect::<Vec<_>>(),
        }],
    }]})
}

#[test]
fn alerts_fire_and_stay_quiet_as_their_cases_say() {
    if !test_kit::has(&["promtool"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let test = dir.path().join("test.json");
    let mut failures = Vec::new();
    for case in cases() {
        let mut rules = rules(case.lifetime_days.unwrap_or(90));
        // promtool evaluates every rule for every minute, and a case checks only those that it names.
        rules
            .retain(|rule| case.fires.iter().chain(&case.quiet).any(|name| rule["alert"] == *name));
        let file = json!({"groups": [{"name": "all", "rules": rules}]});
        std::fs::write(dir.path().join("rules.json"), file.to_string()).unwrap();
        std::fs::write(&test, promtool_test(&case).to_string()).unwrap();
        if let Err(error) = run("promtool", &["test", "rules", &test.to_string_lossy()]) {
            failures.push(format!("{}: {error}", case.name));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn every_alert_has_a_firing_case_a_quiet_case_and_a_runbook_section() {
    let (rules, cases) = (rules(90), cases());
    let names: BTreeSet<&str> = rules.iter().map(|rule| text(&rule["alert"])).collect();
    assert_eq!(names, cases.iter().flat_map(|case| &case.fires).map(String::as_str).collect());
    assert_eq!(names, cases.iter().flat_map(|case| &case.quiet).map(String::as_str).collect());
    for rule in &rules {
        let (page, anchor) = text(&rule["annotations"]["runbook_url"]).split_once('#').unwrap();
        let page = std::fs::read_to_string(root().join("docs/reference").join(page)).unwrap();
        let mut headings = page.lines().filter_map(|line| line.strip_prefix("## "));
        assert!(headings.any(|heading| heading.to_lowercase() == anchor), "{anchor}");
    }
}
