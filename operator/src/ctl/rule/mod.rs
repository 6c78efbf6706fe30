//! The `rule` and `dead-letters` commands.

mod dead_letters;
mod dry_run;
mod list;
mod source;

pub(super) use dead_letters::{DeadLetterCommand, run_dead_letters};

use anyhow::Result;

use super::command_context::Session;
use super::output::CommandOutput;

#[derive(Debug, clap::Subcommand)]
pub(super) enum RuleCommand {
    /// List the rules, sinks and bridges that the brokers run, with their queues and problems.
    List,
    /// Run a rule on a sample message, and print its rows and actions. Nothing is sent.
    Test(Box<dry_run::TestArgs>),
}

/// Opens a session only for a command that needs a cluster.
pub(super) async fn run_rule(
    session: impl Future<Output = Result<Session>>,
    command: &RuleCommand,
) -> Result<CommandOutput> {
    if let RuleCommand::Test(args) = command
        && let Some(source) = args.source.load_from_files()?
    {
        return dry_run::run_test(&source, args);
    }
    let session = session.await?;
    let answer = match command {
        RuleCommand::List => list::list(&session).await,
        RuleCommand::Test(args) => args
            .source
            .load_from_cluster(&session)
            .await
            .and_then(|source| dry_run::run_test(&source, args)),
    };
    session.progress.stop();
    answer
}
