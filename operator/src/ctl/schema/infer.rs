//! `schema infer`: generates an MqttSchema manifest from live messages.

use std::time::Duration;

use anyhow::{Context as _, Result};
use broker_admin_api::{Inferred, SchemaFormat};
use clap::value_parser;
use kube::{Resource as _, ResourceExt as _};
use operator_api::MqttSchema;
use serde_json::json;

use super::live::Watch;
use crate::ctl::args;
use crate::ctl::command_context::Session;
use crate::ctl::output::{CommandOutput, format_yaml};

/// Maximum length of a name derived from a filter.
const NAME_BYTES_MAX: usize = 63;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct InferArgs {
    /// The topic filter. Watching it requires the operator role, and is audited.
    filter: String,
    /// The name of the MqttSchema [default: derived from the filter].
    #[arg(long, value_parser = args::parse_object_name)]
    name: Option<String>,
    /// Maximum number of messages to sample.
    #[arg(short = 'C', long, default_value_t = 100, value_parser = value_parser!(u64).range(1..=10_000))]
    count: u64,
    /// Maximum sampling time.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = crate::args::parse_duration)]
    timeout: Duration,
}

pub(super) async fn infer(session: &Session, args: &InferArgs) -> Result<CommandOutput> {
    let (cluster, mut messages) = (session.cluster(None).await?, Vec::new());
    let filters = std::slice::from_ref(&args.filter);
    let watch = Watch { filters, count: args.count, time: args.timeout };
    let too_long = watch
        .run(session, &cluster, |seen, bytes| messages.push((seen.topic.clone(), bytes)))
        .await?;
    let all = messages.len() as u64;
    let Inferred { definition, skipped } = broker_schema::infer(messages).with_context(|| {
        format!("none of {all} messages is JSON or Sparkplug B: write the schema manually")
    })?;
    let left_out = [(skipped, "in another format"), (too_long, "too long for a live view")];
    let left_out = left_out.iter().filter(|(count, _)| *count > 0);
    let left_out: String = left_out.map(|(count, why)| format!("; {count} were {why}")).collect();
    session.progress.note(&format!("inferred from {} messages{left_out}", all - skipped));
    let (format, definition) = match definition.format {
        SchemaFormat::SparkplugB => ("sparkplugB", json!({})),
        _ => ("jsonSchema", serde_json::from_str(&definition.source)?),
    };
    let name = args.name.clone().unwrap_or_else(|| name_from_filter(&args.filter));
    let (api_version, cluster) = (MqttSchema::api_version(&()), cluster.name_any());
    let json = json!({
        "apiVersion": api_version,
        "kind": "MqttSchema",
        "metadata": {"name": name, "namespace": session.namespace},
        "spec": {
            "clusterRef": {"name": cluster},
            "topics": filters,
            "onFailure": {"action": "Refuse"},
            "versions": [{"version": 1, format: definition}],
        },
    });
    Ok(CommandOutput { text: format_yaml(&json)?, json, is_success: true })
}

fn name_from_filter(filter: &str) -> String {
    let filter = filter.to_ascii_lowercase();
    let words = filter.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    let name = Vec::from_iter(words).join("-");
    match name[..name.len().min(NAME_BYTES_MAX)].trim_end_matches('-') {
        "" => "all".to_owned(),
        name => name.to_owned(),
    }
}
