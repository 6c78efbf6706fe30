//! Loads the schemas for a test from files or from the cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Error, Result, anyhow, ensure};
use broker_config::{SchemaSpec, Step, text_decoding};
use broker_schema::{Schema, SchemaError, Schemas, inline_file};
use heck::ToLowerCamelCase as _;
use operator_api::MqttSchema;
use operator_api::admit::{Admission, is_object_name};
use operator_core::kinds::{config_map_data, schema_spec};
use operator_core::policy::ProblemReason;
use serde_json::Value;

use super::error_location::{Outline, Position};
use super::report;
use crate::ctl::command_context::Session;
use crate::ctl::definition_files;
use crate::ctl::pub_sub::read_file;
use crate::manifest_files;

const KIND: &str = "MqttSchema";

/// Schemas by name. A schema's load error is reported only if the schema is used.
#[derive(Default)]
pub(in crate::ctl) struct Source {
    specs: BTreeMap<String, Result<SchemaSpec, String>>,
    /// The names and texts of the manifests.
    files: Vec<(String, String)>,
    /// The schemas that are tables of a broker's configuration.
    tables: Vec<String>,
}

impl Source {
    /// Reads files and directories. ConfigMaps are also looked up in sibling manifests.
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self> {
        let mut given = Vec::new();
        for file in manifest_files::expand_paths(paths)? {
            let text = text_decoding::decode(read_file(&file)?);
            given.push((file, text));
        }
        Self::from_texts(given)
    }

    /// As [`Self::read`], for files that are read already.
    pub(in crate::ctl) fn from_texts(given: Vec<(PathBuf, String)>) -> Result<Self> {
        let (mut source, mut objects) = (Self::default(), Vec::new());
        for (path, text) in &given {
            let name = path.display().to_string();
            if definition_files::is_toml(path) {
                source.add_tables(text).context(name)?;
            } else {
                objects.extend(definition_files::parse_objects(text).context(name.clone())?);
                source.files.push((name, text.clone()));
            }
        }
        let (schemas, mut others): (Vec<_>, Vec<_>) =
            objects.into_iter().partition(|object| object["kind"] == KIND);
        let beside = given.iter().filter(|(path, _)| !schemas.is_empty() && path.is_file());
        let mut dirs: Vec<_> = beside.filter_map(|(path, _)| path.parent()).collect();
        dirs.dedup();
        for path in dirs.into_iter().flat_map(manifest_files::list_manifests).flatten() {
            // Ignore errors in files that the user did not specify.
            let text = text_decoding::decode(read_file(&path).unwrap_or_default());
            if text.contains("ConfigMap") && given.iter().all(|(_, given)| *given != text) {
                others.extend(definition_files::parse_objects(&text).unwrap_or_default());
                source.files.push((path.display().to_string(), text));
            }
        }
        for object in &schemas {
            source.add_manifest(object, &others)?;
        }
        Ok(source)
    }

    fn add_tables(&mut self, text: &str) -> Result<()> {
        let read = &mut |path: &Path| read_file(path).map_err(|error| format!("{error:#}"));
        for mut spec in definition_files::parse_tables(text)?.schemas {
            let mut versions = spec.versions.iter_mut();
            let filled =
                versions.try_for_each(|it| inline_file(it, &Path::is_file, read).map(drop));
            self.tables.push(spec.name.clone());
            self.add(spec.name.clone(), filled.map(|()| spec))?;
        }
        Ok(())
    }

    fn add_manifest(&mut self, object: &Value, others: &[Value]) -> Result<()> {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let find = |name: &str| {
            let is_it = |it: &&Value| it["kind"] == "ConfigMap" && it["metadata"]["name"] == name;
            serde_json::from_value(others.iter().find(is_it)?.clone()).ok().map(config_map_data)
        };
        let spec = match Admission::of::<MqttSchema>().admit(object, None) {
            _ if !is_object_name(name) => Err(format!(
                "{}{KIND} {name}: metadata.name may contain only lower-case letters, digits, - and .",
                self.location_prefix(name, "metadata.name")
            )),
            Ok(object) => schema_spec(&object, &find).map_err(|problem| {
                let advice = match problem.reason {
                    ProblemReason::ConfigMapMissing => ", and pass its manifest with -f",
                    _ => "",
                };
                let start = self.location_prefix(name, "spec.versions");
                format!("{start}{KIND} {name}: {}{advice}", problem.message)
            }),
            Err(refusals) => {
                let lines = refusals.iter().map(|refusal| {
                    format!("{}{KIND} {name}: {refusal}", self.location_prefix(name, &refusal.path))
                });
                Err(lines.collect::<Vec<_>>().join("\n"))
            }
        };
        self.add(name.to_owned(), spec)
    }

