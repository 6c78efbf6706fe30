//! `schema test`: runs the broker's schema validation in-process.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::SchemaSpec;
use broker_schema::{Disposition, OwnedMessage, SchemaReport, Schemas};
use broker_sql::{Context, Message, Properties, is_topic};
use clap::value_parser;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::live;
use super::source::Source;
use crate::ctl::command_context::Session;
use crate::ctl::output::{CommandOutput, facts, printable};
use crate::ctl::pub_sub::read_file;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct TestArgs {
    /// An active schema in the cluster, or with --file a schema in the files.
    #[arg(value_name = "SCHEMA", required_unless_present = "file")]
    name: Option<String>,
    /// Read manifests from this file or directory, or a broker's .toml file; - for standard input.
    /// May be repeated.
    #[arg(short, long)]
    file: Vec<PathBuf>,
    /// The sample's topic, or the filter of --live [default: the schema's, with "test" for each wildcard].
    #[arg(short, long)]
    pub(super) topic: Option<String>,
    /// The payload. Without one, only the schema itself is checked.
    #[arg(short = 'm', long, alias = "message", short_alias = 'p', allow_negative_numbers = true)]
    payload: Option<String>,
    /// Read the payload from this file; - for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    payload_file: Option<PathBuf>,
    /// The publisher's client ID.
    #[arg(short = 'i', long, default_value = "test")]
    client_id: String,
    /// The publisher's username; '' for an anonymous client.
    #[arg(short, long, default_value = "test")]
    pub(super) username: String,
    /// Set the RETAIN flag.
    #[arg(short, long)]
    retain: bool,
    /// A user property. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    property: Vec<String>,
    /// Test against the cluster's live messages. Requires the operator role, and is audited.
    #[arg(long, conflicts_with_all = ["payload", "payload_file", "client_id", "retain", "property"])]
    live: bool,
    /// Stop --live after this many messages.
    #[arg(short = 'C', long, default_value_t = 1000, requires = "live", value_parser = value_parser!(u64).range(1..))]
    pub(super) count: u64,
    /// Stop --live after this time.
    #[arg(long, value_name = "TIME", default_value = "30s", requires = "live", value_parser = crate::args::parse_duration)]
    pub(super) timeout: Duration,
}

/// The schemas under test.
pub(super) struct Chosen {
    pub(super) schemas: Schemas,
    /// Their topic filters.
    pub(super) filters: Vec<String>,
    names: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl TestArgs {
    pub(super) fn is_offline(&self) -> bool {
        !self.file.is_empty() && !self.live
    }

    fn load_files(&self) -> Result<Source> {
        let stdin =
            self.file.iter().chain(&self.payload_file).filter(|path| path.as_os_str() == "-");
        ensure!(stdin.count() <= 1, "standard input can be read only once: specify a file");
        Source::read(&self.file)
    }

    /// Selects the named schema, or all schemas in the files.
    fn select_schemas(&self, source: &Source) -> Result<Chosen> {
        let names = self.name.as_deref().map_or_else(|| source.names(), |name| vec![name]);
        ensure!(!source.names().is_empty(), "the files have no MqttSchema and no [[schema]]");
        let (mut schemas, mut filters, mut warnings, mut named) = (vec![], vec![], vec![], vec![]);
        for name in &names {
            let mut spec = source.spec(name)?.clone();
            let (mut schema, found) = source.compile(&spec)?;
            // A schema that only rules use has no topic of its own.
            if spec.topics.is_empty() && names.len() == 1 {
                spec = SchemaSpec { topics: vec!["#".to_owned()], ..spec };
                schema = source.compile(&spec)?.0;
            }
            named.extend_from_slice(schema.referenced_schemas());
            filters.extend(spec.topics);
            warnings.extend(found.iter().map(|warning| format!("schema {name}: {warning}")));
            schemas.push(schema);
        }
        let names = names.into_iter().map(str::to_owned).collect();
        Ok(Chosen { schemas: source.with_referenced(schemas, &named)?, filters, names, warnings })
    }
}

pub(super) fn test_offline(args: &TestArgs) -> Result<CommandOutput> {
    test_sample(&args.select_schemas(&args.load_files()?)?, args)
}

pub(super) async fn test_online(session: &Session, args: &TestArgs) -> Result<CommandOutput> {
    let mut source = args.load_files()?;
    if let (Some(name), []) = (&args.name, &*args.file) {
        source.add_enforced(session, None, name).await?;
        for name in source.compile(source.spec(name)?)?.0.referenced_schemas() {
            source.add_enforced(session, None, name).await?;
        }
    }
    let chosen = args.select_schemas(&source)?;
    match args.live {
        true => live::test_live(session, &session.cluster(None).await?, &chosen, args).await,
        false => test_sample(&chosen, args),
    }
}

/// The time and the random bits of a transformation.
pub(super) fn transform_context() -> Context<'static> {
    let nanos = Timestamp::now().as_nanosecond();
    let now_ns = nanos.try_into().unwrap_or(i64::MAX);
    Context { now_ns, seed: nanos.unsigned_abs(), ..Context::default() }
}

pub(super) fn warning_lines(warnings: &[String]) -> String {
    warnings.iter().map(|warning| printable(&format!("warning: {warning}")) + "\n").collect()
}

