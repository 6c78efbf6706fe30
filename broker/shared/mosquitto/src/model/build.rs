//! Validates directive lines and builds a [`MosquittoConfig`]. Pure.

use std::collections::BTreeMap;

use super::settings::Setting;
use super::value_check::check;
use super::{Bridge, Listener, MosquittoConfig, PORT_DEFAULT, Plugin};
use crate::conf::Line;
use crate::directive::{Directive, Scope, Support, ValueType, find, nearest_name, plugin_option};
use crate::error::{ConfError, ConfErrors};
use crate::translate::Warning;

/// The bind address if no listener is configured.
const LOOPBACK: &str = "127.0.0.1";

/// Directives that Mosquitto 2.1 refuses before the first listener.
const AFTER_LISTENER: [&str; 9] = [
    "accept_protocol_versions",
    "enable_proxy_protocol",
    "http_dir",
    "listener_allow_anonymous",
    "listener_auto_id_prefix",
    "max_topic_alias",
    "max_topic_alias_broker",
    "mount_point",
    "websockets_origin",
];

/// A configuration with its errors and warnings.
#[derive(Debug, Default)]
pub(crate) struct Built {
    pub(crate) config: MosquittoConfig,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) errors: ConfErrors,
}

impl MosquittoConfig {
    /// Validates the lines and builds the configuration, collecting all errors.
    pub(crate) fn build(lines: &[Line]) -> Built {
        let per_listener = lines.iter().any(|line| {
            line.name == "per_listener_settings"
                && matches!(line.value.split(' ').next(), Some("true" | "1"))
        });
        let mut builder = Builder::default();
        builder.built.config.per_listener = per_listener;
        // The default listener, removed later if it is not configured.
        builder.built.config.listeners.push(Listener::default());
        for line in lines {
            builder.add_line(line);
        }
        builder.finish()
    }
}

/// The current sections of a file. Each file starts in the default listener.
#[derive(Debug, Clone, Copy, Default)]
struct Current {
    listener: usize,
    bridge: Option<usize>,
    plugin: Option<usize>,
}

#[derive(Debug, Default)]
struct Builder {
    built: Built,
    current: BTreeMap<usize, Current>,
}

impl Builder {
    fn add_error(&mut self, fault: ConfError) {
        self.built.errors.0.push(fault);
    }

    fn add_line(&mut self, line: &Line) {
        let Some(directive) = find(&line.name) else {
            let (at, name) = (line.at.clone(), without_secret(&line.name));
            let nearest = nearest_name(&line.name);
            return self.add_error(ConfError::Unknown { at, name, nearest });
        };
        let value = match check(line, directive) {
            Ok(value) => value,
            Err(fault) => return self.add_error(fault),
        };
        if !self.check_supported(line, directive, &value) {
            return;
        }
        match directive.name {
            "listener" => self.add_listener(line, &value),
            "connection" => self.add_bridge(line, &value),
            "plugin" | "auth_plugin" | "global_plugin" | "plugin_load" | "plugin_use" => {
                self.add_plugin(line, directive.name, &value);
            }
            _ => self.add_setting(line, directive, value),
        }
    }

    /// Whether the broker may start with this line.
    fn check_supported(&mut self, line: &Line, directive: &Directive, value: &str) -> bool {
        let (at, name) = (line.at.clone(), line.name.clone());
        match directive.support {
            Support::Applied | Support::Harmless => {}
            Support::WarnedUnless(harmless, _) | Support::RefusedUnless(harmless, _)
                if value == harmless => {}
            Support::Warned(why) | Support::WarnedUnless(_, why) => {
                let message = format!("{name}: {why}");
                self.built.warnings.push(Warning { at: Some(at), message });
            }
            Support::Refused(why) | Support::RefusedUnless(_, why) => {
                self.add_error(ConfError::Refused { at, name, why: why.to_owned() });
                return false;
            }
        }
        true
    }

    fn current_section(&mut self, file: usize) -> &mut Current {
        self.current.entry(file).or_default()
    }

    fn add_listener(&mut self, line: &Line, value: &str) {
        let mut words = value.split(' ').filter(|word| !word.is_empty());
        let port = words.next().unwrap_or_default();
        let host = words.next().filter(|host| !host.starts_with('#'));
        let Ok(port) = port.parse::<u16>() else {
            return self.add_error(ConfError::Value {
                at: line.at.clone(),
                name: "listener",
                value: value.to_owned(),
                expected: "a port, optionally followed by a bind address".to_owned(),
            });
        };
        if port == 0 && host.is_none() {
            return self.add_error(ConfError::Value {
                at: line.at.clone(),
                name: "listener",
                value: value.to_owned(),
                expected: "a port other than 0".to_owned(),
            });
        }
        let listeners = &mut self.built.config.listeners;
        let number = listeners.len();
        let (at, host) = (Some(line.at.clone()), host.map(str::to_owned));
        listeners.push(Listener { at, port, host, settings: Default::default() });
        self.current_section(line.file).listener = number;
    }

    fn add_bridge(&mut self, line: &Line, value: &str) {
        let name = value.split(' ').next().unwrap_or_default().to_owned();
        let bridges = &mut self.built.config.bridges;
        if let Some(other) = bridges.iter().find(|bridge| bridge.name == name) {
            let (at, first) = (line.at.clone(), other.at.clone());
            return self.add_error(ConfError::Duplicate { at, name: "connection", first });
        }
        let number = bridges.len();
        bridges.push(Bridge { at: line.at.clone(), name, settings: Default::default() });
        self.current_section(line.file).bridge = Some(number);
    }

