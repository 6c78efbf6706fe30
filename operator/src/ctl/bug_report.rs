//! `report`: writes a diagnostic archive for a bug report. Every file is redacted.

use std::path::Path;

use anyhow::{Context as _, Result};
use broker_admin_api::path;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Event, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use kube::core::ApiResource;
use operator_api::MqttCluster;
use operator_core::cluster::names::ClusterNames;
use operator_core::diagnosis::{Dependent, Evidence, Redactor, redact_object};
use serde_json::{Value, json};

use super::args::ReportArgs;
use super::broker_connections::Brokers;
use super::command_context::Session;
use super::diagnostics::{self, Gaps};
use super::log_source::{Excerpt, Line, LogSource};
use super::object_source::{Platform, api_resource};
use super::output::{CommandOutput, default_file_name, printable};
use super::status::render_cluster;

/// Lines of each log.
const LOG_LINES: u32 = 10_000;

/// The files of a report, before redaction.
struct Report<'a> {
    session: &'a Session,
    files: Vec<(String, String)>,
    gaps: Gaps,
}

pub(super) async fn create_report(session: &Session, args: &ReportArgs) -> Result<CommandOutput> {
    let cluster = session.cluster(args.name.as_deref()).await?;
    let name = cluster.name_any();
    let (evidence, gaps) = diagnostics::collect_evidence(session, cluster).await;
    let status = render_cluster(&evidence, &gaps);
    let files = vec![
        ("status.txt".into(), status.text),
        ("status.json".into(), format!("{:#}\n", status.json)),
    ];
    let mut report = Report { session, files, gaps };
    report.add_manifests(&name).await;
    report.add_brokers(&evidence).await;
    if !args.no_logs {
        report.add_logs(&evidence).await;
    }
    session.progress.set_message("removing secrets");
    let Report { mut files, mut gaps, .. } = report;
    let mut redactor = Redactor::default();
    redactor.register_spec(&json!(evidence.cluster.spec));
    let secrets = session.platform.secrets(&session.namespace).await;
    let secrets = gaps.ok_or_record("the scan for Secret values", secrets);
    secrets.iter().flatten().for_each(|secret| redactor.register_secret(secret));
    let about = json!({"plugin": env!("CARGO_PKG_VERSION"), "time": evidence.now, "gaps": gaps.0});
    files.push(("report.json".into(), format!("{about:#}\n")));
    let file = args.file.clone().unwrap_or_else(|| default_file_name(&name, "report.tar.gz"));
    let shown = file.display().to_string();
    write_archive(&file, &format!("{name}-report"), &files, &redactor)
        .with_context(|| format!("cannot write {shown} (choose another file with -f)"))?;
    gaps.print(session);
    let names: Vec<_> = files.iter().map(|(name, _)| name).collect();
    let line = format!(
        "wrote {shown}. It contains no secrets, but includes usernames, topics and addresses"
    );
    Ok(CommandOutput::success(&line, json!({"file": shown, "entries": names, "gaps": gaps.0})))
}

