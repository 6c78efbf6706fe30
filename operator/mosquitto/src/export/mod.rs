//! Exports manifests and a backup to Mosquitto's files and a report.

mod acl_file;
mod conf;
mod dynamic_security;

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::cluster_state::StateSnapshot;
use broker_core::message_store::FileRange;
use broker_mosquitto::write_database;
use broker_policy::{
    Acl, AclType, Client, ClientIdPattern, InvalidRecord, Policy, Quotas, Record, RecordSet, Role,
};
use bytes::Bytes;
use jiff::Timestamp;
use operator_core::policy::{CompiledPolicy, ProblemReason};

use crate::Difference::{Gap, Note, Wider};
use crate::acl_placeholders::{has_level, replace_level};
use crate::roles::sorted_clients;
use crate::{Error, Manifests, Report};

/// Characters of the salts that Mosquitto 2.0 reads.
const SALT_CHARACTERS: usize = 16;

/// Export options.
#[derive(Clone, Default)]
pub struct ExportOptions<'a> {
    /// The directory from which Mosquitto will read the files.
    pub prefix: &'a str,
    /// The path of the dynamic-security plugin on that machine.
    pub plugin: &'a str,
    /// Whether to use dynamic security even if an ACL file can express the policy.
    pub dynamic_security: bool,
    /// The state of a backup, without its framing.
    pub state: Option<Bytes>,
    /// The time from which a new server certificate is valid.
    pub now: Timestamp,
}

/// The result of an export.
#[derive(Default)]
pub struct Exported {
    /// The files by name.
    pub files: BTreeMap<&'static str, Vec<u8>>,
    /// The differences.
    pub report: Report,
}

/// Writes the files with which Mosquitto 2.0 serves the cluster's clients.
///
/// # Errors
/// The cluster's spec is invalid, or the state can't be read.
pub fn export(manifests: &Manifests, options: &ExportOptions<'_>) -> Result<Exported, Error> {
    let mut out = Exported::default();
    let compiled = manifests.compile_with(operator_core::policy::Compiler::without_conditions());
    report_problems(&compiled, &mut out.report);
    report_omissions(manifests, &mut out.report);
    let refused = |error: InvalidRecord| {
        Error::invalid_object("the access policy of", manifests.name(), &[error])
    };
    let policy = without_replay_acls(&compiled.records, &mut out.report).map_err(refused)?;
    let plain = (!options.dynamic_security).then(|| acl_file::render_files(manifests, &policy));
    let is_dynamic = !matches!(plain, Some(Ok(_)));
    if let Some(Err(why)) = plain {
        out.report.add(Note, format!("The ACLs need the dynamic-security plugin, because {why}"));
    }
    match plain {
        Some(Ok(files)) => out.files = files,
        _ => {
            let document =
                dynamic_security::render_json(&policy, &mut out.report).map_err(refused)?;
            out.files.insert(conf::DOCUMENT, document.into());
        }
    }
    let clients = sorted_clients(&policy);
    clients.iter().for_each(|client| report_client(client, is_dynamic, &mut out.report));
    if manifests
        .users
        .iter()
        .any(|user| user.spec.authentication.password.as_ref().is_some_and(|own| own.scram))
    {
        out.report.add(Gap, "Mosquitto has no SCRAM. Clients must send their passwords");
    }
    out.report.imported.push(format!(
        "users: {}, MqttAcls: {}",
        clients.len(),
        compiled.acls.len()
    ));
    conf::write_conf(manifests, &policy, options, &mut out)?;
    match &options.state {
        Some(state) => {
            let content = FileRange::new(Arc::new(state.clone()), 0, state.len() as u64);
            let state = StateSnapshot::read(&content)
                .map_err(Error::backup)?
                .to_plain()
                .map_err(Error::backup)?;
            out.report.count_state(&state);
            out.report.add(Note, "mosquitto.db does not store wills, delayed messages or streams");
            out.report.add(
                Wider,
                "Mosquitto lets any user resume a session by connecting with its client ID",
            );
            out.files.insert("mosquitto.db", write_database(&state));
        }
        None => out.report.add(
            Gap,
            "Retained messages and sessions are not exported. Specify a backup with --backup",
        ),
    }
    Ok(out)
}