    fn add_plugin(&mut self, line: &Line, directive: &'static str, value: &str) {
        let listener = self.current_section(line.file).listener;
        let per_listener = self.built.config.per_listener;
        let (first, rest) = value.split_once(' ').unwrap_or((value, ""));
        let plugins = &mut self.built.config.plugins;
        let number = if directive == "plugin_use" {
            let Some(number) = plugins.iter().position(|p| p.name.as_deref() == Some(first)) else {
                let (at, needs) = (line.at.clone(), "plugin_load");
                return self.add_error(ConfError::Misplaced { at, name: "plugin_use", needs });
            };
            plugins[number].listeners.push(listener);
            number
        } else {
            let is_load = directive == "plugin_load";
            plugins.push(Plugin {
                at: line.at.clone(),
                name: is_load.then(|| first.to_owned()),
                path: if is_load { rest.trim() } else { first }.to_owned(),
                options: Vec::new(),
                is_global: directive == "global_plugin" || (!per_listener && !is_load),
                listeners: if per_listener && !is_load { vec![listener] } else { Vec::new() },
            });
            plugins.len() - 1
        };
        self.current_section(line.file).plugin = Some(number);
    }

    fn add_setting(&mut self, line: &Line, directive: &'static Directive, text: String) {
        let setting = Setting { at: line.at.clone(), text };
        let current = *self.current_section(line.file);
        let config = &mut self.built.config;
        let has_listener = current.listener > 0 || config.listeners[0].port > 0;
        if !has_listener && AFTER_LISTENER.contains(&directive.name) {
            let advice = "it does not follow a `listener` line, which Mosquitto 2.1 rejects; move \
                it after one";
            let (at, message) = (Some(line.at.clone()), format!("{}: {advice}", line.name));
            self.built.warnings.push(Warning { at, message });
        }
        let misplaced =
            |needs| ConfError::Misplaced { at: line.at.clone(), name: directive.name, needs };
        let settings = match directive.scope {
            Scope::Global => &mut config.global,
            Scope::Security if !config.per_listener => &mut config.global,
            // These two always configure the default listener.
            Scope::Listener if matches!(directive.name, "port" | "bind_address") => {
                self.current_section(line.file).listener = 0;
                return self.set_on_default_listener(directive, setting);
            }
            Scope::Listener | Scope::Security => &mut config.listeners[current.listener].settings,
            Scope::Bridge => match current.bridge {
                Some(bridge) => &mut config.bridges[bridge].settings,
                None => return self.add_error(misplaced("connection")),
            },
            Scope::Plugin => {
                let Some(plugin) = current.plugin else {
                    return self.add_error(misplaced("plugin"));
                };
                if let Some(option) = plugin_option(&line.name) {
                    config.plugins[plugin].options.push((option.to_owned(), setting));
                }
                return;
            }
        };
        let first = settings.get(directive.name).map(|first| first.at.clone());
        if let (Some(first), ValueType::Text) = (first, directive.value_type) {
            let at = line.at.clone();
            return self.add_error(ConfError::Duplicate { at, name: directive.name, first });
        }
        settings.push(directive.name, setting);
    }

    fn set_on_default_listener(&mut self, directive: &'static Directive, setting: Setting) {
        let listener = &mut self.built.config.listeners[0];
        match directive.name {
            "port" => listener.port = setting.text.parse().unwrap_or(PORT_DEFAULT),
            _ => listener.host = Some(setting.text.clone()),
        }
        listener.settings.push(directive.name, setting);
    }

    fn finish(mut self) -> Built {
        let config = &mut self.built.config;
        let default = &config.listeners[0];
        config.is_local =
            default.port == 0 && default.host.is_none() && config.listeners.len() == 1;
        let default = &mut config.listeners[0];
        let is_plugged = config.plugins.iter().any(|plugin| plugin.listeners.contains(&0));
        if config.is_local {
            default.host = Some(LOOPBACK.to_owned());
            default.port = PORT_DEFAULT;
        } else if !default.settings.any(makes_default_listener) && !is_plugged {
            config.listeners.remove(0);
            for plugin in &mut config.plugins {
                plugin.listeners.iter_mut().for_each(|listener| *listener -= 1);
            }
        } else if default.port == 0 {
            default.port = PORT_DEFAULT;
        }
        self.built
    }
}

/// Whether a setting before the first `listener` line creates the default listener. In 2.0.11 a
/// default value does not, so a file may start with `protocol mqtt`.
fn makes_default_listener(name: &str, value: &str) -> bool {
    match name {
        "protocol" => value != "mqtt",
        "max_connections" => !value.starts_with('-'),
        "max_qos" | "maximum_qos" => value != "2",
        "require_certificate" | "use_identity_as_username" | "use_subject_as_username" => {
            value == "true"
        }
        "accept_protocol_versions"
        | "acl_file"
        | "allow_anonymous"
        | "allow_zero_length_clientid"
        | "auto_id_prefix"
        | "http_dir"
        | "listener_allow_anonymous"
        | "listener_auto_id_prefix"
        | "max_topic_alias"
        | "max_topic_alias_broker"
        | "tls_version" => false,
        _ => true,
    }
}

/// Without a space after it, the name of a directive includes its value.
fn without_secret(name: &str) -> String {
    let is_secret =
        |start: &str| ["pass", "psk", "secret", "token"].iter().any(|it| start.contains(it));
    match name.find(['\t', '=', ':']).map(|at| &name[..=at]) {
        Some(start) if is_secret(start) => format!("{start}{}", broker_redact::REDACTED),
        _ => name.to_owned(),
    }
}