fn test_sample(chosen: &Chosen, args: &TestArgs) -> Result<CommandOutput> {
    let Chosen { schemas, filters, names, warnings } = chosen;
    let payload = match (&args.payload, &args.payload_file) {
        (Some(payload), _) => payload.clone().into_bytes(),
        (_, Some(path)) => read_file(path)?,
        _ => {
            let valid =
                names.iter().map(|name| printable(&format!("schema {name} is valid")) + "\n");
            let text = valid.collect::<String>() + &warning_lines(warnings);
            return Ok(CommandOutput {
                text,
                json: json!({"valid": names, "warnings": warnings}),
                is_success: true,
            });
        }
    };
    let topic = match (&args.topic, &**names, filters.first()) {
        (Some(topic), ..) => topic.clone(),
        (None, [_], Some(filter)) => filter.replace(['+', '#'], "test"),
        _ => bail!("specify --topic or one of the schemas: {}", names.join(", ")),
    };
    ensure!(is_topic(&topic), "--topic must be a topic name, without wildcards");
    let checks = schemas.for_topic(&topic).with_context(|| {
        format!("no schema covers {topic}: specify a --topic that matches {}", filters.join(" or "))
    })?;
    let user: Option<Vec<_>> = args.property.iter().map(|pair| pair.split_once('=')).collect();
    let (user, context) = (user.context("--property must be NAME=VALUE")?, transform_context());
    let message = Message {
        id: 1,
        topic: &topic,
        payload: &payload,
        qos: 1,
        retain: args.retain,
        client_id: &args.client_id,
        username: Some(&*args.username).filter(|name| !name.is_empty()),
        received_ms: context.now_ns / 1_000_000,
        node: "test",
        properties: Properties { user: &user, ..Properties::default() },
        ..Message::default()
    };
    let mut answer = render_verdict(schemas, &checks.evaluate(&message, &context, None));
    if args.topic.is_none() && answer.text.contains(": the topic ") {
        answer.text +=
            &(printable(&format!("The topic was {topic}; change it with --topic.")) + "\n");
    }
    answer.text += &warning_lines(warnings);
    (answer.json["topic"], answer.json["warnings"]) = (json!(topic), json!(warnings));
    Ok(answer)
}

/// The serialised name of an admin API value, such as `refused`.
pub(super) fn serialized_name(value: impl serde::Serialize) -> String {
    json!(value).as_str().unwrap_or_default().to_owned()
}

fn render_verdict(schemas: &Schemas, verdict: &SchemaReport) -> CommandOutput {
    let SchemaReport { disposition, passed, failures, .. } = verdict;
    let passed = passed.iter().map(|it| (schemas.all()[it.schema].name(), it.version));
    let lines = passed.clone().map(|passed| match passed {
        (name, Some(version)) => format!("passes schema {name}, version {version}"),
        (name, None) => format!("passes schema {name}"),
    });
    let lines = lines.chain(
        failures.iter().map(|it| format!("{}: {}", serialized_name(it.outcome), it.reveal())),
    );
    let mut text: String = lines.map(|line| printable(&line) + "\n").collect();
    if text.is_empty() {
        text += "passes: an empty retained message is a deletion, and is not validated\n";
    }
    let failed = failures.iter();
    let mut json = json!({
        "passes": failures.is_empty(),
        "passed": Vec::from_iter(passed.map(|(name, at)| json!({"schema": name, "version": at}))),
        "failures": Vec::from_iter(
            failed.map(|it| json!({"schema": it.name, "reason": it.reason.reveal(), "outcome": it.outcome}))
        ),
    });
    if let Disposition::Changed(made) = disposition {
        let (lines, fields) = format_delivered(made);
        (text, json["delivered"]) = (text + &lines, fields);
    }
    CommandOutput { text, json, is_success: failures.is_empty() }
}

/// Formats the transformed message that subscribers would receive.
fn format_delivered(made: &OwnedMessage) -> (String, Value) {
    let OwnedMessage {
        topic, payload, retain, user_properties, content_type, response_topic, ..
    } = made;
    let mut json = json!({
        "topic": topic, "retain": retain, "user_properties": user_properties,
        "content_type": content_type, "response_topic": response_topic,
        "message_expiry": made.message_expiry,
        "correlation_data_base64": made.correlation_data.as_ref().map(|it| STANDARD.encode(it)),
    });
    match str::from_utf8(payload) {
        Ok(text) => json["payload"] = json!(text),
        Err(_) => json["payload_base64"] = json!(STANDARD.encode(payload)),
    }
    let parts = [
        ("Topic", Some(topic.clone())),
        ("Payload", Some(display_bytes(payload))),
        ("Retain", retain.then(|| "true".to_owned())),
        ("Content type", content_type.clone()),
        ("Response to", response_topic.clone()),
        ("Correlation", made.correlation_data.as_deref().map(display_bytes)),
        ("Expiry", made.message_expiry.map(|seconds| format!("{seconds}s"))),
    ];
    let parts = parts.into_iter().filter_map(|(label, value)| Some((label, value?)));
    let user = user_properties.iter().map(|(name, value)| ("Property", format!("{name}={value}")));
    (facts(parts.chain(user)), json)
}

fn display_bytes(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}
