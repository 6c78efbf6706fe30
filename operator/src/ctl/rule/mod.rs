//! The `rule` and `dead-letters` commands.

mod dead_letters;
mod list;
mod source;
mod trial;

pub(super) use dead_letters::{DeadLetterCommand, dead_letters};

use anyhow::Result;

use super::output::Answer;
use super::session::Session;

#[derive(Debug, clap::Subcommand)]
pub(super) enum RuleCommand {
    /// List the rules, sinks and bridges that the brokers run, with their queues and problems.
    List,
    /// Run a rule on a sample message, and print its rows and actions. Nothing is sent.
    Test(Box<trial::TestArgs>),
}

/// Opens a session only for a command that needs a cluster.
pub(super) async fn rule(
    session: impl Future<Output = Result<Session>>,
    command: &RuleCommand,
) -> Result<Answer> {
    if let RuleCommand::Test(args) = command
        && let Some(source) = args.source.offline()?
    {
        return trial::test(&source, args);
    }
    let session = session.await?;
    let answer = match command {
        RuleCommand::List => list::list(&session).await,
        RuleCommand::Test(args) => {
            args.source.applied(&session).await.and_then(|source| trial::test(&source, args))
        }
    };
    session.progress.stop();
    answer
}