impl Report<'_> {
    fn add(&mut self, name: String, text: Result<String>) {
        if let Some(text) = self.gaps.ok_or_record(&name, text) {
            self.files.push((name, text));
        }
    }

    async fn add_kind(
        &mut self,
        kind: &ApiResource,
        labels: &str,
        is_ours: &dyn Fn(&Value) -> bool,
    ) {
        let found = self.session.list_raw(kind, labels).await;
        let text = found.map(|found| {
            let mut objects: Value = found.into_iter().filter(is_ours).collect();
            redact_object(&mut objects);
            format!("{objects:#}\n")
        });
        self.add(format!("objects/{}.json", kind.plural), text);
    }

    async fn add_manifests(&mut self, name: &str) {
        self.session.progress.set_message("reading the objects");
        let is_it = |object: &Value| object["metadata"]["name"] == name;
        self.add_kind(&api_resource::<MqttCluster>(), "", &is_it).await;
        let refers = |object: &Value| object["spec"]["clusterRef"]["name"] == name;
        for kind in Dependent::kinds() {
            self.add_kind(&kind.resource, "", &refers).await;
        }
        if matches!(self.session.platform, Platform::Local(_)) {
            return;
        }
        let labels = ClusterNames::new(name).selector();
        self.add_kind(&api_resource::<StatefulSet>(), &labels, &|_| true).await;
        self.add_kind(&api_resource::<Pod>(), &labels, &|_| true).await;
        self.add_kind(&api_resource::<PersistentVolumeClaim>(), &labels, &|_| true).await;
        self.add_kind(&api_resource::<Service>(), &labels, &|_| true).await;
        self.add_kind(&api_resource::<ConfigMap>(), &labels, &|_| true).await;
        self.add_kind(&api_resource::<NetworkPolicy>(), &labels, &|_| true).await;
        self.add_kind(&api_resource::<PodDisruptionBudget>(), &labels, &|_| true).await;
        let concerns = |event: &Value| {
            let field = |key: &str| event["involvedObject"][key].as_str().unwrap_or_default();
            field("name").contains(name) || field("apiVersion").starts_with(operator_api::GROUP)
        };
        self.add_kind(&api_resource::<Event>(), "", &concerns).await;
    }

    async fn add_brokers(&mut self, evidence: &Evidence) {
        let session = self.session;
        if let Platform::Local(dir) = &session.platform {
            for broker in &evidence.brokers {
                let file =
                    dir.config_path(&session.namespace, &evidence.cluster.name_any(), &broker.name);
                let text = std::fs::read_to_string(file).map_err(Into::into);
                self.add(format!("brokers/{}/broker.toml", broker.name), text);
            }
        }
        // The status already explains why any broker is skipped here.
        let Ok(brokers) = Brokers::for_cluster(session, &evidence.cluster).await else { return };
        let answering = evidence.brokers.iter().filter(|broker| broker.status().is_some());
        for broker in answering.filter_map(|broker| brokers.by_name(&broker.name).ok()) {
            session.progress.set_message(&format!("querying {}", broker.name));
            for (file, path) in [("cluster", path::CLUSTER), ("shards", path::SHARDS)] {
                let view = brokers.admin.get::<Value>(broker, path).await.map_err(Into::into);
                self.add(
                    format!("brokers/{}/{file}.json", broker.name),
                    view.map(|view| format!("{view:#}\n")),
                );
            }
            let metrics = brokers.admin.metrics(broker).await.map_err(Into::into);
            self.add(format!("brokers/{}/metrics.txt", broker.name), metrics);
        }
    }

    async fn add_logs(&mut self, evidence: &Evidence) {
        let session = self.session;
        let has_pods = matches!(session.platform, Platform::Kubernetes(_));
        let names = evidence.brokers.iter().map(|broker| broker.name.clone());
        let mut sources: Vec<_> = names.map(|name| LogSource::for_broker(session, name)).collect();
        if has_pods {
            let operators = self
                .gaps
                .ok_or_record("the operator's log", LogSource::for_operator(session).await);
            sources.extend(operators.unwrap_or_default());
        }
        let text = |lines: Vec<Line>| -> String {
            lines.iter().map(|line| format!("{} {}\n", line.at, printable(&line.text))).collect()
        };
        let excerpt = Excerpt { tail: Some(LOG_LINES), ..Excerpt::default() };
        for mut source in sources {
            session.progress.set_message(&format!("reading the log of {}", source.name));
            self.add(format!("logs/{}.log", source.name), source.read(excerpt).await.map(text));
            // Most containers have never restarted.
            if has_pods && let Ok(lines) = source.read(Excerpt { previous: true, ..excerpt }).await
            {
                self.files.push((format!("logs/{}.previous.log", source.name), text(lines)));
            }
        }
    }
}

/// Writes a new file, and leaves no partial file on failure.
fn write_archive(
    path: &Path,
    dir: &str,
    files: &[(String, String)],
    redactor: &Redactor,
) -> std::io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), flate2::Compression::default()));
    for (name, text) in files {
        let text = redactor.redact(text);
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(Timestamp::now().as_second().unsigned_abs());
        archive.append_data(&mut header, format!("{dir}/{name}"), text.as_bytes())?;
    }
    let bytes = archive.into_inner()?.finish()?;
    let mut file = crate::os::create_private_file(path)?;
    std::io::Write::write_all(&mut file, &bytes).inspect_err(|_| drop(std::fs::remove_file(path)))
}
