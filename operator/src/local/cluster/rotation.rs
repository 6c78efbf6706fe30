//! The authority of a cluster in the state folder, and the steps of its rotation. IO.

use std::collections::BTreeMap;
use std::path::PathBuf;

use broker_revocation::Reason;
use jiff::Timestamp;
use kube::ResourceExt as _;
use operator_api::MqttUser;
use operator_core::cluster::ValidatedCluster;
use operator_pki::{Authority, Kept, PkiError, SecretData, Stored, Wish, keep_authority};

use super::super::state::{StateDir, write_private};
use super::super::store::Store;
use super::certificates::Request;
use super::report::Found;
use super::{ClusterTask, now};
use crate::error_chain::chain;
use crate::pass::rotation::{Situation, report, secret_name, wish};

/// The Secret of an authority. Its entries are files, and a step changes several of them. So the
/// whole is written to one file first, from which an interrupted write is finished.
struct Home<'a> {
    store: &'a Store,
    cluster: &'a ValidatedCluster,
    journal: PathBuf,
}

impl<'a> Home<'a> {
    fn new(
        store: &'a Store,
        state: &StateDir,
        scoped: &str,
        cluster: &'a ValidatedCluster,
    ) -> Self {
        Self { store, cluster, journal: state.path(format!("clusters/{scoped}/authority.json")) }
    }

    fn read(&self, name: &str) -> Option<SecretData> {
        self.store.secret(&self.cluster.namespace, name)
    }

    fn write(&self, authority: &Authority) -> Result<(), String> {
        let (name, data) = (secret_name(self.cluster), authority.secret_data());
        if self.read(&name).as_ref() == Some(&data) {
            return Ok(());
        }
        let texts = data.iter().map(|(entry, content)| (entry, String::from_utf8_lossy(content)));
        let journal = serde_json::json!([name, texts.collect::<BTreeMap<_, _>>()]);
        write_private(&self.journal, journal.to_string().as_bytes())
            .map_err(|error| chain(&error))?;
        self.finish()
    }

    fn finish(&self) -> Result<(), String> {
        let Ok(journal) = std::fs::read(&self.journal) else { return Ok(()) };
        if let Ok((name, texts)) =
            serde_json::from_slice::<(String, BTreeMap<String, String>)>(&journal)
        {
            let data = texts.into_iter().map(|(entry, text)| (entry, text.into_bytes())).collect();
            let written = self.store.write_secret(&self.cluster.namespace, &name, &data);
            written.map_err(|error| chain(&error))?;
        }
        std::fs::remove_file(&self.journal)
            .map_err(|error| format!("can't remove {}: {error}", self.journal.display()))
    }

    /// Names the Secret that a problem is about.
    fn explain(&self, error: &PkiError) -> String {
        match &self.cluster.authority_secret {
            Some(given) if error.is_of_given_authority() => format!("Secret {given}: {error}"),
            _ => {
                let name = secret_name(self.cluster);
                let folder = self.store.shown_secret_dir(&self.cluster.namespace, &name);
                format!("{folder}: {}", chain(error))
            }
        }
    }
}

/// Brings the authority's Secret up to date. Also returns why a user's Secret was not taken into use.
///
/// # Errors
/// In words: there is no authority, or it can't be stored.
pub(super) fn keep(
    request: &Request<'_>,
    server_names: &[String],
    now: Timestamp,
) -> Result<(Kept, Option<String>), String> {
    let cluster = request.cluster;
    let home = Home::new(request.store, request.state, request.scoped_name, cluster);
    home.finish()?;
    let names = &cluster.names;
    let [own, in_force, admin] =
        [names.ca_secret(), names.ca_in_force_secret(), names.admin_secret()]
            .map(|name| home.read(&name));
    let stored = Stored { own: own.as_ref(), in_force: in_force.as_ref(), admin: admin.as_ref() };
    let given = request.given_authority.map(|given| &given.1);
    let wish = Wish { server_names, ..wish(cluster, given, request.is_founded) };
    let kept = keep_authority(stored, &wish, now).map_err(|error| home.explain(&error))?;
    home.write(&kept.authority)?;
    if cluster.authority_secret.is_none() && in_force.is_some() {
        request.store.remove_secret(&cluster.namespace, &names.ca_in_force_secret());
    }
    let problem = kept.problem.as_ref().map(|problem| home.explain(problem));
    Ok((kept, problem))
}

impl ClusterTask {
    /// Takes the next step of a rotation if the brokers' reports allow it, and notes in the status
    /// where it stands. Returns whether a step was taken; the next pass issues what follows from it.
    pub(super) fn rotate(&mut self, cluster: &ValidatedCluster, found: &Found) -> bool {
        let Some(made) = &self.certificates else { return false };
        let authority = &made.authority;
        if authority.is_plain() && cluster.rotation.is_unset() {
            self.statuses.cluster.iter_mut().for_each(|status| status.authority = None);
            return false;
        }
        let (leaves, brokers, users) =
            (Some(&made.leaves[..]), &found.observed, &self.desired.users);
        let issued =
            &|user: &MqttUser| self.certificates_of_user(&user.name_any(), Reason::Unspecified);
        let progress =
            Situation { cluster, authority, leaves, brokers, users, issued }.advance(now());
        let home =
            Home::new(&self.platform.store, &self.platform.state, &self.scoped_name, cluster);
        let is_founded = self.record.as_ref().is_some_and(|record| record.founded);
        let taken = progress.map_err(|error| home.explain(&error)).and_then(|progress| {
            let step = progress.step.as_ref().filter(|_| is_founded);
            step.map(|(after, _)| home.write(after)).transpose()?;
            Ok((step.is_some(), progress))
        });
        let (is_taken, progress) = match taken {
            Ok(taken) => taken,
            Err(problem) => {
                self.certificate_problems = vec![problem];
                return false;
            }
        };
        let after = report(authority, &progress);
        let before = self.statuses.cluster.as_ref().and_then(|status| status.authority.as_ref());
        let waits_for_user = authority.is_rotating() && after.waiting_for.is_empty();
        if is_taken || waits_for_user && before.is_none_or(|before| before.message != after.message)
        {
            self.say(&format!("certificates: {}", after.message));
        }
        self.statuses.cluster.get_or_insert_default().authority = Some(after);
        if is_taken {
            self.certificates_at = None;
        }
        is_taken
    }
}
