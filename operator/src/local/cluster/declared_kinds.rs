//! Reconciles rules, sinks, schemas and the other declared kinds in local mode. IO.

use operator_core::cluster::ValidatedCluster;
use operator_core::events::{StatusView, event_for_change};
use operator_core::kinds::{DesiredRecords, Find};
use operator_core::policy::SOURCE_ANNOTATION;

use super::super::manifest::{Identity, Kind};
use super::{ClusterTask, Edit, now};

impl ClusterTask {
    /// Recompiles the objects if they or their Secrets, ConfigMaps or modules have changed.
    pub(super) fn compile_integrations(&mut self, cluster: &ValidatedCluster) {
        let name = cluster.names.integration_secret();
        let dir = self.platform.store.secret_dir(&self.namespace, &name);
        let desired = &self.desired;
        let extensions = desired.integrations.iter().filter(|it| it.kind() == "MqttExtension");
        let directories = extensions.filter_map(|it| {
            let manifest = it.metadata().annotations.as_ref()?.get(SOURCE_ANNOTATION)?;
            Some((it.name().to_owned(), self.platform.inputs.directory_of(manifest)))
        });
        self.modules.directories = directories.collect();
        let secret = |name: &str| desired.secrets.get(name).map(|secret| secret.1.clone());
        let config_map = |name: &str| desired.config_maps.get(name).map(|map| map.1.clone());
        let mut wanted =
            self.modules.track_requests(self.access_control.driver().module_cache(), |module| {
                let find = Find { secret: &secret, config_map: &config_map, module };
                DesiredRecords::of(cluster, &desired.integrations, &dir, find)
            });
        wanted.keep_restored_records(cluster, &self.desired.cluster, now());
        self.access_control.compile_integrations(wanted);
        // A failed write is tried again now.
        self.integration_copies = None;
    }

    /// Brings the copies of their Secrets up to date.
    pub(super) async fn copy_integration_secrets(&mut self, cluster: &ValidatedCluster) {
        let copies = self.access_control.driver().secret_copies();
        if self.integration_copies.as_ref() != Some(&copies) {
            let copied = self.begin_reconcile(cluster).copy_for_integrations(&copies).await;
            self.print_copy_result(copied);
            self.integration_copies = Some(copies);
        }
    }

    /// Writes their statuses, and prints new and resolved problems.
    pub(super) fn report_integrations(&self) {
        if self.desired.integrations.is_empty() {
            return;
        }
        let Some(report) = self.access_control.driver().report(now()) else { return };
        let store = &self.platform.store;
        for object in &self.desired.integrations {
            let (namespace, name) = (self.namespace.clone(), object.name().to_owned());
            let identity = Identity { kind: Kind::of(object), namespace, name };
            let before = store.integration_status(&identity);
            let Some(after) = report.integration_status(object, before.as_ref()) else { continue };
            let news = event_for_change(
                before.as_ref().map(StatusView::from).unwrap_or_default(),
                (&after).into(),
            );
            match (store.write_integration(&identity, object.clone(), &after), news) {
                (Err(error), _) => {
                    tracing::error!(%error, %identity, "cannot write the object's status")
                }
                (Ok(true), Some(news)) if news.is_problem => {
                    self.print(&format!("{identity}: {}: {}", news.reason, news.note))
                }
                (Ok(true), Some(_)) => self.print(&format!("{identity} is Ready")),
                (Ok(_), _) => {}
            }
        }
    }

    /// Removes the files of deleted objects, which a concurrent reconcile may have rewritten.
    pub(super) fn forget_integrations(&self, edits: &[Edit]) {
        for kind in Kind::declared() {
            for edit in
                edits.iter().filter(|edit| (edit.kind, edit.verb) == (kind.as_str(), "deleted"))
            {
                let (namespace, name) = (self.namespace.clone(), edit.name.clone());
                self.platform.store.remove(&Identity { kind, namespace, name });
            }
        }
    }

    /// Whether an edit concerns an object that failed to compile, or its ConfigMap.
    pub(super) fn is_rejected_integration(&self, edit: &Edit) -> bool {
        let Some(compiled) = self.access_control.driver().compiled() else { return false };
        let mut edited = self.desired.integrations.iter().filter(|object| match edit.kind {
            "ConfigMap" => object.config_maps().contains(edit.name.as_str()),
            kind => object.kind() == kind && object.name() == edit.name,
        });
        edited.any(|it| compiled.integrations.get(&it.key()).is_some_and(|it| it.problem.is_some()))
    }
}
