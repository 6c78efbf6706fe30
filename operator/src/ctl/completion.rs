//! Shell completion. kubectl runs `kubectl_complete-mqtt` with the words typed so far, and reads
//! one candidate per line followed by a directive.

use std::time::Duration;

use anyhow::Result;
use clap::{Arg, Command, CommandFactory as _};
use k8s_openapi::api::core::v1::Namespace;
use operator_api::{
    MqttBackup, MqttCluster, MqttExtension, MqttRule, MqttSchema, MqttStream, MqttUser,
};
use operator_core::diagnosis::Dependent;

use super::Program;
use super::args::{self, GlobalArgs, PluginArgs, Shell};
use super::broker_connections::broker_names;
use super::command_context::{Session, kubeconfig};
use super::object_source::{Kind, api_resource, is_optional};
use super::output::write_stdout;

const SCRIPT: &str = "#!/bin/sh\nexec kubectl-mqtt __complete \"$@\"\n";
/// Directives that enable or disable file name completion.
const WITH_FILES: &str = ":0\n";
const WITHOUT_FILES: &str = ":4\n";
/// Timeout for listing object names.
const NAMES_WITHIN: Duration = Duration::from_secs(3);

pub(super) fn print_script(shell: Shell, program: Program) -> Result<bool> {
    let shell = match shell {
        Shell::Kubectl => return write_stdout(SCRIPT.as_bytes()).map(|_| true),
        Shell::Bash => clap_complete::Shell::Bash,
        Shell::Zsh => clap_complete::Shell::Zsh,
        Shell::Fish => clap_complete::Shell::Fish,
    };
    let mut command = match program {
        Program::Plugin => PluginArgs::command(),
        Program::Operator => crate::args::Args::command(),
    };
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, name, &mut script);
    write_stdout(&script).map(|_| true)
}

/// The words to complete, if this process was started by the script or by a link of its name.
pub(super) fn requested_words() -> Option<Vec<String>> {
    let mut words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    (words.next()?.ends_with("kubectl_complete-mqtt") || words.next()? == "__complete")
        .then(|| words.collect())
}

/// The parser state after the words typed so far.
struct Position<'a> {
    command: &'a Command,
    /// The flag whose value comes next.
    flag: Option<&'a Arg>,
    positionals: usize,
    global: GlobalArgs,
}

impl Position<'_> {
    fn advance(&mut self, word: &str) {
        if let Some(flag) = self.flag.take() {
            match flag.get_id().as_str() {
                "namespace" => self.global.namespace = args::parse_object_name(word).ok(),
                "context" => self.global.context = Some(word.into()),
                "kubeconfig" => self.global.kubeconfig = Some(word.into()),
                "state" => self.global.state = Some(word.into()),
                _ => {}
            }
        } else if word.starts_with('-') {
            let (name, value) = split_flag(word);
            let is_named = |arg: &&Arg| {
                arg.get_long().is_some_and(|long| name == format!("--{long}"))
                    || arg.get_short().is_some_and(|short| name == format!("-{short}"))
            };
            self.flag = self
                .command
                .get_arguments()
                .find(is_named)
                .filter(|arg| arg.get_action().takes_values());
            if let Some(value) = value.filter(|_| self.flag.is_some()) {
                self.advance(value);
            }
        } else if let Some(command) = self.command.find_subcommand(word) {
            self.command = command;
        } else {
            self.positionals += 1;
        }
    }
}

/// Splits `--namespace=iot` and `-niot`.
fn split_flag(word: &str) -> (&str, Option<&str>) {
    let short =
        || word.split_at_checked(2).filter(|(name, value)| *name != "--" && !value.is_empty());
    word.split_once('=').or_else(short).map_or((word, None), |(name, value)| (name, Some(value)))
}

