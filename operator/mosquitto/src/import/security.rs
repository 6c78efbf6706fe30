//! The users and rights that Mosquitto enforced, as records.

use std::collections::BTreeSet;

use broker_config::Authentication;
use broker_core::cluster_state::PlainState;
use broker_mosquitto::{Named, PATTERN_ROLE, Plugin, PolicyTexts, Setting, Survey, policy_records};
use broker_policy::{Client, Policy, Record, RoleAssignment};

use super::{Files, go_auth};
use crate::Difference::{Gap, Note, Wider};
use crate::{Error, Report};

/// Plugins of Mosquitto 2.1 that decide over no client.
const WITHOUT_RIGHTS: [&str; 2] = ["mosquitto_persist_sqlite", "mosquitto_sparkplug_aware"];

/// A file with its text.
#[derive(Default)]
pub(super) struct Text {
    pub(super) path: String,
    pub(super) text: String,
}

impl Text {
    pub(super) fn read(
        file: Option<&Setting>,
        files: &mut dyn Files,
    ) -> Result<Option<Self>, Error> {
        let Some(Setting { at, text: path }) = file else { return Ok(None) };
        let text = files.read(path).map_err(Error::file(&format!("{at}: {path}")))?;
        Ok(Some(Self { path: path.clone(), text }))
    }

    fn named(&self) -> Named<'_> {
        Named { path: &self.path, text: &self.text }
    }
}

pub(super) struct Rights {
    records: Vec<Record>,
    /// Whether a listener takes names from certificates.
    pub(super) has_certificates: bool,
    /// Whether Mosquitto admitted users that no file lists.
    has_unlisted: bool,
}

/// `is_whole`: the configuration is Mosquitto's own, so a file that it doesn't name did not exist.
pub(super) fn read(
    survey: &Survey,
    kept: &[usize],
    is_whole: bool,
    files: &mut dyn Files,
    report: &mut Report,
) -> Result<Rights, Error> {
    let security = survey.model.security(kept.first().copied().unwrap_or_default());
    let mut passwords = Text::read(security.password_file.as_ref(), files)?;
    let mut acl = Text::read(security.acl_file.as_ref(), files)?;
    let document = Text::read(security.dynamic_security.as_ref(), files)?;
    let (go_auth, has_other_plugin) = plugins(survey, kept, report);
    let mut has_unknown_rights = has_other_plugin || !is_whole;
    let mut is_go_auths_acl = false;
    if let Some(plugin) = go_auth {
        let own = go_auth::read(plugin, files, report)?;
        has_unknown_rights |= own.has_other_backends;
        is_go_auths_acl = own.acl.is_some();
        for (file, own) in [(&mut passwords, own.passwords), (&mut acl, own.acl)] {
            if let Some(replaced) = own.and_then(|own| file.replace(own)) {
                report.about(
                    Wider,
                    "The files of go-auth are imported in place of these",
                    replaced.path,
                );
            }
        }
    }
    if document.is_some() {
        report.add(Gap, "There are no $CONTROL topics. Edit MqttUsers and MqttAcls in place of using mosquitto_ctrl");
        report.add(Note, "In the rules of dynamic security, %u and %c stand for names, as they do since Mosquitto 2.1");
    } else if has_unknown_rights && acl.is_none() {
        report.add(Gap, "The rights are in no file that was read, so nobody may publish or receive. Write MqttAcls");
        acl = Some(Text::default());
    }
    let mut read = policy_records(&PolicyTexts {
        password_file: passwords.as_ref().map(Text::named),
        acl_file: acl.as_ref().map(Text::named),
        document: document.as_ref().map(Text::named),
        admits_anonymous: admits_anonymous(
            survey,
            kept,
            has_other_plugin || go_auth.is_some(),
            report,
        ),
        ..PolicyTexts::default()
    })?;
    for warning in &read.warnings {
        let is_denial = warning.message.contains("although it denies");
        report.about(if is_denial { Wider } else { Gap }, "These entries can't be used", warning);
    }
    if is_go_auths_acl {
        go_auth::put_denials_first(&mut read.records);
    }
    let has = |way| {
        kept.iter().any(|index| survey.translation.config.listeners[*index].authentication == [way])
    };
    let (has_certificates, believes) = (has(Authentication::X509), has(Authentication::Believed));
    if has_certificates {
        report.add(Gap, "Each certificate needs an MqttUser. Add those that are neither in the rights nor in mosquitto.db");
    }
    if believes && go_auth.is_none() {
        report.add(Gap, "Mosquitto believed any username. In a cluster, a client that sends one needs an MqttUser and its password");
    }
    let has_unlisted = has_certificates || believes || has_unknown_rights || go_auth.is_some();
    Ok(Rights { records: read.records, has_certificates, has_unlisted })
}

/// go-auth, and whether another unknown plugin may decide over the kept listeners' clients.
fn plugins<'a>(
    survey: &'a Survey,
    kept: &[usize],
    report: &mut Report,
) -> (Option<&'a Plugin>, bool) {
    let (mut go_auth, mut has_other) = (None, false);
    for plugin in survey.model.plugins.iter().filter(|plugin| !plugin.is_known()) {
        let is_used = plugin.is_global || kept.iter().any(|index| plugin.listeners.contains(index));
        let item = format!("{}: {}", plugin.at, plugin.path);
        if is_used && go_auth.is_none() && go_auth::is_go_auth(plugin) {
            go_auth = Some(plugin);
            continue;
        }
        report.about(
            Gap,
            "A cluster loads no plugins. The users, rights and data of these are not imported",
            &item,
        );
        if is_used && !WITHOUT_RIGHTS.contains(&plugin.file_stem()) {
            report.about(
                Wider,
                "These plugins may have refused something that the imported files allow",
                item,
            );
            has_other = true;
        }
    }
    (go_auth, has_other)
}

/// A cluster admits anonymous clients at all listeners with passwords, or at none.
fn admits_anonymous(
    survey: &Survey,
    kept: &[usize],
    has_plugin: bool,
    report: &mut Report,
) -> bool {
    let all =
        || kept.iter().map(|index| survey.model.security(*index)).filter(|own| !own.by_certificate);
    if !all().any(|own| own.anonymous) {
        return false;
    }
    let is_everywhere = !has_plugin && all().all(|own| own.anonymous);
    if !is_everywhere {
        let text = "Anonymous clients are refused, because a plugin or some listeners could refuse them. \
                    spec.policy.anonymous admits them at every listener";
        report.add(Gap, text);
    }
    is_everywhere
}

impl Rights {
    /// Adds the unlisted users that have sessions. The patterns are their rights.
    pub(super) fn add_owners(&mut self, state: &PlainState) {
        if !self.has_unlisted {
            return;
        }
        let mut owners: BTreeSet<&str> =
            state.sessions.iter().filter_map(|own| own.state.username.as_deref()).collect();
        for record in &self.records {
            if let Record::Client(client) = record {
                owners.remove(client.username.as_str());
            }
        }
        let owners = owners.into_iter().map(|username| {
            let roles = vec![RoleAssignment::new(PATTERN_ROLE)];
            Record::Client(Client { username: username.to_owned(), roles, ..Client::default() })
        });
        self.records.extend(owners.filter(|owner| owner.validate().is_ok()));
    }

    pub(super) fn policy(&self, path: &str) -> Result<Policy, Error> {
        Policy::from_records(self.records.iter().cloned())
            .map_err(|error| Error::file(path)(error.to_string()))
    }
}