    fn add(&mut self, name: String, spec: Result<SchemaSpec, String>) -> Result<()> {
        ensure!(!self.specs.contains_key(&name), "two schemas have the name {name:?}: keep one");
        self.specs.insert(name, spec);
        Ok(())
    }

    /// Adds a schema as the brokers enforce it.
    pub(in crate::ctl) async fn add_enforced(
        &mut self,
        session: &Session,
        cluster: Option<&str>,
        name: &str,
    ) -> Result<()> {
        if !self.specs.contains_key(name) {
            for object in definition_files::parse_objects(
                &report::fetch_detail(session, cluster, name).await?.answer.manifest,
            )? {
                self.add_manifest(&object, &[])?;
            }
        }
        Ok(())
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.specs.keys().map(String::as_str).collect()
    }

    pub(super) fn spec(&self, name: &str) -> Result<&SchemaSpec> {
        let spec = self.specs.get(name).with_context(|| match &*self.names().join(", ") {
            "" => format!("schema {name:?} not found in the files"),
            names => format!("schema {name:?} not found in the files; available: {names}"),
        })?;
        spec.as_ref().map_err(|reason| anyhow!("{reason}"))
    }

    /// Compiles a schema and checks version compatibility. Also returns warnings.
    pub(super) fn compile(&self, spec: &SchemaSpec) -> Result<(Arc<Schema>, Vec<String>)> {
        let schema = Schema::compile(spec).map_err(|error| self.locate_error(spec, error))?;
        let warnings = schema.check_compat(None).map_err(|error| self.locate_error(spec, error))?;
        Ok((Arc::new(schema), warnings))
    }

    /// Returns `chosen` plus the schemas `named` by SQL functions, which apply to no topic.
    pub(in crate::ctl) fn with_referenced(
        &self,
        mut chosen: Vec<Arc<Schema>>,
        named: &[String],
    ) -> Result<Schemas> {
        for name in named {
            let SchemaSpec { name, versions, compatibility, .. } = self.spec(name)?.clone();
            let spec = SchemaSpec { name, versions, compatibility, ..SchemaSpec::default() };
            // For duplicate names, the first wins.
            chosen.push(self.compile(&spec)?.0);
        }
        Ok(Schemas::new(chosen))
    }

    /// The `FILE:LINE:COLUMN: ` prefix for a schema field; empty if it is not from a manifest.
    fn location_prefix(&self, name: &str, field: &str) -> String {
        let place = |file: &Outline| {
            file.field_position(&format!("{}.{field}", file.object_path(KIND, name)?))
        };
        self.find_location(place).unwrap_or_default()
    }

    fn find_location(&self, place: impl Fn(&Outline) -> Option<Position>) -> Option<String> {
        self.files.iter().find_map(|(file, text)| {
            place(&Outline::parse(text)).map(|(line, column)| format!("{file}:{line}:{column}: "))
        })
    }

    fn locate_error(&self, spec: &SchemaSpec, error: SchemaError) -> Error {
        let name = &spec.name;
        if self.tables.contains(name) {
            return error.for_schema(name).into();
        }
        let SchemaError { path, error: mistake } = &error;
        let field = format!("spec.{}", path.format_with(str::to_lower_camel_case));
        let exact = mistake.position.zip(error_source_text(spec, &error)).and_then(
            |((line, column), text)| {
                let place = (line as usize, column as usize);
                let inline = |file: &Outline| {
                    let path = format!("{}.{field}", file.object_path(KIND, name)?);
                    file.locate_in_string(&path, text, place)
                        .or_else(|| file.in_value(&path, text, place))
                };
                self.find_location(inline)
                    .or_else(|| self.find_location(|file| file.locate_in_string("", text, place)))
            },
        );
        match exact {
            Some(start) => anyhow!("{start}{KIND} {name}: {field}: {}", mistake.message),
            None => {
                anyhow!("{}{KIND} {name}: {field}: {mistake}", self.location_prefix(name, &field))
            }
        }
    }
}

/// The text that an error's position refers to.
fn error_source_text<'a>(spec: &'a SchemaSpec, error: &SchemaError) -> Option<&'a str> {
    match error.path.segments() {
        [Step::Key("transform")] => spec.transform.as_deref(),
        [Step::Key("on_failure"), ..] => spec.on_failure.topic.as_deref(),
        [Step::Key("versions"), Step::Index(index), ..] => {
            let version = spec.versions.get(*index)?;
            let text = version.json_schema.as_ref().or(version.avro.as_ref());
            text.map(|text| &*text.source).or(version.protobuf.as_ref().map(|it| &*it.source))
        }
        _ => None,
    }
}
