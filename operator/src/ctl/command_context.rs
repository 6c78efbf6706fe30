//! The context of a command: its platform, namespace and cluster.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use kube::ResourceExt as _;
use kube::config::Kubeconfig;
use kube::core::ApiResource;
use operator_api::{AccessObject, MqttCluster, MqttUser};
use serde_json::Value;

use super::Program;
use super::args::{Format, GlobalArgs};
use super::broker_connections::broker_names;
use super::object_source::{Kind, Platform};
use super::progress::Progress;
use crate::kubernetes::kubeconfig;
use crate::local::StateReader;

/// The values that every command needs.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) platform: Platform,
    pub(super) namespace: String,
    /// The value of `--cluster`.
    pub(super) cluster_flag: Option<String>,
    /// The binary name and the flags that select this platform.
    pub(super) program: String,
    pub(super) is_json: bool,
    pub(super) progress: Progress,
}

impl Session {
    pub(super) async fn open(args: &GlobalArgs, program: Program) -> Result<Self> {
        let names_kubernetes = args.context.is_some() || args.kubeconfig.is_some();
        let default_state = (program == Program::Operator && !names_kubernetes)
            .then(|| PathBuf::from(std::env::var_os("DUNLIN_STATE").unwrap_or(".dunlin".into())));
        let (platform, namespace) = match args.state.clone().or(default_state) {
            Some(state) => (Platform::Local(StateReader::open(&state)?), "default".to_owned()),
            None => {
                let config = kubeconfig::load(args.kubeconfig.as_deref(), args.context.as_deref())
                    .await
                    .context("cannot load the kubeconfig")?;
                let namespace = config.default_namespace.clone();
                (Platform::Kubernetes(config.try_into()?), namespace)
            }
        };
        Ok(Self {
            platform,
            namespace: args.namespace.clone().unwrap_or(namespace),
            cluster_flag: args.cluster.clone(),
            program: command_with_flags(args, program),
            is_json: args.output == Format::Json,
            progress: Progress::start(),
        })
    }

    /// The same session in another namespace, if one is given.
    pub(super) fn in_namespace(&self, namespace: Option<&str>) -> Self {
        Self { namespace: namespace.unwrap_or(&self.namespace).to_owned(), ..self.clone() }
    }

    /// The same session in the namespace of a user's cluster.
    pub(super) fn in_cluster_namespace(&self, user: Option<&MqttUser>) -> Self {
        self.in_namespace(user.and_then(AccessObject::cluster_namespace))
    }

    /// The prefix for suggested commands.
    pub(super) fn command_prefix(&self) -> String {
        match self.platform {
            Platform::Local(_) if self.namespace == "default" => self.program.clone(),
            _ => format!("{} -n {}", self.program, self.namespace),
        }
    }

    pub(super) async fn get<K: Kind>(&self, name: &str) -> Result<Option<K>> {
        self.platform.get(&self.namespace, name).await
    }

    pub(super) async fn list<K: Kind>(&self, labels: &str) -> Result<Vec<K>> {
        self.platform.list(Some(&self.namespace), labels).await
    }

    pub(super) async fn list_raw(&self, kind: &ApiResource, labels: &str) -> Result<Vec<Value>> {
        self.platform.list_raw(kind, Some(&self.namespace), labels).await
    }

    /// The cluster of this name, or that of `--cluster`, or the only one.
    pub(super) async fn cluster(&self, name: Option<&str>) -> Result<MqttCluster> {
        if let (Some(name), Some(chosen)) = (name, &self.cluster_flag) {
            ensure!(
                name == chosen,
                "the command targets cluster {name}, but --cluster is {chosen}"
            );
        }
        let name = name.or(self.cluster_flag.as_deref());
        if let Some(name) = name
            && let Some(cluster) = self.get(name).await?
        {
            return Ok(cluster);
        }
        let (mut all, namespace) = (self.list::<MqttCluster>("").await?, &self.namespace);
        let names = all.iter().map(MqttCluster::name_any).collect::<Vec<_>>().join(", ");
        match (name, all.len()) {
            (_, 0) => bail!(
                "namespace {namespace} has no MqttCluster: choose another with -n; `{} status -A` lists all",
                self.program
            ),
            (Some(name), _) => {
                bail!("namespace {namespace} has no MqttCluster {name}, only {names}")
            }
            (None, 1) => Ok(all.remove(0)),
            (None, _) => {
                bail!("namespace {namespace} has the clusters {names}: choose one with -c")
            }
        }
    }

    /// The cluster that has this broker; without a broker, as [`Self::cluster`].
    pub(super) async fn cluster_of_broker(&self, broker: Option<&str>) -> Result<MqttCluster> {
        let Some(broker) = broker else { return self.cluster(None).await };
        let cluster = self.cluster(broker.rsplit_once('-').map(|(cluster, _)| cluster)).await?;
        let names = broker_names(&cluster);
        ensure!(
            names.iter().any(|name| name == broker),
            "there is no broker {broker}, only {}",
            names.join(", ")
        );
        Ok(cluster)
    }

    /// The MqttUser with this name, or else with this username.
    pub(super) async fn user(&self, name: &str) -> Result<Option<MqttUser>> {
        let is_ours = |user: &MqttUser| {
            self.cluster_flag.as_ref().is_none_or(|chosen| *chosen == user.spec.cluster_ref.name)
        };
        if let Some(user) = self.get(name).await?.filter(is_ours) {
            return Ok(Some(user));
        }
        let mut users = self.list::<MqttUser>("").await?;
        users.retain(|user| is_ours(user) && user.username() == name);
        let names = users.iter().map(MqttUser::name_any).collect::<Vec<_>>().join(", ");
        ensure!(
            users.len() <= 1,
            "the MqttUsers {names} all have this username: specify one of them"
        );
        Ok(users.pop())
    }
}

pub(super) fn kubeconfig(args: &GlobalArgs) -> Result<Kubeconfig> {
    Ok(kubeconfig::read(args.kubeconfig.as_deref())?)
}

fn command_with_flags(args: &GlobalArgs, program: Program) -> String {
    let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    let flags = [
        ("state", path(&args.state)),
        ("kubeconfig", path(&args.kubeconfig)),
        ("context", args.context.clone()),
    ];
    let flags = flags.into_iter().filter_map(|(flag, value)| Some(format!(" --{flag} {}", value?)));
    let name = if program == Program::Plugin { "kubectl mqtt" } else { "mqtt-operator ctl" };
    name.to_owned() + &flags.collect::<String>()
}