pub(super) async fn print_candidates(words: &[String]) -> Result<bool> {
    let mut root = PluginArgs::command();
    root.build();
    let mut at =
        Position { command: &root, flag: None, positionals: 0, global: GlobalArgs::default() };
    let (mut begun, before) =
        words.split_last().map_or(("", words), |(last, rest)| (last.as_str(), rest));
    before.iter().for_each(|word| at.advance(word));
    if let Some((flag, value)) = begun.split_once('=').filter(|_| begun.starts_with('-')) {
        at.advance(flag);
        begun = value;
    }
    let described =
        |word: &str, help: Option<_>| format!("{word}\t{}", super::output::or_dash(help));
    let mut directive = WITHOUT_FILES;
    let candidates: Vec<String> = if at.flag.is_none() && begun.starts_with('-') {
        let flags = at.command.get_arguments();
        flags
            .filter_map(|arg| Some(described(&format!("--{}", arg.get_long()?), arg.get_help())))
            .collect()
    } else if let Some(arg) = at.flag.or_else(|| at.command.get_positionals().nth(at.positionals)) {
        let kind = arg.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
        if ["FILE", "DIR"].contains(&kind) {
            directive = WITH_FILES;
        }
        // A completion shows no errors.
        let found = tokio::time::timeout(NAMES_WITHIN, candidate_values(&at.global, kind)).await;
        let fixed = arg.get_possible_values().into_iter().map(|value| value.get_name().to_owned());
        fixed.chain(found.ok().and_then(Result::ok).unwrap_or_default()).collect()
    } else {
        at.command.get_subcommands().map(|one| described(one.get_name(), one.get_about())).collect()
    };
    let lines = candidates.into_iter().filter(|one| one.starts_with(begun)).map(|one| one + "\n");
    write_stdout((lines.collect::<String>() + directive).as_bytes()).map(|_| true)
}

/// Returns the candidates for a value of this kind.
async fn candidate_values(global: &GlobalArgs, kind: &str) -> Result<Vec<String>> {
    let open = async || {
        Session::open(global, Program::Plugin).await.inspect(|session| session.progress.stop())
    };
    match kind {
        "CONTEXT" => {
            Ok(kubeconfig(global)?.contexts.into_iter().map(|context| context.name).collect())
        }
        "NAMESPACE" => Ok(names_of(
            &open().await?.platform.list_raw(&api_resource::<Namespace>(), None, "").await?,
        )),
        "CLUSTER" => object_names::<MqttCluster>(&open().await?).await,
        "USER" => object_names::<MqttUser>(&open().await?).await,
        "BACKUP" => object_names::<MqttBackup>(&open().await?).await,
        "RULE" => object_names::<MqttRule>(&open().await?).await,
        "SCHEMA" => object_names::<MqttSchema>(&open().await?).await,
        "EXTENSION" => object_names::<MqttExtension>(&open().await?).await,
        "STREAM" => object_names::<MqttStream>(&open().await?).await,
        "BROKER" => broker_candidates(&open().await?).await,
        "OBJECT" => {
            let session = open().await?;
            let mut kinds = vec![
                ("cluster".to_owned(), object_names::<MqttCluster>(&session).await?),
                ("broker".to_owned(), broker_candidates(&session).await?),
            ];
            for kind in Dependent::kinds() {
                match session.list_raw(&kind.resource, "").await {
                    Err(_) if is_optional(kind) => {}
                    found => kinds.push((kind.word(), names_of(&found?))),
                }
            }
            Ok(kinds
                .iter()
                .flat_map(|(kind, names)| names.iter().map(move |name| format!("{kind}/{name}")))
                .collect())
        }
        _ => Ok(Vec::new()),
    }
}

async fn broker_candidates(session: &Session) -> Result<Vec<String>> {
    Ok(session.list::<MqttCluster>("").await?.iter().flat_map(broker_names).collect())
}

async fn object_names<K: Kind>(session: &Session) -> Result<Vec<String>> {
    Ok(names_of(&session.list_raw(&api_resource::<K>(), "").await?))
}

fn names_of(objects: &[serde_json::Value]) -> Vec<String> {
    objects
        .iter()
        .filter_map(|object| object["metadata"]["name"].as_str())
        .map(str::to_owned)
        .collect()
}
