//! The `schema` commands: in-process validation tests and broker reports.

mod dry_run;
mod error_location;
mod infer;
mod live;
mod report;
mod source;

pub(super) use source::Source;

use anyhow::Result;

use super::command_context::Session;
use super::output::CommandOutput;

#[derive(Debug, clap::Subcommand)]
pub(super) enum SchemaCommand {
    /// Validate a schema, and test it on a sample or live messages. Nothing is enforced.
    Test(Box<dry_run::TestArgs>),
    /// List the schemas that the brokers enforce, with their counters.
    List,
    /// Show a schema's versions, message counts and recent failures.
    Describe {
        /// The MqttSchema.
        #[arg(value_name = "SCHEMA")]
        name: String,
    },
    /// Print or discard the messages that a schema has flagged for review.
    Flagged(report::FlaggedArgs),
    /// Infer an MqttSchema manifest from live messages on a topic filter.
    Infer(infer::InferArgs),
    /// Print an AsyncAPI 3 document of the topics that have schemas.
    Asyncapi,
}

/// Opens a session only for a command that needs a cluster.
pub(super) async fn run_schema(
    session: impl Future<Output = Result<Session>>,
    command: &SchemaCommand,
) -> Result<CommandOutput> {
    if let SchemaCommand::Test(args) = command
        && args.is_offline()
    {
        return dry_run::test_offline(args);
    }
    let session = session.await?;
    let answer = match command {
        SchemaCommand::Test(args) => dry_run::test_online(&session, args).await,
        SchemaCommand::List => report::list(&session).await,
        SchemaCommand::Describe { name } => report::describe(&session, name).await,
        SchemaCommand::Flagged(args) => report::list_flagged(&session, args).await,
        SchemaCommand::Infer(args) => infer::infer(&session, args).await,
        SchemaCommand::Asyncapi => report::export_asyncapi(&session).await,
    };
    session.progress.stop();
    answer
}
