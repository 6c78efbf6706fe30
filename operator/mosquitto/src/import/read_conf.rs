//! Reads `mosquitto.conf`, and reports the lines that a cluster has no field for.

use std::net::IpAddr;
use std::path::Path;

use broker_config::text_decoding::decode;
use broker_config::{Config, ConfigError};
use broker_mosquitto::{
    ConfAnalysis, ConfError, ConfErrors, ConfSource, Line, Options, analyse, find, is_database,
};

use super::Files;
use crate::Difference::{Gap, Note, Wider};
use crate::{Difference, Error, Report};

const NOT_ENFORCED: &str = "A cluster does not enforce these restrictions";

/// Returns the configuration, and whether it is a real one or was synthesised for a single file.
pub(super) fn read_config(
    path: &str,
    files: &mut dyn Files,
    report: &mut Report,
) -> Result<(ConfAnalysis, bool), Error> {
    let bytes =
        files.bytes(path).and_then(|bytes| bytes.ok_or_else(|| "there is no such file".to_owned()));
    let stand_in = directive_of(bytes.map_err(Error::for_file(path))?);
    let options = Options {
        ports: &[],
        verbose: false,
        quiet: false,
        is_daemon: false,
        transient_dir: Path::new("data"),
    };
    let observation = match stand_in {
        Some(directive) => analyse(
            Some(path),
            &mut StandIn(format!("listener 1883\n{directive} {path}\n")),
            options,
        ),
        None => analyse(Some(path), files, options),
    };
    // A failed copy must not become a cluster that is open to everybody.
    if observation.lines.is_empty() && observation.errors.0.is_empty() {
        let reason = "it has no directives; specify the mosquitto.conf that Mosquitto runs with";
        return Err(Error::for_file(path)(reason.to_owned()));
    }
    if !observation.lines.is_empty()
        && observation.lines.iter().all(|line| find(&line.name).is_none())
    {
        let reason = "not a Mosquitto file; specify mosquitto.conf or its directory";
        return Err(Error::for_file(path)(reason.to_owned()));
    }
    let mut wrong = Vec::new();
    for fault in &observation.errors.0 {
        match fault {
            // Plugins are reported with the access policy.
            ConfError::Refused { name, .. } if name == "plugin" => {}
            ConfError::Refused { at, name, why } if name.starts_with("auth_opt_") => {
                let text = "These options prevent go-auth backends from being imported";
                report.entry_for(Gap, text, format!("{at}: {name}: {why}"));
            }
            ConfError::Refused { at, name, why } => report.entry_for(
                Wider,
                NOT_ENFORCED,
                format!("{at}: {name}: {}", why.replace('`', "")),
            ),
            // With a tab or `=` it is a known directive, which may restrict something.
            ConfError::Unknown { at, name, .. } if !name.contains(['\t', '=', ':']) => {
                report.entry_for(
                    Gap,
                    "These directives are unknown, and are omitted",
                    format!("{at}: {name}"),
                );
            }
            ConfError::Line { problem, .. } if is_shared_port(&observation, problem) => {}
            fault => wrong.push(fault.clone()),
        }
    }
    ConfErrors(wrong).into_result()?;
    report_directives(&observation, report);
    Ok((observation, stand_in.is_none()))
}

/// Mosquitto opens one port for IPv4 and again for IPv6. The cluster's ports are chosen later.
fn is_shared_port(observation: &ConfAnalysis, problem: &str) -> bool {
    matches!(Config::try_from(observation.translation.config.clone()),
        Err(error @ ConfigError::DuplicateAddress { .. }) if error.to_string() == problem)
}

/// The directive that would reference a file with this content; `None` for a configuration.
fn directive_of(bytes: Vec<u8>) -> Option<&'static str> {
    if is_database(&bytes) {
        return Some("persistence true\npersistence_file");
    }
    let text = decode(bytes);
    let lines =
        || text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let words = || lines().filter_map(|line| line.split(' ').next());
    let is_rule = |word| matches!(word, "topic" | "pattern");
    if lines().next()?.starts_with('{') {
        Some("plugin mosquitto_dynamic_security.so\nplugin_opt_config_file")
    } else if words().any(is_rule) && words().all(|word| is_rule(word) || word == "user") {
        Some("acl_file")
    } else if lines().any(|line| line.contains(":$")) && words().all(|word| find(word).is_none()) {
        Some("password_file")
    } else {
        None
    }
}

/// An in-memory configuration.
struct StandIn(String);

impl ConfSource for StandIn {
    fn read(&mut self, _path: &str) -> Result<String, String> {
        Ok(self.0.clone())
    }

    fn list(&mut self, _dir: &str) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    fn resolve(&mut self, _host: &str) -> Result<IpAddr, String> {
        Err("no listener has a host name".to_owned())
    }
}

fn report_directives(observation: &ConfAnalysis, report: &mut Report) {
    for line in &observation.lines {
        if let Some((kind, text)) = directive_difference(line) {
            report.entry_for(kind, text, format!("{}: {} {}", line.at, line.name, line.value));
        }
    }
    for warning in &observation.translation.warnings {
        // These concern only a stand-alone broker, or are reported above.
        let others = ["persistence:", "plugin:", "listener:", "log_", "memory_limit"];
        if !others.iter().any(|start| warning.message.starts_with(start)) {
            report.add(Gap, warning.to_string());
        }
    }
}

/// None of these directives has a secret as its value.
fn directive_difference(line: &Line) -> Option<(Difference, &'static str)> {
    Some(match (line.name.as_str(), line.value.split(' ').next()?) {
        ("max_qos" | "maximum_qos", "2") | ("message_size_limit", "0") => return None,
        ("max_qos" | "maximum_qos" | "message_size_limit", _)
        | ("accept_protocol_versions" | "websockets_origin" | "clientid_prefixes", _)
        | ("bind_interface" | "ciphers" | "ciphers_tls1.3", _)
        | ("local_username" | "bridge_ciphers" | "bridge_ciphers_tls1.3", _)
        | ("use_username_as_clientid", "true" | "1")
        | ("retain_available" | "allow_zero_length_clientid", "false" | "0")
        | ("tls_version" | "bridge_tls_version", "tlsv1.3") => (Wider, NOT_ENFORCED),
        ("crlfile", _) => {
            (Wider, "The CRL is not imported. Suspend the users of revoked certificates")
        }
        ("enable_proxy_protocol" | "auto_id_prefix" | "listener_auto_id_prefix", _)
        | ("bridge_bind_address" | "bridge_receive_maximum" | "restart_timeout", _)
        | ("bridge_attempt_unsubscribe" | "disable_client_cert_date_checks", "true" | "1") => {
            (Gap, "A cluster has no field for these")
        }
        ("use_subject_as_username", "true" | "1") => (
            Gap,
            "A cluster uses a certificate's common name as the username. Set spec.username to it",
        ),
        ("orphan_retention_seconds", _) => {
            (Gap, "Set limits.orphan_retention_seconds in spec.brokerConfig")
        }
        ("console_listen", _) => (
            Note,
            "`kubectl mqtt console` opens the console of a cluster, and spec.console exposes it",
        ),
        ("log_dest" | "log_type" | "pid_file" | "user" | "memory_limit", _) => {
            (Note, "Kubernetes or the operator manages these settings")
        }
        _ => return None,
    })
}
