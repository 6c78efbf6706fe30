//! `mqtt-operator plan`: arguments and output of the capacity planner.

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use operator_api::admit::Admission;
use operator_api::{MqttCluster, measure};
use operator_core::backup::pack_retention::STREAM_BYTES_MAX;
use operator_core::capacity::{self, Bytes, Fleet, MeasuredCosts, Plan, Size, Source};
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Examples:
  mqtt-operator plan --devices 50000 --rate 0.1 --payload 512 --qos 1 --offline 10%
  mqtt-operator plan --devices 2000 --rate 1 --offline 100% --outage 8h -o yaml > cluster.yaml";

/// `mqtt-operator plan`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES, allow_negative_numbers = true)]
pub struct PlanArgs {
    /// The number of devices.
    #[arg(long, value_name = "COUNT", value_parser = parse_count)]
    devices: u64,
    /// Messages per second per device: 0.1 is one every ten seconds, and 1/60 one per minute.
    #[arg(long, value_parser = parse_rate)]
    rate: f64,
    /// The payload size, such as 512 or 4Ki.
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = parse_bytes)]
    payload: u64,
    /// The QoS: 0, 1 or 2. Above 0, every device has a persistent session.
    #[arg(long, default_value_t = 1)]
    qos: u8,
    /// The percentage of devices offline at any time. Their messages are queued.
    #[arg(long, value_name = "PERCENT", default_value = "0%", value_parser = parse_percentage, allow_hyphen_values = true)]
    offline: f64,
    /// How long those devices stay offline, such as 30m or 8h.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = crate::args::parse_seconds)]
    outage: u64,
    /// Retain all messages in a stream for this long, such as 24h.
    #[arg(long, value_name = "DURATION", value_parser = crate::args::parse_seconds)]
    stream: Option<u64>,
    /// Subscribers that receive each message.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    subscribers: u32,
    /// Topic filters per device.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    filters: u32,
    /// Each device has a will.
    #[arg(long)]
    wills: bool,
    /// TLS is terminated before the brokers, so connections need less memory.
    #[arg(long)]
    no_tls: bool,
    /// Use this many brokers, 3 to 15, regardless of size [default: the fewest within the
    /// --broker-… flags].
    #[arg(long, value_name = "COUNT")]
    brokers: Option<u64>,
    /// Spare capacity added to every resource estimate.
    #[arg(long, value_name = "PERCENT", default_value = "30%", value_parser = parse_percentage, allow_hyphen_values = true)]
    headroom: f64,
    /// Maximum CPU cores per broker.
    #[arg(long, value_name = "CORES", default_value_t = 8.0)]
    broker_cores: f64,
    /// Maximum memory per broker.
    #[arg(long, value_name = "BYTES", default_value = "32Gi", value_parser = parse_bytes)]
    broker_memory: u64,
    /// Maximum connections per broker.
    #[arg(long, value_name = "COUNT", default_value_t = 1_000_000)]
    broker_connections: u32,
    /// The bytes per second that a broker's volume can write.
    #[arg(long, value_name = "BYTES", default_value = "125Mi", value_parser = parse_bytes)]
    broker_disk_bandwidth: u64,
    /// Benchmark results for your hardware, from `mqtt-bench capacity`.
    #[arg(long, value_name = "FILE")]
    figures: Option<PathBuf>,
    /// The cluster's name in the manifest.
    #[arg(long, default_value = "fleet")]
    name: String,
    /// The output format.
    #[arg(long, short = 'o', value_name = "FORMAT", value_enum, default_value = "text")]
    output: Output,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Output {
    /// The plan and its assumptions as text.
    Text,
    /// The plan and the manifest as JSON.
    Json,
    /// An MqttCluster, with the plan as a comment.
    Yaml,
}

fn parse_count(text: &str) -> Result<u64, &'static str> {
    text.parse().map_err(|_| "must be a whole number above 0, as in 50000")
}

