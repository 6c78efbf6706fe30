//! The `extension` commands: project scaffolding, local tests and broker reports.

mod dry_run;
mod outcome;
mod report;
mod sample;
mod scaffold;
mod source;

use anyhow::Result;

use super::command_context::Session;

#[derive(Debug, clap::Subcommand)]
pub(super) enum ExtensionCommand {
    /// Create a ready-to-build Rust extension project.
    New {
        /// The name of the directory, the module and the MqttExtension.
        name: String,
    },
    /// Run a module on a sample, and print its result, log, fuel and memory. Needs no cluster.
    Test(Box<dry_run::TestArgs>),
    /// List the extensions that the brokers run, with their counters.
    List,
    /// Print an extension's recent log from all brokers. Requires the operator role; audited.
    Log {
        /// The MqttExtension.
        #[arg(value_name = "EXTENSION")]
        name: String,
    },
}

/// Runs the command and prints the result. Connects to a cluster only if needed.
pub(super) async fn run_extension(
    session: impl Future<Output = Result<Session>>,
    command: &ExtensionCommand,
    is_json: bool,
) -> Result<bool> {
    let name = match command {
        ExtensionCommand::New { name } => return scaffold::new(name)?.print(is_json),
        ExtensionCommand::Test(args) => return dry_run::run_test(args, is_json),
        ExtensionCommand::List => None,
        ExtensionCommand::Log { name } => Some(name),
    };
    let session = session.await?;
    let answer = match name {
        Some(name) => report::show_log(&session, name).await,
        None => report::list(&session).await,
    };
    session.progress.stop();
    answer?.print(is_json)
}

/// Formats a log level as the admin API does.
fn format_level(level: broker_admin_api::ExtensionLevel) -> String {
    format!("{level:?}").to_lowercase()
}
