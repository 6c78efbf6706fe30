//! Compiles a schema spec, and validates payloads against its versions.

use std::cmp::Reverse;
use std::fmt;

use broker_admin_api::SchemaFormat;
use broker_config::{EntryError, FailureAction, KeyPath, SchemaSpec, SchemaVersion, Step};
use broker_sql::{Meter, SyntaxError, Transform};

use crate::divert::Diversion;
use crate::format::{CompileError, Format, ValidationError};
use crate::{avro, json, protobuf, sparkplug};

/// A compiled schema.
#[derive(Debug)]
pub struct Schema {
    spec: SchemaSpec,
    /// In descending version order.
    pub(crate) versions: Vec<Version>,
    pub(crate) transform: Option<Transform>,
    pub(crate) diversion: Option<Diversion>,
    problem: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) number: u32,
    /// Its position in the spec.
    pub(crate) index: usize,
    pub(crate) is_active: bool,
    pub(crate) format: Box<dyn Format>,
}

/// An error in one key of a schema spec.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {error}")]
pub struct SchemaError {
    /// The key, such as `versions[0].json_schema` or `transform`.
    pub path: KeyPath,
    /// The error. Its position is relative to that key's text.
    pub error: CompileError,
}

impl SchemaError {
    pub(crate) fn new(path: impl Into<KeyPath>, message: impl fmt::Display) -> Self {
        Self {
            path: path.into(),
            error: CompileError { position: None, message: message.to_string() },
        }
    }

    pub(crate) fn of_syntax(path: &'static str, error: SyntaxError) -> Self {
        let SyntaxError { line, column, message } = error;
        let position = u32::try_from(line).ok().zip(u32::try_from(column).ok());
        Self { path: path.into(), error: CompileError { position, message } }
    }

    /// Attributes the error to the `[[schema]]` with this name.
    #[must_use]
    pub fn for_schema(self, name: &str) -> EntryError {
        broker_config::KeyError::new(self.path, self.error).for_entry("schema", name)
    }
}

impl Schema {
    /// Validates the spec, and compiles the definitions, SQL and template. Files must already be
    /// inlined. [`Self::check_compat`] compares the versions.
    ///
    /// # Errors
    /// The first invalid key.
    pub fn compile(spec: &SchemaSpec) -> Result<Self, SchemaError> {
        spec.validate().map_err(|error| SchemaError::new(error.error.path, error.error.cause))?;
        let versions = spec.versions.iter().enumerate().map(|(index, version)| {
            let format = compile(spec, version)
                .map_err(|mistake| SchemaError { path: path_of(spec, index), error: mistake })?;
            Ok(Version { number: version.version, index, is_active: !version.retired, format })
        });
        let mut versions = versions.collect::<Result<Vec<_>, SchemaError>>()?;
        versions.sort_by_key(|version| Reverse(version.number));
        avro::share_fingerprints(versions.iter_mut().map(|version| &mut version.format));
        let transform = spec.transform.as_deref().map(Transform::parse).transpose();
        let transform = transform.map_err(|error| SchemaError::of_syntax("transform", error))?;
        let diversion = spec.on_failure.topic.as_deref().map(Diversion::compile).transpose()?;
        Ok(Self { spec: spec.clone(), versions, transform, diversion, problem: None })
    }

    /// A placeholder for a schema that does not compile. It rejects all messages on its topics.
    pub fn broken(spec: &SchemaSpec, why: impl fmt::Display) -> Self {
        let (spec, problem) = (spec.clone(), Some(why.to_string()));
        Self { spec, versions: Vec::new(), transform: None, diversion: None, problem }
    }