fn parse_rate(text: &str) -> Result<f64, &'static str> {
    let (messages, seconds) = text.split_once('/').unwrap_or((text, "1"));
    let advice = "must be messages per second, as in 0.1, or 1/60 for one per minute";
    let number = |text: &str| text.parse::<f64>().map_err(|_| advice);
    Ok(number(messages)? / number(seconds)?)
}

fn parse_bytes(text: &str) -> Result<u64, &'static str> {
    measure::bytes(text).ok_or("must be a whole number of bytes, as in 512, 4Ki or 16Gi")
}

/// The sign is required: 0.5 could mean a half, or half a percent.
fn parse_percentage(text: &str) -> Result<f64, &'static str> {
    let number = text.strip_suffix('%').or((text == "0").then_some(text));
    let percent = number.and_then(|number| number.parse::<f64>().ok());
    percent.map(|percent| percent / 100.0).ok_or("must be a percentage with a % sign, as in 10%")
}

impl PlanArgs {
    /// Renders the plan.
    ///
    /// # Errors
    /// An argument or the benchmark file is invalid, or no cluster can serve this workload.
    pub fn render(&self) -> Result<String> {
        let figures = self.measured_costs()?;
        let plan = capacity::plan(&self.fleet(), &figures)?;
        let text = describe_plan(&plan, &figures.source)?;
        Ok(match self.output {
            Output::Text => format!(
                "{text}\nAdd `-o yaml` for the manifest. It also sets the limits of the queues.\n"
            ),
            Output::Json => {
                let mut all = serde_json::to_value(&plan)?;
                all["figures"] = json!(figures.source);
                all["manifest"] = self.manifest(&plan)?;
                format!("{all:#}\n")
            }
            Output::Yaml => {
                let comment = |line| format!("# {line}").trim_end().to_owned() + "\n";
                let comments: String = text.lines().map(comment).collect();
                format!("{comments}{}", serde_saphyr::to_string(&self.manifest(&plan)?)?)
            }
        })
    }

    const fn fleet(&self) -> Fleet {
        Fleet {
            devices: self.devices,
            rate: self.rate,
            payload_bytes: self.payload,
            qos: self.qos,
            offline: self.offline,
            outage_seconds: self.outage,
            stream_seconds: self.stream,
            subscribers: self.subscribers,
            filters: self.filters,
            wills: self.wills,
            tls: !self.no_tls,
            brokers: self.brokers,
            headroom: self.headroom,
            broker_cores_max: self.broker_cores,
            broker_memory_bytes_max: self.broker_memory,
            broker_connections_max: self.broker_connections,
            broker_disk_bandwidth_max: self.broker_disk_bandwidth,
        }
    }

    fn measured_costs(&self) -> Result<MeasuredCosts> {
        let Some(file) = &self.figures else {
            return Ok(MeasuredCosts::parse(MeasuredCosts::BUILT_IN)?);
        };
        let flag = || format!("--figures {}", file.display());
        MeasuredCosts::parse(&std::fs::read_to_string(file).with_context(flag)?).with_context(flag)
    }

    fn manifest(&self, plan: &Plan) -> Result<Value> {
        let manifest = plan.manifest(&self.name, env!("CARGO_PKG_VERSION"));
        if let Err(refusals) = Admission::of::<MqttCluster>().admit::<MqttCluster>(&manifest, None)
        {
            let messages: Vec<String> =
                refusals.into_iter().map(|refusal| refusal.message).collect();
            bail!("the API would refuse the manifest: {}", messages.join("; "));
        }
        Ok(manifest)
    }
}

