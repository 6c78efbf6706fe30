//! The plugin `mosquitto-go-auth`. Its `files` backend is rewritten as Mosquitto's own files, line by
//! line. No value of another backend's option reaches the report.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_mosquitto::{PATTERN_ROLE, Plugin};
use broker_policy::record::PRIORITY_LIMIT;
use broker_policy::{PasswordHash, Record, RoleAssignment};

use super::Files;
use super::security::Text;
use crate::Difference::{Gap, Wider};
use crate::{Error, Report};

/// The role with the denials that hold for everybody.
const DENIALS_ROLE: &str = "mosquitto:denials";

#[derive(Default)]
pub(super) struct GoAuth {
    pub(super) passwords: Option<Text>,
    pub(super) acl: Option<Text>,
    /// Whether it asked anything but these files.
    pub(super) has_other_backends: bool,
}

pub(super) fn is_go_auth(plugin: &Plugin) -> bool {
    plugin.file_stem().replace('_', "-").contains("go-auth")
}

pub(super) fn read(
    plugin: &Plugin,
    files: &mut dyn Files,
    report: &mut Report,
) -> Result<GoAuth, Error> {
    let list = |name| {
        plugin.option(name).map(|own| own.text.split(',').map(str::trim).collect::<Vec<_>>())
    };
    let backends = list("backends").unwrap_or_default();
    for backend in backends.iter().filter(|backend| **backend != "files") {
        let text = "A cluster can't ask these backends of go-auth. Write their users and rights as MqttUsers and MqttAcls";
        report.about(Gap, text, format!("{}: {backend}", plugin.at));
    }
    let is_asked = |check| list("files_register").is_none_or(|checks| checks.contains(&check));
    let has_other_backends = backends != ["files"] || !is_asked("acl");
    if !backends.contains(&"files") {
        return Ok(GoAuth { has_other_backends, ..GoAuth::default() });
    }
    let option = |name: &str| plugin.option(&format!("files_{name}")).or(plugin.option(name));
    let mut passwords = Text::read(option("password_path").filter(|_| is_asked("user")), files)?;
    let mut acl = Text::read(option("acl_path").filter(|_| is_asked("acl")), files)?;
    if let Some(file) = &mut passwords {
        let is_salt_text = option("hasher_salt_encoding").is_some_and(|own| own.text == "utf-8");
        file.text = file
            .text
            .lines()
            .map(|line| password_line(line, is_salt_text, report) + "\n")
            .collect();
    }
    if let Some(file) = &mut acl {
        report.add(Wider, "go-auth checked subscriptions. Now every subscription succeeds, and gets only the topics that its user may read");
        file.text = acl_text(&file.text);
    }
    Ok(GoAuth { passwords, acl, has_other_backends })
}

fn password_line(line: &str, is_salt_text: bool, report: &mut Report) -> String {
    let entry = line.split_once(':').filter(|_| !line.starts_with('#'));
    let Some((username, hash)) = entry else { return line.to_owned() };
    let hash = match hash.trim().split('$').collect::<Vec<_>>()[..] {
        ["PBKDF2", "sha512", iterations, salt, hash] => {
            let salt = if is_salt_text { STANDARD.encode(salt) } else { salt.to_owned() };
            format!("$7${iterations}${salt}${hash}")
        }
        _ => hash.trim().to_owned(),
    };
    if PasswordHash::parse(&hash).is_ok() {
        return format!("{username}:{hash}");
    }
    let text = "These users of go-auth need new passwords. Only Argon2id, and PBKDF2 with SHA-512 and a key of 64 bytes, are imported";
    report.about(Gap, text, username);
    String::new()
}

/// To go-auth, `topic` lines before the first user are patterns, and `subscribe` delivers nothing.
fn acl_text(text: &str) -> String {
    let mut has_user = false;
    let line = |line: &str| {
        let (word, rest) = line.trim().split_once([' ', '\t']).unwrap_or((line.trim(), ""));
        has_user |= word == "user";
        match word {
            "topic" | "pattern" if rest.trim_start().starts_with("subscribe ") => "\n".to_owned(),
            "topic" if !has_user => format!("pattern {rest}\n"),
            _ => format!("{word} {rest}\n"),
        }
    };
    text.lines().map(line).collect()
}

/// Unlike Mosquitto, go-auth asks the general denials before a user's own lines.
pub(super) fn put_denials_first(records: &mut Vec<Record>) {
    let mut denials = None;
    for record in records.iter_mut() {
        match record {
            Record::Role(role) if role.name == PATTERN_ROLE => {
                let own = denials.insert(role.clone());
                own.name = DENIALS_ROLE.to_owned();
                own.acls.retain(|acl| !acl.allow);
            }
            Record::Client(client) => {
                client.roles.push(RoleAssignment::with_priority(DENIALS_ROLE, PRIORITY_LIMIT))
            }
            _ => {}
        }
    }
    records.extend(denials.map(Record::Role));
}
