//! Reads Mosquitto's users and ACLs into records.

use std::collections::BTreeSet;
use std::path::PathBuf;

use broker_config::{Authentication, GoAuthPolicy, RawProvider};
use broker_core::cluster_state::PlainState;
use broker_mosquitto::{
    ConfAnalysis, GoAuth, NamedText, PATTERN_ROLE, PolicyTexts, Security, Setting, policy_records,
};
use broker_policy::{Client, Policy, Record, RoleAssignment};

use super::{Files, go_auth};
use crate::Difference::{Gap, Note, Wider};
use crate::{Error, Report};

/// Mosquitto 2.1 plugins that make no access decisions.
const WITHOUT_PERMISSIONS: [&str; 1] = ["mosquitto_sparkplug_aware"];

/// A file with its text.
#[derive(Default)]
struct Text {
    path: String,
    text: String,
}

impl Text {
    fn read(file: Option<&Setting>, files: &mut dyn Files) -> Result<Option<Self>, Error> {
        let Some(Setting { at, text: path }) = file else { return Ok(None) };
        let text = files.read(path).map_err(Error::for_file(&format!("{at}: {path}")))?;
        Ok(Some(Self { path: path.clone(), text }))
    }

    fn named(&self) -> NamedText<'_> {
        NamedText { path: &self.path, text: &self.text }
    }
}

pub(super) struct AccessPolicy {
    records: Vec<Record>,
    /// Whether a listener derives usernames from certificates.
    pub(super) has_certificates: bool,
    /// The go-auth backends that become identity providers.
    pub(super) providers: Vec<RawProvider>,
    /// Whether Mosquitto accepted users that are in no file and no identity provider.
    has_unlisted: bool,
}

/// `is_whole`: the configuration is not synthesised, so it references every file in use.
pub(super) fn read_access_policy(
    analysis: &ConfAnalysis,
    kept: &[usize],
    is_whole: bool,
    files: &mut dyn Files,
    report: &mut Report,
) -> Result<AccessPolicy, Error> {
    let mut security = analysis.model.security(kept.first().copied().unwrap_or_default());
    let (go_auth, providers) = extract_go_auth(analysis, &mut security, report).unzip();
    let providers = providers.unwrap_or_default();
    if security.dynamic_security.is_some() {
        if let Some(file) = &security.acl_file {
            let text = "This ACL file may have denied something that dynamic security allows";
            report.entry_for(Wider, text, &file.text);
        }
        for file in [security.password_file.take(), security.acl_file.take()].into_iter().flatten()
        {
            let text = "Dynamic security is in use, so the users and ACLs in these files are \
                omitted. Write MqttUsers and MqttAcls for them";
            report.entry_for(Gap, text, file.text);
        }
    }
    let passwords = Text::read(security.password_file.as_ref(), files)?;
    let mut acl = Text::read(security.acl_file.as_ref(), files)?;
    let document = Text::read(security.dynamic_security.as_ref(), files)?;
    let has_other_plugin = has_unknown_plugin(analysis, kept, report);
    let lacks_backends = providers.is_empty() && go_auth.is_some_and(|own| !own.mosquitto_acl);
    let has_unknown_permissions = has_other_plugin || !is_whole || lacks_backends;
    let listeners = &analysis.translation.config.listeners;
    let has = |way| kept.iter().any(|index| listeners[*index].authentication == [way]);
    let (has_certificates, believes) = (has(Authentication::X509), has(Authentication::Believed));
    if document.is_some() {
        report.add(Gap, "The imported MqttUsers and MqttAcls are read-only over $CONTROL. spec.policy.dynamicSecurityAdministrators enables that API for further clients");
        report.add(Note, "In dynamic security ACLs, %u and %c are treated as placeholders, as in Mosquitto 2.1 and later");
    } else if has_unknown_permissions && acl.is_none() {
        report.add(
            Gap,
            "No imported file contains ACLs, so no client may publish or receive. Write MqttAcls",
        );
        acl = Some(Text::default());
    }
    let has_plugin = has_other_plugin || go_auth.is_some();
    let mut read = policy_records(&PolicyTexts {
        password_file: passwords.as_ref().map(Text::named),
        acl_file: acl.as_ref().map(Text::named),
        document: document.as_ref().map(Text::named),
        admits_anonymous: admits_anonymous(analysis, kept, has_plugin, report),
        // The ACL file's users become MqttUsers, unless they may be external users.
        admits_guests: go_auth.is_some() && (has_certificates || providers.is_empty()),
        go_auth,
        ..PolicyTexts::default()
    })?;
    for warning in &read.warnings {
        let is_denial = warning.message.contains("although it denies");
        let kind = if is_denial { Wider } else { Gap };
        report.entry_for(kind, "These entries can't be used", warning);
    }
    if go_auth.is_some() {
        go_auth::convert_hashes(&mut read.records);
    }
    if has_certificates {
        report.add(
            Gap,
            "Each certificate needs an MqttUser. Add the users that appear in neither \
            the ACLs nor mosquitto.db",
        );
    }
    if believes {
        report.add(
            Gap,
            "Mosquitto accepted any username. In a cluster, a client that sends a \
            username needs an MqttUser and its password",
        );
    }
    let has_unlisted = providers.is_empty()
        && (has_certificates || believes || has_unknown_permissions || go_auth.is_some());
    Ok(AccessPolicy { records: read.records, has_certificates, providers, has_unlisted })
}