fn describe_plan(plan: &Plan, source: &Source) -> Result<String> {
    let Plan { clusters, fleet, brokers, per_broker: given, expected, .. } = plan;
    let mut text = String::new();
    if let Some(bottleneck) = plan.bottleneck {
        writeln!(text, "One cluster can't serve this fleet: {bottleneck}.")?;
        writeln!(
            text,
            "Split it into {clusters} clusters, which share no messages. Each one needs:\n"
        )?;
    }
    writeln!(text, "{brokers} brokers for {} devices\n", fleet.devices)?;
    let size = |bytes| Bytes(bytes).to_string();
    let per_second = |of: &Size| format!("{}/s", size(of.disk_bytes_per_second));
    let cpu = format!("{}m ({}m with all brokers up)", expected.millicores, plan.steady_millicores);
    let disk =
        format!("{} of messages and sessions, before log and copies", size(expected.disk_bytes));
    for (name, given, expected) in [
        ("", "each broker".to_owned(), "expected use with one broker down".to_owned()),
        ("CPU", format!("{}m", given.millicores), cpu),
        ("memory", size(given.memory_bytes), size(expected.memory_bytes)),
        ("disk", size(given.disk_bytes), disk),
        ("disk writes", per_second(given), per_second(expected)),
        ("connections", given.connections.to_string(), expected.connections.to_string()),
    ] {
        writeln!(text, "  {name:<13}{given:<13}{expected}")?;
    }
    writeln!(text, "\nThe leader's expected memory")?;
    for (name, bytes) in plan.memory.parts().into_iter().filter(|(_, bytes)| *bytes > 0) {
        writeln!(text, "  {:<13}{name}", size(bytes))?;
    }
    writeln!(text, "\nAssumptions")?;
    for line in assumptions(plan).into_iter().chain(describe_stream(plan)) {
        writeln!(text, "  {line}")?;
    }
    writeln!(
        text,
        "  Hardware like {}, measured on {} (--figures).",
        source.hardware, source.date
    )?;
    if plan.is_extrapolated {
        writeln!(
            text,
            "  The rate is above the measured ones, so CPU is extrapolated: run a load test."
        )?;
    }
    Ok(text)
}

fn describe_stream(plan: &Plan) -> Vec<String> {
    let Some((seconds, bytes)) = plan.fleet.stream_seconds.zip(plan.stream_bytes) else {
        return Vec::new();
    };
    let (age, size) = (jiff::SignedDuration::from_secs(seconds.cast_signed()), Bytes(bytes));
    let mut lines = vec![format!(
        "A stream keeps all messages for {age:#} (--stream). Set retention.bytes: {size}."
    )];
    lines.push(match bytes > STREAM_BYTES_MAX {
        true => format!("Backups to S3 support streams of up to {}.", Bytes(STREAM_BYTES_MAX)),
        false => "An MqttBackup stores that once, and then only the new messages.".to_owned(),
    });
    lines
}

fn assumptions(plan: &Plan) -> [String; 5] {
    let fleet = plan.fleet;
    let queues = match (fleet.qos, plan.queued_messages) {
        (0, _) => "QoS 0 is not queued: offline devices miss their messages.".to_owned(),
        (_, 0) => "No messages are queued for offline devices (--offline, --outage).".to_owned(),
        (_, queued) => format!(
            "{} devices are offline for {:#} (--outage). {} messages are queued for each, {queued} \
             in total.",
            fleet.offline_devices(),
            jiff::SignedDuration::from_secs(fleet.outage_seconds.cast_signed()),
            fleet.queue_length()
        ),
    };
    let deliveries = (plan.deliveries_per_second * 100.0).round() / 100.0;
    [
        format!(
            "{deliveries} deliveries per second of {} bytes, at QoS {} {} TLS.",
            fleet.payload_bytes,
            fleet.qos,
            if fleet.tls { "over" } else { "without" }
        ),
        format!("Subscribers per message: {} (--subscribers).", fleet.subscribers),
        format!(
            "Filters per device: {} (--filters). Wills: {} (--wills).",
            fleet.filters,
            if fleet.wills { "yes" } else { "no" }
        ),
        queues,
        format!(
            "{:.0}% headroom on top of the loss of one broker (--headroom).",
            fleet.headroom * 100.0
        ),
    ]
}
