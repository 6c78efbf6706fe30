//! Converts the configuration and data of EMQX 5 to manifests, a backup and a report. Pure.
//!
//! Where a setting has no exact equivalent, the result allows less. Where that is impossible, the
//! import fails unless the user accepts the difference.

mod access;
mod archive;
mod config;
mod erlang;
mod integrations;
mod limits;
mod listeners;
mod remote;
mod server_certificates;
mod state;
mod units;

use std::cell::RefCell;
use std::collections::BTreeSet;

use operator_migration::Difference::{Different, Translated, Unsupported, Wider};
use operator_migration::{Error, Imported, Input, Node, Options, Plan, Setting};

pub use config::is_emqx_input;
pub use erlang::{Term, binary::table_rows, text::parse as parse_terms};

/// Sections that configure the process or its administration, and affect no client.
const OPERATIONAL: [&str; 20] = [
    "node",
    "name",
    "host",
    "cluster",
    "rpc",
    "log",
    "dashboard",
    "license",
    "prometheus",
    "telemetry",
    "sysmon",
    "alarm",
    "opentelemetry",
    "statsd",
    "slow_subs",
    "force_gc",
    "force_shutdown",
    "overload_protection",
    "conn_congestion",
    "durable_storage",
];

/// Everything that the input says about one EMQX cluster.
struct Source<'a> {
    input: Input<'a>,
    /// The merged configuration.
    config: Node,
    /// Whether the input has the node's own configuration, so that an absent setting has its default.
    is_complete: bool,
    /// EMQX's major version, if an image or an export shows it.
    version: Option<u32>,
    /// The security profile of EMQX 6, if it is known.
    profile: Option<String>,
    /// The configuration and deployment files that were parsed.
    parsed_files: BTreeSet<String>,
    /// The directory of the export's tables.
    tables: Option<String>,
    /// The files that were matched to a configured path only by its end.
    guessed_files: RefCell<BTreeSet<String>>,
}

/// Imports EMQX's files. `users` names further user files of the input.
///
/// # Errors
/// A file is damaged or ambiguous, or the result would allow more than EMQX does.
pub fn import(input: Input<'_>, users: &[String], options: Options<'_>) -> Result<Imported, Error> {
    let mut plan = Plan::new(options);
    let (source, service) = config::load(input, &mut plan)?;
    let root = source.config.root();
    plan.set_spec("brokerConfig.mqtt.emqx_compatibility", true);
    let listeners = listeners::import_listeners(&source, &service, &mut plan)?;
    limits::import_limits(&source, &mut plan)?;
    access::import_access(&source, users, &listeners, &mut plan)?;
    integrations::import_integrations(&source, &mut plan)?;
    state::import_state(&source, &mut plan)?;
    access::report_username_rules(&mut plan);
    report_hooks(&root, &mut plan)?;
    let text = "Cluster links are omitted. Replace each with an MqttBridge";
    plan.report_unused(Unsupported, text, &root.get("cluster.links"));
    for section in OPERATIONAL {
        let text = "The operator manages the brokers, their logs, metrics and console. See the production guide";
        plan.report_unused(Different, text, &root.get(section));
    }
    for guess in source.guessed_files.take() {
        let text = "These files were read in place of another path. Check that each is the file that EMQX uses";
        plan.report.entry_for(Different, text, guess);
    }
    plan.report_remaining(&root)?;
    plan.finish("emqx.md")
}

fn is_enabled(setting: &Setting<'_>) -> Result<bool, Error> {
    setting.get("enable").flag(true)
}

fn report_disabled(setting: &Setting<'_>, plan: &mut Plan<'_>) {
    plan.remark(Translated, "Disabled, and therefore omitted", setting);
}

/// Whether these TLS options verify the other side's certificate.
fn verifies_peer(tls: &Setting<'_>) -> Result<bool, Error> {
    Ok(tls.get("verify").one_of(&["verify_none", "verify_peer"])? == "verify_peer")
}

/// Reports the code and validations that can reject a client or a message.
fn report_hooks(root: &Setting<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let hooks = [
        ("exhook.servers", "a WebAssembly extension"),
        ("plugins.states", "a WebAssembly extension"),
        ("schema_validation.validations", "an MqttSchema"),
        ("message_transformation.transformations", "an MqttSchema's transform"),
    ];
    for (path, replacement) in hooks {
        for hook in root.get(path).items() {
            if is_enabled(&hook)? {
                plan.remark(
                    Wider,
                    &format!(
                        "These may reject clients or messages. Replace them with {replacement}"
                    ),
                    &hook,
                );
            }
        }
    }
    Ok(())
}