    /// The spec that was compiled.
    pub fn spec(&self) -> &SchemaSpec {
        &self.spec
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// The compile error, if the schema is [broken](Self::broken).
    pub fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// The schemas that the transformation references by a constant name.
    pub fn referenced_schemas(&self) -> &[String] {
        self.transform.as_ref().and_then(Transform::schemas).unwrap_or_default()
    }

    /// Warnings about the definitions of its active versions, such as a misspelt keyword.
    pub fn warnings(&self) -> Vec<String> {
        let all = self.active().flat_map(|Version { number, format, .. }| {
            format
                .doubts()
                .iter()
                .map(move |uncertainty| format!("version {number}: {uncertainty}"))
        });
        let ambiguous = self.active().filter_map(|new| {
            let mut older = self.active().filter(|old| old.number < new.number);
            older.find_map(|old| {
                let (field, new, old) =
                    (new.format.misreads(&*old.format)?, new.number, old.number);
                Some(format!(
                    "version {new} may misread {field} in a payload of version {old}: send \
                     single-object headers, or only append fields"
                ))
            })
        });
        all.chain(ambiguous).collect()
    }

    /// The highest active version that a payload matches; `None` if the schema has no versions.
    /// Ignores the schema's topics and transformation.
    ///
    /// # Errors
    /// No version matches.
    pub fn check(&self, topic: &str, payload: &[u8]) -> Result<Option<u32>, ValidationError> {
        self.matching_version(topic, payload, &Meter::for_checks(payload.len()))
            .map(|fit| fit.map(|it| it.number))
    }

    #[inline]
    pub(crate) fn matching_version(
        &self,
        topic: &str,
        payload: &[u8],
        meter: &Meter,
    ) -> Result<Option<&Version>, ValidationError> {
        if self.problem.is_some() {
            return Err(ValidationError::new(
                "",
                "can't be checked: this broker can't compile the schema",
            ));
        }
        // If an older version matches, there is no need to build errors for the newer ones.
        if self.active().nth(1).is_some()
            && let Some(version) = self.active().find(|it| it.format.fits(topic, payload, meter))
        {
            return Ok(Some(version));
        }
        let check = |version: &Version| version.format.check(topic, payload, meter);
        Ok(first_matching_version(self.active(), meter, check)?.map(|(version, ())| version))
    }

    pub(crate) fn active(&self) -> impl Iterator<Item = &Version> {
        self.versions.iter().filter(|version| version.is_active)
    }

    pub(crate) fn version(&self, number: u32) -> Option<&Version> {
        self.versions.iter().find(|version| version.number == number)
    }

    /// The action for a message that fails validation.
    pub(crate) fn failure_action(&self) -> FailureAction {
        if self.problem.is_some() { FailureAction::Refuse } else { self.spec.on_failure.action }
    }
}

/// The first version for which `attempt` succeeds; `None` if there are no versions.
///
/// The error comes from the version whose validation got furthest, which is probably the intended
/// one.
#[inline]
pub(crate) fn first_matching_version<'v, T>(
    versions: impl Iterator<Item = &'v Version>,
    meter: &Meter,
    attempt: impl Fn(&Version) -> Result<T, ValidationError>,
) -> Result<Option<(&'v Version, T)>, ValidationError> {
    let mut closest: Option<ValidationError> = None;
    for version in versions {
        let violation = match attempt(version) {
            Ok(result) => return Ok(Some((version, result))),
            Err(violation) if meter.was_exceeded() => return Err(violation),
            Err(violation) => violation,
        };
        if closest.as_ref().is_none_or(|it| it.progress_rank() < violation.progress_rank()) {
            closest = Some(violation);
        }
    }
    closest.map_or(Ok(None), Err)
}

fn compile(spec: &SchemaSpec, version: &SchemaVersion) -> Result<Box<dyn Format>, CompileError> {
    let SchemaVersion { json_schema, protobuf, avro, sparkplug_b, .. } = version;
    let texts = json_schema.iter().chain(avro).map(|text| &text.file);
    if texts.chain(protobuf.iter().map(|protobuf| &protobuf.file)).any(Option::is_some) {
        let message =
            "specify the definition inline: only broker.toml can refer to a file".to_owned();
        return Err(CompileError { position: None, message });
    }
    match (json_schema, protobuf, avro) {
        (Some(text), ..) => json::compile(text, spec.json),
        (_, Some(protobuf), _) => protobuf::compile(protobuf),
        (.., Some(text)) => avro::compile(text),
        _ => sparkplug::compile(&sparkplug_b.clone().unwrap_or_default()),
    }
}

/// The key with the definition of the version at `index`.
pub(crate) fn path_of(spec: &SchemaSpec, index: usize) -> KeyPath {
    let key = match format_of(&spec.versions[index]) {
        SchemaFormat::JsonSchema => "json_schema",
        SchemaFormat::Protobuf => "protobuf",
        SchemaFormat::Avro => "avro",
        SchemaFormat::SparkplugB => "sparkplug_b",
    };
    KeyPath::from("versions").join(Step::Index(index)).join(key)
}

/// The format of a valid version.
pub fn format_of(version: &SchemaVersion) -> SchemaFormat {
    match version {
        SchemaVersion { json_schema: Some(_), .. } => SchemaFormat::JsonSchema,
        SchemaVersion { protobuf: Some(_), .. } => SchemaFormat::Protobuf,
        SchemaVersion { avro: Some(_), .. } => SchemaFormat::Avro,
        _ => SchemaFormat::SparkplugB,
    }
}

/// The display name of a format.
pub const fn format_name(format: SchemaFormat) -> &'static str {
    match format {
        SchemaFormat::JsonSchema => "JSON Schema",
        SchemaFormat::Protobuf => "Protobuf",
        SchemaFormat::Avro => "Avro",
        SchemaFormat::SparkplugB => "Sparkplug B",
    }
}
