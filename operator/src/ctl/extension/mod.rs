//! `extension`: new projects, trials on the brokers' own host in this process, and the brokers' reports.

mod new;
mod outcome;
mod report;
mod sample;
mod source;
mod trial;

use anyhow::Result;

use super::session::Session;

#[derive(Debug, clap::Subcommand)]
pub(super) enum ExtensionCommand {
    /// Make a folder with an extension in Rust that builds as it is.
    New {
        /// The name of the folder, of the module and of the MqttExtension.
        name: String,
    },
    /// Run a module on a sample, and print its verdict, log, fuel and memory. This needs no cluster.
    Test(Box<trial::TestArgs>),
    /// List the extensions that the brokers run, with their counters.
    List,
    /// Print an extension's last lines from all brokers. This needs the role operator, and is audited.
    Log {
        /// The MqttExtension.
        #[arg(value_name = "EXTENSION")]
        name: String,
    },
}

/// Prints the answer. Opens a session only for a command that needs a cluster.
pub(super) async fn extension(
    session: impl Future<Output = Result<Session>>,
    command: &ExtensionCommand,
    is_json: bool,
) -> Result<bool> {
    let name = match command {
        ExtensionCommand::New { name } => return new::new(name)?.print(is_json),
        ExtensionCommand::Test(args) => return trial::test(args, is_json),
        ExtensionCommand::List => None,
        ExtensionCommand::Log { name } => Some(name),
    };
    let session = session.await?;
    let answer = match name {
        Some(name) => report::log(&session, name).await,
        None => report::list(&session).await,
    };
    session.progress.stop();
    answer?.print(is_json)
}

/// A level of the log, as the admin API spells it.
fn level(level: broker_admin_api::ExtensionLevel) -> String {
    format!("{level:?}").to_lowercase()
}
