//! The `mqtt-operator` entry point: parses arguments, sets up logging and runs the subcommand.
//! Under a name that starts with `kubectl`, such as `kubectl-mqtt`, the program is the plugin.

use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use operator::args::{Args, Command};
use operator::logging::{self, LogFormat};
use operator::{kubernetes, local};

fn main() -> ExitCode {
    // Cannot fail: this is the first call to install the process-wide provider.
    let _ = (*broker_certificates::provider()).clone().install_default();
    if is_plugin() {
        return operator::ctl::plugin_main();
    }
    let args = Args::parse();
    let outcome = match args.command {
        Command::Run(run) => {
            let filter = args.log.as_deref().unwrap_or("info");
            logging::start(filter, args.log_format.unwrap_or(LogFormat::Json))
                .and_then(|()| kubernetes::main(&run))
                .map(|()| ExitCode::SUCCESS)
        }
        Command::Local(command) => {
            let filter = args.log.as_deref().unwrap_or("warn");
            logging::start(filter, args.log_format.unwrap_or(LogFormat::Text))
                .and_then(|()| local::main(&command))
        }
        Command::Plan(plan) => {
            plan.render().and_then(|text| print(&text)).map(|()| ExitCode::SUCCESS)
        }
        Command::BackupJob(job) => logging::start("warn", LogFormat::Text)
            .and_then(|()| operator::backup::job::main(&job))
            .map(|()| ExitCode::SUCCESS),
        Command::Ctl(ctl) => Ok(operator::ctl::main(&ctl)),
        Command::Import(import) => {
            import.run().and_then(|text| print(&text)).map(|()| ExitCode::SUCCESS)
        }
        Command::Export(export) => {
            export.run().and_then(|text| print(&text)).map(|()| ExitCode::SUCCESS)
        }
        Command::Crds => print_crds().map(|()| ExitCode::SUCCESS),
        Command::UpgradeCrds => operator::crd_upgrade::main().map(|()| ExitCode::SUCCESS),
    };
    outcome.unwrap_or_else(|error| {
        // The error cannot be reported if standard error is closed.
        let _ = writeln!(std::io::stderr(), "error: {error:#}");
        ExitCode::FAILURE
    })
}

fn is_plugin() -> bool {
    let program = std::env::args_os().next().unwrap_or_default();
    Path::new(&program).file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"kubectl"))
}

fn print_crds() -> anyhow::Result<()> {
    let mut text = String::new();
    for crd in operator_api::crds() {
        text.push_str("---\n");
        text.push_str(&serde_saphyr::to_string(&serde_json::to_value(crd)?)?);
    }
    print(&text)
}

fn print(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().write_all(text.as_bytes()) {
        // A reader such as `head` has closed the pipe.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}
