//! The rule that `rule test` runs: from `--sql`, from a file, or from the cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use broker_config::{RuleSpec, SinkSpec};
use broker_sql::Query;
use kube::CustomResourceExt;
use operator_api::admit::Admission;
use operator_api::{MqttRule, MqttSink};
use operator_core::kinds::{rule_spec, sink_spec};
use serde_json::Value;

use crate::ctl::command_context::Session;
use crate::ctl::object_source::Kind;
use crate::ctl::pub_sub::read_file;
use crate::ctl::{definition_files, schema};
use crate::manifest_files;

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub(super) struct SourceArgs {
    /// The MqttRule, or with --file one of the file's rules.
    #[arg(value_name = "RULE")]
    name: Option<String>,
    /// Read the rule from a manifest file or directory, or from a broker's .toml file; - for standard input. May be repeated.
    #[arg(short, long)]
    file: Vec<PathBuf>,
    /// Run this query, without actions.
    #[arg(long, conflicts_with_all = ["name", "file"], allow_hyphen_values = true)]
    sql: Option<String>,
}

/// A rule with the sinks and schemas from the same source.
pub(super) struct Source {
    pub(super) rule: RuleSpec,
    pub(super) sinks: Vec<SinkSpec>,
    pub(super) schemas: schema::Source,
}

impl SourceArgs {
    /// `None` if the rule must be read from the cluster.
    pub(super) fn load_from_files(&self) -> Result<Option<Source>> {
        if let Some(sql) = self.sql.clone() {
            let rule = RuleSpec { name: "test".to_owned(), sql, ..RuleSpec::default() };
            return Ok(Some(Source {
                rule,
                sinks: Vec::new(),
                schemas: schema::Source::default(),
            }));
        }
        if self.file.is_empty() {
            return Ok(None);
        }
        let (mut rules, mut sinks, mut texts) = (Vec::new(), Vec::new(), Vec::new());
        for path in manifest_files::expand_paths(&self.file)? {
            let text = parse(&path, &read_file(&path)?, &mut rules, &mut sinks);
            texts.push((path.clone(), text.with_context(|| path.display().to_string())?));
        }
        let rule =
            self.select_rule(rules).with_context(|| manifest_files::format_paths(&self.file))?;
        Ok(Some(Source { rule, sinks, schemas: schema::Source::from_texts(texts)? }))
    }

    pub(super) async fn load_from_cluster(&self, session: &Session) -> Result<Source> {
        let name = self.name.as_deref().unwrap_or_default();
        let rule: MqttRule = session.get(name).await?.with_context(|| {
            format!("namespace {} has no MqttRule {name:?}; -f reads a file", session.namespace)
        })?;
        let mut sinks = session.list::<MqttSink>("").await?;
        sinks.retain(|sink| sink.spec.cluster_ref.name == rule.spec.cluster_ref.name);
        let (cluster, mut schemas) = (&rule.spec.cluster_ref.name, schema::Source::default());
        let rule = rule_spec(&rule);
        // SQL errors are reported later, by the test itself.
        let query = Query::parse(&rule.sql).ok();
        for name in query.as_ref().and_then(Query::schemas).unwrap_or_default() {
            schemas.add_enforced(session, Some(cluster), name).await?;
        }
        Ok(Source { rule, sinks: sinks.iter().map(sink_spec).collect(), schemas })
    }

    fn select_rule(&self, mut rules: Vec<RuleSpec>) -> Result<RuleSpec> {
        ensure!(!rules.is_empty(), "the file has no MqttRule and no [[rule]]");
        let names = rules.iter().map(|rule| &*rule.name).collect::<Vec<_>>().join(", ");
        rules.retain(|rule| self.name.as_ref().is_none_or(|name| *name == rule.name));
        let Ok([rule]) = <[_; 1]>::try_from(rules) else {
            bail!("specify one of the file's rules: {names}")
        };
        Ok(rule)
    }
}

/// Adds a file's rules and sinks to the lists, and returns its text.
fn parse(
    path: &Path,
    bytes: &[u8],
    rules: &mut Vec<RuleSpec>,
    sinks: &mut Vec<SinkSpec>,
) -> Result<String> {
    let text = str::from_utf8(bytes).context("the file is not UTF-8")?;
    let text = text.trim_start_matches('\u{feff}');
    if definition_files::is_toml(path) {
        let config = definition_files::parse_tables(text)?;
        rules.extend(config.rules);
        sinks.extend(config.sinks);
    } else {
        let objects = definition_files::parse_objects(text)?;
        rules.extend(parse_specs(&objects, rule_spec)?);
        sinks.extend(parse_specs(&objects, sink_spec)?);
    }
    Ok(text.to_owned())
}

/// The objects of one kind. They are checked as the API server checks them.
fn parse_specs<K: Kind + CustomResourceExt, S>(
    objects: &[Value],
    spec: fn(&K) -> S,
) -> Result<Vec<S>> {
    let (kind, admission) = (K::kind(&()), Admission::of::<K>());
    let admitted = objects.iter().filter(|object| object["kind"] == *kind).map(|object| {
        admission.admit(object, None).map(|object| spec(&object)).map_err(|refusals| {
            let refusals: Vec<_> =
                refusals.iter().map(|one| format!("{}: {}", one.path, one.message)).collect();
            anyhow!("{kind} {}: {}", object["metadata"]["name"], refusals.join("; "))
        })
    });
    admitted.collect()
}