fn report_omissions(manifests: &Manifests, report: &mut Report) {
    for source in &manifests.cluster.spec.authentication {
        let text = "Mosquitto does not use these identity providers, so their users can't log in";
        report.entry_for(Gap, text, &source.name);
    }
    for team in &manifests.cluster.spec.allowed_namespaces {
        let text = "The users and ACLs of these namespaces are not exported";
        report.entry_for(Gap, text, &team.name);
    }
    for user in manifests.users.iter().filter(|it| it.spec.password_rotation.is_some()) {
        let text = "Mosquitto accepts only the newer password of these users";
        report.entry_for(Gap, text, user.username());
    }
    if manifests.cluster.spec.service_accounts.is_some() {
        report.add(Gap, "Mosquitto does not accept ServiceAccount tokens");
    }
    for object in
        manifests.integrations.iter().filter(|object| object.cluster() == manifests.name())
    {
        let text = "These objects and their messages are not exported. Write a connection section for each bridge";
        report.entry_for(Gap, text, format!("{} {}", object.kind(), object.name()));
    }
}

fn without_replay_acls(records: &RecordSet, report: &mut Report) -> Result<Policy, InvalidRecord> {
    Policy::from_records(records.records().map(|record| {
        let mut record = Record::clone(record);
        if let Record::Role(role) = &mut record
            && role.has_replay_acl()
        {
            report.entry_for(Gap, "Mosquitto has no streams. These roles lose Replay", &role.name);
            role.acls.retain(|acl| acl.acl_type != AclType::Replay);
        }
        record
    }))
}

fn report_problems(compiled: &CompiledPolicy, report: &mut Report) {
    let users = compiled.users.iter().map(|(name, facts)| (name, &facts.problems));
    for (name, problems) in
        users.chain(compiled.acls.iter().map(|(name, facts)| (name, &facts.problems)))
    {
        for problem in problems {
            match problem.reason {
                ProblemReason::CredentialsMissing => {
                    report.entry_for(Gap, "These users can't log in, because their Secrets are not among the manifests", name);
                }
                _ => report.entry_for(
                    Gap,
                    "These objects are invalid, and grant nothing",
                    format!("{name}: {problem}"),
                ),
            }
        }
    }
}

fn report_client(client: &Client, is_dynamic: bool, report: &mut Report) {
    let name = &client.username;
    if !matches!(client.client_ids[..], [] | [ClientIdPattern::Literal(_)]) {
        report.entry_for(
            Wider,
            "Mosquitto binds a user to at most one client ID. These users may use any",
            name,
        );
    }
    if client.quotas != Quotas::default() {
        report.entry_for(Wider, "Mosquitto has no quotas for these users", name);
    }
    let is_read = client.password.as_ref().is_none_or(|hash| {
        match hash.as_str().split('$').collect::<Vec<_>>()[..] {
            ["", "7", _, salt, _] => salt.len() == SALT_CHARACTERS,
            ["", "6", salt, _] => salt.len() == SALT_CHARACTERS && !is_dynamic,
            _ => false,
        }
    });
    if !is_read {
        report.entry_for(
            Gap,
            "Mosquitto 2.0 can't check the hashes of these users. Set their passwords again",
            name,
        );
    }
}

/// The ACLs of a role with the username in place of `%u`. Without a username, those ACLs match nothing.
fn acls_for_username(role: &Role, username: Option<&str>) -> Vec<Acl> {
    let acls = role.acls.iter().filter(|acl| username.is_some() || !has_level(&acl.topic, "%u"));
    acls.map(|acl| Acl {
        topic: replace_level(&acl.topic, "%u", username.unwrap_or_default()),
        ..acl.clone()
    })
    .collect()
}
