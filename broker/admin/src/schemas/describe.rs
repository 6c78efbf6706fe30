//! Combines schema records with the brokers' status reports. Pure.

use std::collections::BTreeMap;

use broker_admin_api::{
    IntegrationState, IntegrationStatus, SchemaDefinition, SchemaDetail, SchemaSummary,
    VersionDetail,
};
use broker_config::{Behaviour, SchemaSpec, SchemaVersion};
use broker_records::{Digest, Opaque};
use broker_schema::{SchemaRecord, format_name, format_of, outcome_of};

use crate::access_control::View;
use broker_kinds::registry::records;

/// The brokers' reports, by schema.
pub(super) struct Reports<'a> {
    by_name: BTreeMap<&'a str, Vec<&'a IntegrationStatus>>,
    brokers: usize,
}

impl<'a> Reports<'a> {
    pub(super) fn of(given: &'a BTreeMap<String, Vec<IntegrationStatus>>) -> Self {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for status in given.values().flatten() {
            by_name.entry(status.name.as_str()).or_default().push(status);
        }
        Self { by_name, brokers: given.len() }
    }

    pub(super) fn summaries(&self, view: &View) -> Vec<SchemaSummary> {
        let row = |record| {
            let mut summary = self.summary(view, record, &spec_of(record))?;
            summary.tally.last_failures.truncate(1);
            Some(summary)
        };
        records::<SchemaRecord>(&view.policy).filter_map(row).collect()
    }

    pub(super) fn detail(&self, view: &View, name: &str) -> Option<SchemaDetail> {
        let record = records::<SchemaRecord>(&view.policy).find(|record| record.name == name)?;
        let spec = spec_of(record);
        let mut versions: Vec<_> = spec.versions.iter().map(version_detail).collect();
        versions.sort_by_key(|version| version.version);
        Some(SchemaDetail {
            summary: self.summary(view, record, &spec)?,
            versions,
            compatibility: format!("{:?}", spec.compatibility),
            behaviour: describe_behaviour(spec.behaviour),
            manifest: view.schema_manifest(&spec),
            transform: spec.transform,
        })
    }

    fn summary(&self, view: &View, record: &Opaque, spec: &SchemaSpec) -> Option<SchemaSummary> {
        let reports = self.by_name.get(record.name.as_str()).map_or(&[][..], Vec::as_slice);
        let sum = IntegrationStatus::merge(reports.iter().copied()).pop().unwrap_or_default();
        let mut formats = Vec::new();
        for name in spec.versions.iter().map(|version| format_name(format_of(version)).to_owned()) {
            if !formats.contains(&name) {
                formats.push(name);
            }
        }
        Some(SchemaSummary {
            name: record.name.clone(),
            source: view.source(&record.key())?,
            topics: spec.topics.clone(),
            formats,
            on_failure: outcome_of(spec.on_failure.action),
            is_enforced: reports.len() == self.brokers
                && sum.state == IntegrationState::Running
                && sum.version == Digest::of(record.body.as_bytes()).to_string(),
            problem: sum.problem,
            tally: sum.schema.unwrap_or_default(),
            flagged: sum.queue.map_or(0, |queue| queue.messages),
        })
    }
}

/// An undecodable record shows only its name and the error.
fn spec_of(record: &Opaque) -> SchemaSpec {
    let unknown = || SchemaSpec { name: record.name.clone(), ..SchemaSpec::default() };
    record.read().map_or_else(unknown, |SchemaRecord(spec)| spec)
}

fn version_detail(version: &SchemaVersion) -> VersionDetail {
    let SchemaVersion { json_schema, protobuf, avro, .. } = version;
    let text = json_schema.as_ref().or(avro.as_ref()).map(|text| &text.source);
    let source = text.or(protobuf.as_ref().map(|protobuf| &protobuf.source));
    let definition = SchemaDefinition {
        format: format_of(version),
        source: source.cloned().unwrap_or_default(),
        message: protobuf.as_ref().map(|protobuf| protobuf.message.clone()).unwrap_or_default(),
    };
    VersionDetail { version: version.version, retired: version.retired, definition }
}

fn describe_behaviour(
    Behaviour { forbid_repeats, messages_min, messages_max }: Behaviour,
) -> Vec<String> {
    let sentences = [
        forbid_repeats.then(|| "A message must differ from the one before it.".to_owned()),
        messages_min.map(|least| format!("Minimum messages per connection: {least}.")),
        messages_max.map(|most| format!("Maximum messages per connection: {most}.")),
    ];
    sentences.into_iter().flatten().collect()
}
