//! Combines extension records with the brokers' status reports. Pure.

use std::collections::BTreeMap;

use broker_admin_api::{
    ExtensionBounds, ExtensionDetail, ExtensionOnBroker, ExtensionSummary, ExtensionTally,
    IntegrationKind, IntegrationState, IntegrationStatus,
};
use broker_config::{ExtensionGrants, ExtensionLimits, ExtensionSpec, OnHookFailure};
use broker_extension::{ExtensionRecord, Hook};
use broker_kinds::registry::records;
use broker_policy::Policy;
use broker_records::{Digest, Opaque};
use mqtt_protocol::topic::matches;

use crate::access_control::View;

/// The statuses of extensions, by broker.
type Reports = BTreeMap<String, Vec<IntegrationStatus>>;

/// All extensions, in the order in which they run.
pub(super) fn summaries(view: &View, reports: &Reports) -> Vec<ExtensionSummary> {
    let row = |record: &Opaque| {
        summary(view, record, &decode_record(record), &status_by_broker(reports, record))
    };
    let mut rows: Vec<_> = records::<ExtensionRecord>(&view.policy).filter_map(row).collect();
    rows.sort_by(|one, other| (one.order, &one.name).cmp(&(other.order, &other.name)));
    rows
}

/// Returns only allowlisted fields: setting values and secret paths may be sensitive.
pub(super) fn detail(view: &View, reports: &Reports, name: &str) -> Option<ExtensionDetail> {
    let record = records::<ExtensionRecord>(&view.policy).find(|record| record.name == name)?;
    let (extension, statuses) = (decode_record(record), status_by_broker(reports, record));
    let summary = summary(view, record, &extension, &statuses)?;
    let ExtensionRecord { spec, module } = extension;
    let ExtensionLimits { memory_bytes, fuel, timeout_ms, concurrency } = spec.limits;
    let store_bytes = spec.allow.store_bytes;
    let brokers = statuses.into_iter().map(|(broker, status)| ExtensionOnBroker {
        broker: broker.to_owned(),
        state: status.state,
        problem: status.problem,
        tally: ExtensionTally { log: Vec::new(), ..status.extension.unwrap_or_default() },
    });
    Some(ExtensionDetail {
        summary,
        is_log_withheld: false,
        module_bytes: module.bytes as u64,
        grants: grants(&spec.allow),
        events: spec.events,
        settings: spec.settings.into_keys().collect(),
        secrets: spec.secrets.into_keys().collect(),
        limits: ExtensionBounds { memory_bytes, fuel, timeout_ms, concurrency, store_bytes },
        brokers: brokers.collect(),
    })
}

/// The extensions whose `deliver` hook applies to a topic, in execution order.
pub(crate) fn deliver_hook_names(policy: &Policy, topic: &str) -> Vec<String> {
    let sees = |ExtensionRecord { spec, module }: &ExtensionRecord| {
        let is_covered = match spec.topics.is_empty() {
            true => matches("#", topic),
            false => spec.topics.iter().any(|filter| matches(filter, topic)),
        };
        is_covered && module.known_hooks().has(Hook::Deliver)
    };
    let found = records::<ExtensionRecord>(policy).map(decode_record).filter(sees);
    let mut found: Vec<_> = found.map(|it| (it.spec.order, it.spec.name)).collect();
    found.sort();
    found.into_iter().map(|(_, name)| name).collect()
}

fn summary(
    view: &View,
    record: &Opaque,
    ExtensionRecord { spec, module }: &ExtensionRecord,
    statuses: &BTreeMap<&str, IntegrationStatus>,
) -> Option<ExtensionSummary> {
    let sum = IntegrationStatus::merge(statuses.values()).pop().unwrap_or_default();
    Some(ExtensionSummary {
        name: record.name.clone(),
        source: view.source(&record.key())?,
        order: spec.order,
        topics: spec.topics.clone(),
        digest: module.sha256.clone(),
        hooks: module.hooks.clone(),
        refuses_on_failure: spec.on_failure == OnHookFailure::Refuse,
        state: sum.state,
        problem: sum.problem,
        last_error: sum.last_error,
        tally: sum.extension.unwrap_or_default(),
        queue: sum.queue,
    })
}

/// Each broker's status; `Starting` if its record is missing or differs.
fn status_by_broker<'a>(
    reports: &'a Reports,
    record: &Opaque,
) -> BTreeMap<&'a str, IntegrationStatus> {
    let version = Digest::of(record.body.as_bytes()).to_string();
    let absent = IntegrationStatus {
        kind: IntegrationKind::Extension,
        name: record.name.clone(),
        extension: Some(ExtensionTally::default()),
        ..IntegrationStatus::default()
    };
    let statuses = reports.iter().map(|(broker, all)| {
        let mut status = all.iter().find(|it| it.name == record.name).unwrap_or(&absent).clone();
        if status.version != version {
            status.state = status.state.max(IntegrationState::Starting);
        }
        (broker.as_str(), status)
    });
    statuses.collect()
}

/// An undecodable record shows only its name and the error.
fn decode_record(record: &Opaque) -> ExtensionRecord {
    record.read().unwrap_or_else(|| ExtensionRecord {
        spec: ExtensionSpec { name: record.name.clone(), ..ExtensionSpec::default() },
        ..ExtensionRecord::default()
    })
}

fn grants(allow: &ExtensionGrants) -> Vec<String> {
    let flags = [
        (allow.log, "write to the log"),
        (allow.metrics, "record metrics"),
        (allow.attributes, "use connection attributes"),
        (allow.logins, "authenticate external users"),
        (allow.disconnect, "disconnect clients"),
        (allow.store_bytes > 0, "use a key-value store"),
    ];
    let lists = [
        ("publish to", &allow.publish),
        ("read the retained messages of", &allow.retained),
        ("call", &allow.http),
    ];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, words)| words.to_owned());
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty());
    flags.chain(lists.map(|(words, list)| format!("{words} {}", list.join(", ")))).collect()
}
