//! Imports Mosquitto's files as manifests, a backup and a report.

mod acl_rules;
mod bridges;
mod cluster;
mod database_to_backup;
mod go_auth;
mod listener_selection;
mod read_conf;
mod read_users_acls;
mod roles_to_acls;
mod tls;
mod users;

use broker_mosquitto::ConfSource;
use jiff::Timestamp;
use operator_api::cluster::FoundedFrom;

use crate::{Error, Imported, Manifests, Report};

/// Access to Mosquitto's files by their configured paths.
pub trait Files: ConfSource {
    /// The bytes of a file; `None` if there is no such file.
    ///
    /// # Errors
    /// Why it can't be read.
    fn bytes(&mut self, path: &str) -> Result<Option<Vec<u8>>, String>;
}

/// Import options.
#[derive(Clone, Copy, Default)]
pub struct ImportOptions<'a> {
    /// The name of the MqttCluster.
    pub name: &'a str,
    /// The namespace to set on the objects, if any.
    pub namespace: Option<&'a str>,
    /// The brokers' version.
    pub version: &'a str,
    /// The number of brokers.
    pub replicas: i32,
    /// A `mosquitto.db` in place of the configured one.
    pub database: Option<&'a str>,
    /// Whether to skip `mosquitto.db`.
    pub without_database: bool,
    /// The key of the CA that devices trust, PEM.
    pub ca_key: Option<&'a [u8]>,
    /// Its certificate, PEM, in place of `cafile`.
    pub ca_certificate: Option<&'a [u8]>,
    /// Entries that expired before this time are omitted.
    pub now: Timestamp,
}

/// Imports a `mosquitto.conf` with the files that it references, or one such file.
///
/// # Errors
/// A file is missing, damaged or wrong. Features without a counterpart are in the report instead.
pub fn import(
    path: &str,
    files: &mut dyn Files,
    options: &ImportOptions<'_>,
) -> Result<Imported, Error> {
    let mut report = Report::default();
    let (observation, is_whole) = read_conf::read_config(path, files, &mut report)?;
    let kept = listener_selection::select_listeners(&observation, &mut report);
    let database = database_to_backup::load_database(&observation, files, options, &mut report)?;
    let mut permissions =
        read_users_acls::read_access_policy(&observation, &kept, is_whole, files, &mut report)?;
    permissions.add_session_owners(&database.state);
    let policy = permissions.build_policy(path)?;
    let listeners = listener_selection::convert(&observation, &kept, &mut report);
    let sources =
        go_auth::convert_providers(&permissions.providers, options.name, files, &mut report)?;
    let cluster = cluster::build_cluster(
        &observation,
        &listeners,
        &sources.entries,
        &policy,
        options,
        &mut report,
    )?;
    let mut manifests = Manifests {
        cluster,
        users: Vec::new(),
        acls: Vec::new(),
        integrations: Vec::new(),
        secrets: sources.secrets,
    };
    tls::import_tls(&mut manifests, &observation, &kept, files, options, &mut report)?;
    users::import_users(&mut manifests, &policy, permissions.has_certificates, &mut report);
    roles_to_acls::import_acls(&mut manifests, &policy, &mut report)?;
    let (users, acls) = (manifests.users.len(), manifests.acls.len());
    report
        .imported
        .push(format!("listeners: {}, users: {users}, MqttAcls: {acls}", listeners.len()));
    bridges::import_bridges(&mut manifests, &observation, files, &mut report);
    manifests.validated_cluster()?;
    let compiled = manifests.compile();
    if let Some((name, facts)) = compiled.acls.iter().find(|(_, facts)| !facts.problems.is_empty())
    {
        return Err(Error::invalid_object("MqttAcl", name, &facts.problems));
    }
    let backup =
        database_to_backup::build_backup(database, compiled.records.into(), options, &mut report)?;
    if backup.is_some() {
        manifests.cluster.spec.founded_from = FoundedFrom::Backup;
    }
    Ok(Imported { manifests, backup, report })
}
