//! MqttSchema as a declared kind. Pure.

use broker_admin_api::{IntegrationStatus as Reported, SchemaFailure};
use broker_config::Step;
use broker_policy::RecordKey;
use broker_schema::{Schema, SchemaError, SchemaRecord};
use heck::ToLowerCamelCase as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::kinds::schema::{Failure, VersionStatus};
use operator_api::{MqttSchema, MqttSchemaStatus};

use super::integrations::INVALID_SQL;
use super::status::to_timestamp;
use super::{Declared, Find, Inputs, OtherObjects, Placeholder, Traits, schema_spec};
use crate::cluster::SecretFiles;
use crate::policy::{Problem, ProblemReason, ProblemReason::OfKind, Remedy};

/// The maximum number of warnings in a status.
const WARNINGS_MAX: usize = 16;
/// The maximum length of a quoted line, in characters.
const QUOTE_MAX: usize = 80;

/// A definition does not compile.
const INVALID_SCHEMA: ProblemReason = OfKind("InvalidSchema", Remedy::Edit);
/// A version violates the compatibility setting.
const INCOMPATIBLE: ProblemReason = OfKind("Incompatible", Remedy::Edit);
/// SQL refers to a schema that is not active.
const SCHEMA_MISSING: ProblemReason = OfKind("SchemaMissing", Remedy::Dependency("a schema"));

impl Declared for MqttSchema {
    type Record = SchemaRecord;
    const TRAITS: Traits = Traits { needs_active_record: true, ..Traits::DEFAULT };

    fn inputs(&self) -> Inputs<'_> {
        let config_maps = self.spec.config_maps();
        Inputs { cluster: &self.spec.cluster_ref.name, config_maps }
    }

    fn compile(&self, _: &mut SecretFiles, find: Find<'_>) -> Result<SchemaRecord, Problem> {
        schema_spec(self, find.config_map).map(SchemaRecord)
    }

    fn check(record: &SchemaRecord, others: &OtherObjects<'_>) -> Result<Vec<String>, Problem> {
        let name = &record.0.name;
        let schema = Schema::compile(&record.0).map_err(|error| invalid(record, &error))?;
        let in_effect = others.active_record::<SchemaRecord>(name).filter(|old| old != record);
        let in_effect = in_effect.and_then(|old| Schema::compile(&old.0).ok());
        let mut warnings = schema
            .check_compat(in_effect.as_ref())
            .map_err(|error| Problem::new(INCOMPATIBLE, format_error(&error)))?;
        let named = schema.referenced_schemas().iter().filter(|named| *named != name);
        require_schemas("transform", named, others)?;
        warnings.truncate(WARNINGS_MAX);
        Ok(warnings)
    }

    fn placeholder(&self) -> Option<Placeholder> {
        Placeholder::of_schema(self)
    }

    fn count(status: &mut MqttSchemaStatus, whole: &Reported) {
        let Some(tally) = &whole.schema else { return };
        let versions = tally.versions.iter().map(|one| {
            // A broker that restarts forgets when it saw a version.
            let before = status.versions.iter().find(|before| before.version == one.version);
            let before = before.and_then(|before| before.last_seen.clone());
            let last_seen = one.last_seen.map(|second| Time(to_timestamp(second))).max(before);
            VersionStatus { version: one.version, passed: one.passed, last_seen }
        });
        status.versions = versions.collect();
        status.passed = Some(tally.passed);
        status.failed = Some(tally.failed);
        status.flagged = whole.queue.map(|queue| queue.messages);
        if let Some(newest) = tally.last_failures.first() {
            let SchemaFailure { at_ms, topic, client_id, reason, outcome } = newest.clone();
            let (time, outcome) = (Time(to_timestamp(at_ms / 1000)), format!("{outcome:?}"));
            status.last_failure = Some(Failure { time, topic, client_id, reason, outcome });
        }
    }
}

/// Fails unless the schemas that the SQL in `field` refers to are active.
pub(super) fn require_schemas<'a>(
    field: &str,
    names: impl IntoIterator<Item = &'a String>,
    others: &OtherObjects<'_>,
) -> Result<(), Problem> {
    let missing = |name: &String| others.advice(&RecordKey::of::<SchemaRecord>(name));
    let Some(advice) = names.into_iter().find_map(missing) else { return Ok(()) };
    Err(Problem::new(SCHEMA_MISSING, format!("spec.{field}: {advice}")))
}

/// Formats the error with the manifest's field name.
fn format_error(error: &SchemaError) -> String {
    format!("spec.{}: {}", error.path.format_with(|key| key.to_lower_camel_case()), error.error)
}

fn invalid(SchemaRecord(spec): &SchemaRecord, error: &SchemaError) -> Problem {
    let mut message = format_error(error);
    let reason = match error.path.segments() {
        [_, Step::Index(at), ..] if message.starts_with("spec.versions") => {
            let text =
                spec.versions.get(*at).and_then(|it| it.json_schema.iter().chain(&it.avro).next());
            // Kubernetes reformats an inline definition, so the line number alone is useless.
            let line = text.zip(error.error.position).and_then(|(text, (line, _))| {
                text.source.lines().nth(line.saturating_sub(1) as usize)
            });
            if let Some(line) = line.map(|line| line.trim().trim_end_matches(',')) {
                let quote = String::from_iter(line.chars().take(QUOTE_MAX));
                message += &format!(" (that line is `{quote}`)");
            }
            INVALID_SCHEMA
        }
        _ if message.starts_with("spec.transform") => INVALID_SQL,
        _ => ProblemReason::InvalidSpec,
    };
    Problem::new(reason, message)
}
