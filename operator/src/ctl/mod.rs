//! `kubectl mqtt` and `mqtt-operator ctl`: the commands for a running cluster. IO.
//!
//! `platform` reads objects from an API server or a state directory, and `brokers` connects to the
//! brokers. Each command returns an `CommandOutput`. Diagnosis and redaction logic is in
//! `operator_core::diagnosis`.

mod access;
mod admin_certificate;
mod admin_roles;
mod args;
mod audit;
mod backup;
mod broker_connections;
mod bug_report;
mod clients;
mod command_context;
mod completion;
mod console;
mod definition_files;
mod devices;
mod diagnostics;
mod drain;
mod extension;
mod failover_client;
#[cfg(test)]
mod kubernetes_test;
mod live_view;
mod log_source;
mod logs;
mod mqtt_connect;
mod object_source;
mod orphans;
mod output;
mod personal_data;
mod progress;
mod pub_sub;
mod rebalance;
mod recover;
mod revoke;
mod rule;
mod schema;
mod status;
mod stream;
mod trace;
mod users;
mod why_not_ready;

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser as _;
use futures::future::{FutureExt as _, LocalBoxFuture};

pub use self::args::CtlArgs;
use self::args::{Command, PluginArgs};
use self::command_context::Session;
use self::output::{CommandOutput, printable_lines};

/// The exit status for errors. 1 means a negative result.
const FAILED: u8 = 2;

/// The binary that was invoked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Program {
    /// `kubectl mqtt`, which talks to Kubernetes by default.
    Plugin,
    /// `mqtt-operator ctl`, which reads a state directory by default.
    Operator,
}

/// Runs `mqtt-operator ctl`.
pub fn main(args: &CtlArgs) -> ExitCode {
    run_to_exit_code(run(args, Program::Operator))
}

/// Runs `kubectl-mqtt` with the arguments of this process.
pub fn plugin_main() -> ExitCode {
    match completion::requested_words() {
        Some(words) => run_to_exit_code(completion::print_candidates(&words)),
        None => run_to_exit_code(run(&PluginArgs::parse().ctl, Program::Plugin)),
    }
}

fn run_to_exit_code(command: impl Future<Output = Result<bool>>) -> ExitCode {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    match runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(command)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            progress::write_stderr(printable_lines(&format!("error: {error:#}")).trim_end());
            ExitCode::from(FAILED)
        }
    }
}

async fn run(args: &CtlArgs, program: Program) -> Result<bool> {
    let command = match &args.command {
        args::TopCommand::Completion { shell } => return completion::print_script(*shell, program),
        args::TopCommand::Rule(command) => {
            let answer = rule::run_rule(Session::open(&args.global, program), command).await?;
            return answer.print(args.global.output == args::Format::Json);
        }
        args::TopCommand::Schema(command) => {
            let answer = schema::run_schema(Session::open(&args.global, program), command).await?;
            return answer.print(args.global.output == args::Format::Json);
        }
        args::TopCommand::Extension(command) => {
            let is_json = args.global.output == args::Format::Json;
            let session = Session::open(&args.global, program);
            return extension::run_extension(session, command, is_json).await;
        }
        args::TopCommand::Cluster(command) => command,
    };
    if let Some(answer) = run_offline(&args.global, command) {
        return answer?.print(args.global.output == args::Format::Json);
    }
    let session = Session::open(&args.global, program).await?;
    let answer = dispatch(&session, command).await;
    session.progress.stop();
    answer?.print(session.is_json)
}

/// Runs a command that needs no cluster; `None` for the others.
fn run_offline(global: &args::GlobalArgs, command: &Command) -> Option<Result<CommandOutput>> {
    match command {
        Command::Can(args) if !args.files.is_empty() => Some(access::check_in_files(global, args)),
        Command::Validate(args) => Some(access::validate(global, args)),
        Command::Users(users::UsersCommand::Import(args)) => Some(users::import(global, args)),
        _ => None,
    }
}

/// Boxed, because the commands' futures are too large for a thread's stack in debug builds.
fn dispatch<'a>(
    session: &'a Session,
    command: &'a Command,
) -> LocalBoxFuture<'a, Result<CommandOutput>> {
    match command {
        Command::Status(args) => status::status(session, args).boxed_local(),
        Command::Why(args) => why_not_ready::explain_readiness(session, args).boxed_local(),
        Command::Can(args) => access::check_access(session, args).boxed_local(),
        Command::Diff(args) => access::diff(session, args).boxed_local(),
        Command::Users(users::UsersCommand::Export(args)) => {
            users::export(session, args).boxed_local()
        }
        Command::Users(users::UsersCommand::List(args)) => users::list(session, args).boxed_local(),
        Command::Validate(_) | Command::Users(users::UsersCommand::Import(_)) => {
            async { anyhow::bail!("this command needs no cluster") }.boxed_local()
        }
        Command::Console(args) => console::run_console(session, args).boxed_local(),
        Command::Trace(args) => trace::trace(session, args).boxed_local(),
        Command::Clients(args) => clients::run_clients(session, args).boxed_local(),
        Command::Devices(args) => devices::run_devices(session, args).boxed_local(),
        Command::Disconnect(args) => clients::disconnect(session, args).boxed_local(),
        Command::Revoke(args) => revoke::revoke(session, args).boxed_local(),
        Command::Publish(args) => pub_sub::publish(session, args).boxed_local(),
        Command::Subscribe(args) => pub_sub::subscribe(session, args).boxed_local(),
        Command::Drain(args) => drain::drain(session, args).boxed_local(),
        Command::Rebalance(args) => rebalance::rebalance(session, args).boxed_local(),
        Command::Backup(args) => backup::backup(session, args).boxed_local(),
        Command::Restore(args) => backup::restore(session, args).boxed_local(),
        Command::Recover(args) => recover::recover(session, args).boxed_local(),
        Command::Report(args) => bug_report::create_report(session, args).boxed_local(),
        Command::Audit(args) => audit::audit(session, args).boxed_local(),
        Command::Export(args) => personal_data::export(session, args).boxed_local(),
        Command::Forget(args) => personal_data::forget(session, args).boxed_local(),
        Command::Logs(args) => logs::run_logs(session, args).boxed_local(),
        Command::DeadLetters(command) => rule::run_dead_letters(session, command).boxed_local(),
        Command::Stream(command) => stream::run_stream(session, command).boxed_local(),
        Command::Orphans(command) => orphans::run_orphans(session, command).boxed_local(),
        Command::Whoami => admin_roles::whoami(session).boxed_local(),
        Command::Token(command) => admin_roles::run_token(session, command).boxed_local(),
        Command::Binding(command) => admin_roles::run_binding(session, command).boxed_local(),
    }
}
