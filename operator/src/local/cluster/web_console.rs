//! Web console support in local mode: login links and diagnosis reports. IO.

use broker_admin_api::{LinkRequest, LoginLink, path};
use operator_api::{AccessObject as _, MqttBackup};
use operator_core::diagnosis::{Evidence, Findings};

use super::super::backup_request_files::identity;
use super::super::manifest::Kind;
use super::report::Observation;
use super::{ClusterTask, now};
use crate::broker_admin::HttpsAdmin;

impl ClusterTask {
    /// A one-time link for the administrator, or else the address. `None` if the brokers have no console.
    pub(super) async fn console_link(&self) -> Option<String> {
        let first = self.brokers.configured().next()?;
        let (url, broker) = (first.ports.console_url()?, self.brokers.endpoint(&first.name)?);
        let request = LinkRequest::default();
        let link = self.admin.as_ref()?.post::<_, LoginLink>(broker, path::LOGIN_LINKS, &request);
        Some(match link.await {
            Ok(link) => link.at(&url),
            Err(error) => format!("{url} (cannot create a login link: {})", error.with_causes()),
        })
    }

    /// Sends manifest and object problems to the brokers, and prints new orphans.
    pub(super) async fn push_diagnosis(&mut self, admin: &HttpsAdmin, found: &Observation) {
        let dormant = self.diagnosed.dormant.update(&found.observed);
        for note in self.diagnosed.orphans.update(&found.observed).into_iter().chain(dormant) {
            self.print(&note);
        }
        if !self.statuses.cluster.as_ref().is_some_and(|it| self.diagnosed.is_due(it, now())) {
            return;
        }
        let answering = found.observed.iter().filter(|broker| broker.status.is_ok());
        let answering: Vec<_> =
            answering.filter_map(|broker| self.brokers.endpoint(&broker.name).cloned()).collect();
        let findings = self.findings();
        self.diagnosed.push_findings(admin, &answering, findings, now()).await;
    }

    fn findings(&self) -> Findings {
        let Self { platform, desired, statuses, namespace, .. } = self;
        let cluster = self.with_status(statuses.cluster.clone());
        let mut evidence = Evidence::new(cluster, "mqtt-operator ctl".to_owned(), now());
        evidence.manifest_errors = platform.state.manifest_errors();
        let mut findings = Findings::of(&evidence);
        for user in &desired.users {
            findings.add_user(user, statuses.users.get(&*user.key()));
        }
        for acl in &desired.acls {
            let status = statuses.acls.get(&*acl.key());
            findings.add("MqttAcl", &acl.metadata, status.map(|it| &*it.conditions));
        }
        for object in &desired.integrations {
            let at = identity(Kind::of(object), namespace, object.name());
            let status = platform.store.integration_status(&at);
            findings.add(
                object.kind(),
                object.metadata(),
                status.as_ref().map(|it| &*it.conditions),
            );
        }
        for name in self.backups.keys() {
            let stored = platform.store.read(&identity(Kind::Backup, namespace, name));
            let Some(MqttBackup { metadata, status, .. }) = stored else { continue };
            findings.add("MqttBackup", &metadata, status.as_ref().map(|it| &*it.conditions));
        }
        findings
    }
}