/// Puts the files of go-auth into `security`. Returns how they are read, and the other backends.
fn extract_go_auth(
    analysis: &ConfAnalysis,
    security: &mut Security,
    report: &mut Report,
) -> Option<(GoAuthPolicy, Vec<RawProvider>)> {
    let index = security.go_auth.filter(|_| security.dynamic_security.is_none())?;
    let plugin = &analysis.model.plugins[index];
    let GoAuth { providers, policy, .. } = GoAuth::read(plugin, security);
    let setting =
        |path: PathBuf| Setting { at: plugin.at.clone(), text: path.display().to_string() };
    let mut how = policy.go_auth?;
    how.names_only &=
        policy.password_file.is_some() && providers.iter().all(|own| own.file.is_none());
    security.acl_file = policy.acl_file.map(setting);
    if let Some(own) = policy.password_file.map(setting)
        && let Some(replaced) = security.password_file.replace(own)
    {
        report.entry_for(
            Wider,
            "The files of go-auth are imported in place of these",
            replaced.text,
        );
    }
    Some((how, go_auth::importable_providers(providers, report)))
}

/// Whether an unknown plugin may control access on the imported listeners.
fn has_unknown_plugin(analysis: &ConfAnalysis, kept: &[usize], report: &mut Report) -> bool {
    let mut has_other = false;
    for plugin in analysis.model.plugins.iter().filter(|plugin| !plugin.is_supported()) {
        let is_used = plugin.is_global || kept.iter().any(|index| plugin.listeners.contains(index));
        let item = format!("{}: {}", plugin.at, plugin.path);
        report.entry_for(
            Gap,
            "A cluster loads no plugins, but an MqttExtension can replace one \
             (docs/migrate/plugins.md). The users, ACLs and data of these plugins are not imported",
            &item,
        );
        if is_used && !WITHOUT_PERMISSIONS.contains(&plugin.file_stem()) {
            report.entry_for(
                Wider,
                "These plugins may have refused something that the imported files allow",
                item,
            );
            has_other = true;
        }
    }
    has_other
}

/// A cluster admits anonymous clients at all listeners with passwords, or at none.
fn admits_anonymous(
    analysis: &ConfAnalysis,
    kept: &[usize],
    has_plugin: bool,
    report: &mut Report,
) -> bool {
    let all = || {
        kept.iter().map(|index| analysis.model.security(*index)).filter(|own| !own.by_certificate)
    };
    if !all().any(|own| own.anonymous) {
        return false;
    }
    let is_everywhere = !has_plugin && all().all(|own| own.anonymous);
    if !is_everywhere {
        let text = "Anonymous clients are refused, because a plugin or some listeners could refuse \
            them. spec.policy.anonymous allows them on every listener";
        report.add(Gap, text);
    }
    is_everywhere
}

impl AccessPolicy {
    /// Adds the unlisted users that have sessions. Only the pattern ACLs apply to them.
    pub(super) fn add_session_owners(&mut self, state: &PlainState) {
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

    pub(super) fn build_policy(&self, path: &str) -> Result<Policy, Error> {
        Policy::from_records(self.records.iter().cloned())
            .map_err(|error| Error::for_file(path)(error.to_string()))
    }
}
