//! Reads a plugin's `auth_opt_*` lines. Messages never include option values. Pure.

use std::collections::BTreeSet;
use std::str::FromStr;

use broker_config::SaltEncoding;

use crate::conf::Position;
use crate::error::ConfError;
use crate::model::{Plugin, Setting};
use crate::translate::Warning;

/// Name fragments of options that only tune logging, caching, connections or new hashes.
const TUNING: [&str; 13] = [
    "log_",
    "cache",
    "hasher",
    "jitter_seconds",
    "retry_count",
    "exhaust_backend_first",
    "connect_tries",
    "max_life_time",
    "allow_native_passwords",
    "salt_encoding",
    "parse_token",
    "prefixes",
    "strip_prefix",
];

/// Reads options, and remembers which ones were read.
pub(super) struct Options<'a> {
    plugin: &'a Plugin,
    read: BTreeSet<String>,
    pub(super) warnings: Vec<Warning>,
    pub(super) errors: Vec<ConfError>,
}

impl<'a> Options<'a> {
    pub(super) fn new(plugin: &'a Plugin) -> Self {
        Self { plugin, read: BTreeSet::new(), warnings: Vec::new(), errors: Vec::new() }
    }

    /// If an option is repeated, the last line wins.
    fn setting(&self, name: &str) -> Option<&'a Setting> {
        self.plugin.options.iter().rfind(|(key, _)| key == name).map(|(_, setting)| setting)
    }

    fn position(&self, name: &str) -> Position {
        self.setting(name).map_or(&self.plugin.at, |setting| &setting.at).clone()
    }

    pub(super) fn text(&mut self, name: &str) -> Option<&'a str> {
        self.read.insert(name.to_owned());
        self.setting(name).map(|setting| setting.text.as_str())
    }

    /// An option that had another name in earlier versions of the plugin.
    pub(super) fn text_or_legacy(&mut self, name: &str, earlier: &str) -> Option<&'a str> {
        self.text(name).or_else(|| self.text(earlier))
    }

    pub(super) fn required(&mut self, name: &str) -> &'a str {
        self.text(name).unwrap_or_else(|| {
            self.refuse(name, "it is missing; add it after the plugin line");
            ""
        })
    }

    /// The first word, so that a comment may follow.
    pub(super) fn first_word(&mut self, name: &str) -> Option<&'a str> {
        self.text(name)?.split_whitespace().next()
    }

    pub(super) fn is_set(&mut self, name: &str) -> bool {
        self.first_word(name) == Some("true")
    }

    pub(super) fn list(&mut self, name: &str) -> Option<Vec<&'a str>> {
        Some(self.text(name)?.split(',').map(str::trim).collect())
    }

    pub(super) fn number<T: FromStr>(&mut self, name: &str) -> Option<T> {
        let number = self.first_word(name)?.parse().ok();
        if number.is_none() {
            self.refuse(name, "it is not an integer or is out of range; correct it");
        }
        number
    }

    pub(super) fn choice<T: Copy>(&mut self, name: &str, choices: &[(&str, T)]) -> Option<T> {
        let word = self.first_word(name)?;
        let chosen = choices.iter().find(|(choice, _)| *choice == word);
        if chosen.is_none() {
            let words: Vec<_> = choices.iter().map(|(choice, _)| *choice).collect();
            self.refuse(name, &format!("use {}", words.join(" or ")));
        }
        chosen.map(|(_, value)| *value)
    }

    /// `host:port` from `PREFIX_host` and `PREFIX_port`.
    pub(super) fn address(&mut self, prefix: &str, default_port: u16) -> String {
        let host = self.text(&format!("{prefix}_host")).unwrap_or("localhost");
        let port = self.number(&format!("{prefix}_port")).unwrap_or(default_port);
        match host {
            _ if host.starts_with('/') => format!("{host}/.s.PGSQL.{port}"),
            _ if host.parse::<std::net::Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
            _ => format!("{host}:{port}"),
        }
    }

    /// A backend with a hasher of its own ignores the general options.
    pub(super) fn salt_encoding(&mut self, prefix: &str) -> SaltEncoding {
        let has_own = self.text(&format!("{prefix}_hasher")).is_some();
        let mut under = |scope: &str| {
            let mut names = ["hasher_salt_encoding", "salt_encoding"].into_iter();
            names.find_map(|name| self.first_word(&format!("{scope}{name}")))
        };
        match under(&format!("{prefix}_")).or_else(|| under("").filter(|_| !has_own)) {
            Some("utf-8") => SaltEncoding::Utf8,
            _ => SaltEncoding::Base64,
        }
    }

    pub(super) fn warn(&mut self, name: &str, message: &str) {
        let (at, message) = (Some(self.position(name)), format!("auth_opt_{name}: {message}"));
        self.warnings.push(Warning { at, message });
    }

    pub(super) fn warn_of_open_topics(&mut self, missing: &str) {
        self.warn(missing, "not set, so users may use every topic, as with go-auth");
    }

    pub(super) fn refuse(&mut self, name: &str, why: &str) {
        let (at, name) = (self.position(name), format!("auth_opt_{name}"));
        self.errors.push(ConfError::Refused { at, name, why: why.to_owned() });
    }

    pub(super) fn warn_of_unused(&mut self) {
        for (name, _) in &self.plugin.options {
            if !self.read.contains(name) && !TUNING.iter().any(|part| name.contains(part)) {
                // After a tab or `=`, the value is a part of the name.
                let name = name.split(['\t', '=']).next().unwrap_or_default();
                self.warn(name, "no backend in use reads this option; correct or remove it");
            }
        }
    }
}
