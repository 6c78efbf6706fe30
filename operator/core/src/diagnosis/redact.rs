//! Redacts secrets from reports. Reports never include Secrets, so this covers sensitive values in
//! other places. Pure.

use std::collections::{BTreeSet, HashMap};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_redact::REDACTED;
use serde_json::Value;

use crate::user::SecretData;

/// Shorter values are not searched for: they occur in any text.
const SECRET_BYTES_MIN: usize = 6;
/// Secret entries that are public, in addition to certificates.
const PUBLIC_ENTRIES: [&str; 3] = ["username", "uri", "certificatesSince"];
/// Suffixes of fields that contain a secret value rather than a reference.
const SECRET_FIELDS: [&str; 4] = ["password", "secret", "token", "credentials"];

/// Removes the free-form values of a Kubernetes object: environment, arguments, headers, settings,
/// paths of URLs, foreign annotations, and fields that are named like a secret.
pub fn redact_object(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(redact_object),
        Value::Object(fields) => {
            fields.remove("managedFields");
            fields.iter_mut().for_each(|(key, value)| redact_field(key, value));
        }
        _ => {}
    }
}

fn redact_field(key: &str, value: &mut Value) {
    let hide = |value: &mut Value| *value = REDACTED.into();
    let is_secret = || SECRET_FIELDS.iter().any(|end| key.to_ascii_lowercase().ends_with(end));
    match (key, value) {
        ("annotations", Value::Object(all)) => {
            let foreign = all.iter_mut().filter(|(key, _)| !key.starts_with("mqtt.dunlin.io/"));
            foreign.for_each(|(_, value)| hide(value));
        }
        ("env" | "httpHeaders" | "headers", Value::Array(all)) => {
            all.iter_mut().filter_map(|one| one.get_mut("value")).for_each(hide);
        }
        ("headers" | "settings", Value::Object(all)) => all.values_mut().for_each(hide),
        (_, Value::String(url)) if is_address(key) => *url = host_of(url),
        (_, Value::Array(all)) if is_address(key) => {
            all.iter_mut().for_each(|one| redact_field(key, one))
        }
        ("args" | "command", Value::Array(all)) => all.iter_mut().for_each(hide),
        (_, value @ Value::String(_)) if is_secret() => hide(value),
        (_, value) => redact_object(value),
    }
}

fn is_address(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    ["url", "urls", "address", "addresses", "endpoint", "endpoints"]
        .iter()
        .any(|end| key.ends_with(end))
}

/// Many webhooks take their key in the path or the query.
fn path_of(url: &str) -> &str {
    let rest = url.split_once("://").and_then(|(_, rest)| rest.split_once(['/', '?']));
    rest.map_or("", |(_, path)| path)
}

fn host_of(address: &str) -> String {
    let url = broker_redact::url(address);
    let (host, path) = url.split_at(url.len() - path_of(&url).len());
    match path {
        // A connection string, such as `host=db password=…`. An `@` in a path looks like the end of a login.
        _ if host.contains('=') || path_of(address).contains('@') => REDACTED.to_owned(),
        "" => host.to_owned(),
        _ => format!("{host}{REDACTED}"),
    }
}

/// Removes known secrets, private keys and the credentials of URLs from text.
#[derive(Default)]
pub struct Redactor {
    /// By their first bytes, so that one pass finds the passwords of thousands of users.
    known: HashMap<[u8; SECRET_BYTES_MIN], BTreeSet<String>>,
}

impl Redactor {
    /// Registers a Secret's values: in Base64, and each line both verbatim and JSON-escaped.
    pub fn register_secret(&mut self, secret: &SecretData) {
        let is_public = |key: &str| key.ends_with(".crt") || PUBLIC_ENTRIES.contains(&key);
        for (_, value) in secret.iter().filter(|(key, _)| !is_public(key)) {
            self.add(&STANDARD.encode(value));
            String::from_utf8_lossy(value).lines().for_each(|line| self.add_line(line));
        }
    }

    /// Registers the headers and URL paths in a cluster's spec, which `broker.toml` repeats.
    pub fn register_spec(&mut self, spec: &Value) {
        let mut open = vec![("", spec)];
        while let Some((key, value)) = open.pop() {
            match value {
                Value::Object(_) if key == "headers" => {
                    self.add_line(value["value"].as_str().unwrap_or_default())
                }
                Value::Object(fields) => {
                    open.extend(fields.iter().map(|(key, it)| (key.as_str(), it)))
                }
                Value::Array(items) => open.extend(items.iter().map(|item| (key, item))),
                Value::String(url) if is_address(key) => self.add_line(path_of(url)),
                _ => {}
            }
        }
    }

    fn add_line(&mut self, line: &str) {
        let quoted = Value::from(line).to_string();
        self.add(&quoted[1..quoted.len() - 1]);
        self.add(line);
    }

    fn add(&mut self, secret: &str) {
        if let Some(start) = secret.as_bytes().first_chunk() {
            self.known.entry(*start).or_default().insert(secret.to_owned());
        }
    }

    /// The text without secrets.
    #[must_use]
    pub fn redact(&self, text: &str) -> String {
        let (mut clean, mut rest) = (String::with_capacity(text.len()), text);
        while let Some(next) = rest.chars().next() {
            let login = || clean.ends_with("://").then(|| userinfo_length(rest)).flatten();
            let hidden =
                private_key_length(rest).or_else(login).or_else(|| self.secret_prefix_length(rest));
            match hidden {
                Some(_) => clean.push_str(REDACTED),
                None => clean.push(next),
            }
            rest = &rest[hidden.unwrap_or(next.len_utf8())..];
        }
        clean
    }

    /// The length of the longest known secret at the start of `text`.
    fn secret_prefix_length(&self, text: &str) -> Option<usize> {
        let candidates = self.known.get(text.as_bytes().first_chunk::<SECRET_BYTES_MIN>()?)?;
        candidates.iter().filter(|secret| text.starts_with(*secret)).map(String::len).max()
    }
}

/// The length of the PEM private key, possibly truncated, at the start of `text`.
fn private_key_length(text: &str) -> Option<usize> {
    let (label, body) = text.strip_prefix("-----BEGIN ")?.split_once("-----")?;
    let is_body = |c: char| c.is_ascii_alphanumeric() || c.is_whitespace() || "+/=\\".contains(c);
    let rest = body.trim_start_matches(is_body);
    let rest = rest.strip_prefix(&format!("-----END {label}-----")).unwrap_or(rest);
    label.ends_with("PRIVATE KEY").then_some(text.len() - rest.len())
}

/// The `user:password` that the rest of a URL begins with.
fn userinfo_length(text: &str) -> Option<usize> {
    text.split(|c: char| c.is_whitespace() || "/\"".contains(c)).next()?.rfind('@')
}
