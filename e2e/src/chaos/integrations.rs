//! The chaos test's integrations (two rules and a bridge), their recording targets, and its
//! streams. The integrations receive every message.
//!
//! The rules post to an HTTP server in this process. The bridge connects to a fourth broker, which
//! is exempt from faults and whose own rule posts there too.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_integration_spec::{BridgeRecord, RuleRecord, SinkRecord, StreamRecord};
use broker_policy::Record;
use mqtt_bench::brokers::{Brokers, ClusterSettings, Placement};
use mqtt_bench::payload_header::Stamp;
use serde::Deserialize;
use serde_json::{from_value, json};
use test_kit::stream_checker::{GROUP, SHORT, WHOLE};
use test_servers::{Request, Web};

use super::client::{Shared, TOPICS};
use super::extension_swap::{self, Swapper};
use super::history::{Event, History};

/// Each rule's name, and whether it is ordered.
const RULES: [(&str, bool); 2] = [("spread-rule", false), ("ordered-rule", true)];
const BRIDGE: &str = "bridge";
/// The flows that the streams store: one per QoS, from two publishers.
const KEPT: [u32; 2] = [0, 3];

/// The targets. They stop when this is dropped.
pub(super) struct Targets {
    _swapper: Swapper,
    _far: Brokers,
    _web: Web,
}

/// A rule's output row.
#[derive(Deserialize)]
struct Row {
    route: String,
    id: u64,
    data: String,
}

impl Targets {
    /// Starts the targets on `host`, and adds the rules, bridge, streams and extension to
    /// `cluster`.
    ///
    /// # Errors
    /// The remote broker or an integration does not start.
    pub(super) fn start(
        cluster: &Brokers,
        shared: &Arc<Shared>,
        host: Ipv4Addr,
        program: PathBuf,
        dir: &Path,
    ) -> Result<Self> {
        let noting = Arc::clone(shared);
        let web = Web::start_on(host, move |request| {
            if let Err(error) = note(request, &noting.history) {
                noting.history.violate(format!("a rule has sent a damaged batch: {error:#}"));
            }
            (200, String::new())
        });
        let dir = dir.join("far");
        std::fs::create_dir(&dir)?;
        let places = vec![Placement { address: host, namespace: None, data: dir.join("data") }];
        let far = Brokers::start(&ClusterSettings { program, dir, places, workers: 1 })?;
        far.integrate(vec![sink(&web)?, rule(BRIDGE, true, &format!("far/{TOPICS}"))?])?;
        let mut records = vec![sink(&web)?, bridge(&far)?];
        for (name, is_ordered) in RULES {
            records.push(rule(name, is_ordered, TOPICS)?);
        }
        records.extend(extension_swap::records(0)?);
        records.extend([stream(WHOLE, 1 << 28, &[GROUP])?, stream(SHORT, 1 << 16, &[])?]);
        let policy = cluster.allow_replay(&cluster.integrate(records)?)?;
        let swapper = Swapper::start(cluster, policy, shared);
        KEPT.into_iter().for_each(|flow| shared.history.record(Event::Kept { flow }));
        for (route, is_ordered) in RULES.into_iter().chain([(BRIDGE, true)]) {
            shared.history.record(Event::Integrated { route: route.into(), is_ordered });
        }
        Ok(Self { _swapper: swapper, _far: far, _web: web })
    }
}

fn note(request: &Request, history: &History) -> Result<()> {
    // A killed broker may leave a truncated request.
    if request.headers.get("content-length") != Some(&request.body.len().to_string()) {
        return Ok(());
    }
    for Row { route, id, data } in serde_json::from_str::<Vec<Row>>(&request.body)? {
        let stamp = Stamp::read(&BASE64_STANDARD.decode(data)?).context("a short payload")?;
        // The remote broker assigns a new ID to each copy.
        let id = (route != BRIDGE).then_some(id);
        history.record(Event::Arrived { route, flow: stamp.publisher, number: stamp.sequence, id });
    }
    Ok(())
}

fn sink(web: &Web) -> Result<Record> {
    let http = json!({"url": web.url("/"), "json_array": true, "tls": {"mode": "disable"}});
    Ok(Record::of(&SinkRecord(from_value(json!({"name": "web", "http": http}))?))?)
}

fn rule(name: &str, is_ordered: bool, filter: &str) -> Result<Record> {
    let spec = json!({
        "name": name,
        "sql": format!("SELECT '{name}' AS route, id, base64_encode(payload) AS data FROM \"{filter}\""),
        "ordered": is_ordered,
        "actions": [{"sink": {"name": "web"}}],
    });
    Ok(Record::of(&RuleRecord(from_value(spec)?))?)
}

fn stream(name: &str, bytes: u64, groups: &[&str]) -> Result<Record> {
    let group =
        |name| json!({"name": name, "start": "first", "ack_timeout_seconds": 3, "tries_max": 100});
    let spec = json!({
        "name": name,
        "topics": KEPT.map(|flow| format!("chaos/{flow}")),
        // Only a wrong clock reaches this age.
        "retention": {"bytes": bytes, "age_seconds": 86_400},
        "groups": Vec::from_iter(groups.iter().map(group)),
    });
    Ok(Record::of(&StreamRecord(from_value(spec)?))?)
}

fn bridge(far: &Brokers) -> Result<Record> {
    let spec = json!({
        "name": BRIDGE,
        "topics": [{"filter": TOPICS, "remote_prefix": "far/"}],
        "remote": {
            "address": format!("mqtt://{}", far.nodes[0].plain),
            "username": far.login.username,
            "password": far.login.password,
            "keep_alive_seconds": 5,
            "reconnect_max_milliseconds": 2000,
        },
    });
    Ok(Record::of(&BridgeRecord(from_value(spec)?))?)
}
