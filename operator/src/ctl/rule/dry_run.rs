//! `rule test`: runs the broker's rule compiler and evaluator in-process.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow};
use broker_integration_spec::{DryRunAction, Outcome, Rule, RuleDryRun, SampleError};
use broker_sql::{Context, Message, Properties};
use jiff::Timestamp;
use serde_json::json;

use super::source::{Source, SourceArgs};
use crate::ctl::output::{CommandOutput, printable, printable_lines};
use crate::ctl::pub_sub::read_file;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct TestArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// The sample's topic [default: the first one of FROM, with "test" for each wildcard].
    #[arg(short, long)]
    topic: Option<String>,
    /// The payload. For an event, its fields as a JSON object.
    #[arg(short = 'm', long, alias = "message", short_alias = 'p', default_value = "{}")]
    #[arg(allow_negative_numbers = true)]
    payload: String,
    /// Read the payload from this file; - for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    payload_file: Option<PathBuf>,
    /// The publisher's client ID.
    #[arg(short = 'i', long, default_value = "test")]
    client_id: String,
    /// The publisher's username; '' for an anonymous client.
    #[arg(short, long, default_value = "test")]
    username: String,
    /// The publisher's address.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:50000")]
    peer: SocketAddr,
    /// The QoS.
    #[arg(short, long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: u8,
    /// Set the RETAIN flag.
    #[arg(short, long)]
    retain: bool,
    /// A user property. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    property: Vec<String>,
    /// Evaluate the rule as a cluster with mqtt.emqx_compatibility does.
    #[arg(long)]
    emqx_compatibility: bool,
}

pub(super) fn run_test(source: &Source, args: &TestArgs) -> Result<CommandOutput> {
    let kind = |name: &str| source.sinks.iter().find(|sink| sink.name == name)?.kind();
    let rule = Rule::compile_for_dry_run(&source.rule, kind)?;
    let user: Option<Vec<_>> = args.property.iter().map(|pair| pair.split_once('=')).collect();
    let user = user.context("--property must be NAME=VALUE")?;
    let given = || Ok(args.payload.clone().into());
    let now = Timestamp::now();
    let sample = Message {
        id: 1,
        is_replay: false,
        topic: &args.topic.clone().unwrap_or_else(|| rule.sample_topic()),
        payload: &args.payload_file.as_deref().map_or_else(given, read_file)?,
        qos: args.qos,
        retain: args.retain,
        client_id: &args.client_id,
        username: Some(&*args.username).filter(|name| !name.is_empty()),
        peer: Some(args.peer),
        received_ms: now.as_millisecond(),
        node: "test",
        node_id: 0,
        properties: Properties { user: &user, ..Properties::default() },
    };
    let schemas =
        source.schemas.with_referenced(Vec::new(), rule.query.schemas().unwrap_or_default())?;
    let nanos = now.as_nanosecond();
    let context = Context {
        rule: &source.rule.name,
        now_ns: nanos.try_into()?,
        seed: nanos.unsigned_abs(),
        schemas: Some(&schemas),
        emqx_compatibility: args.emqx_compatibility,
    };
    let trial = rule.run_sample(&sample, &context).map_err(|error| match error {
        SampleError::Topic => anyhow!("--{error}"),
        error => error.into(),
    })?;
    Ok(CommandOutput {
        text: format_result(&trial),
        json: json!(trial),
        is_success: trial.passes(),
    })
}

fn format_result(trial: &RuleDryRun) -> String {
    let reason = trial.reason.iter().map(|reason| printable(&format!("no rows: {reason}")) + "\n");
    let mut text: String = reason.collect();
    for row in &trial.rows {
        text += &(printable(&row.text) + "\n");
        for DryRunAction { action, outcome } in &row.actions {
            let (Outcome::Request(outcome) | Outcome::Error(outcome)) = outcome;
            text += &printable_lines(&format!("  {action}:\n{outcome}").replace('\n', "\n    "));
        }
    }
    text
}
