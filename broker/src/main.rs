//! Entry point of `mqtt-broker`: parses the command line and runs the command.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::LazyLock;

use broker::args::{Args, CheckArgs, Command, ImportArgs, LinkArgs, RunArgs, ScramArgs};
use broker::{run, signals};
use broker_process::logging::{self, ErrorChain};
use clap::Parser as _;

/// Uses less memory and CPU than the system allocator for many small, long-lived allocations
/// (docs/develop/performance.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The reported version. Images set `DUNLIN_VERSION` to their tag, so retagging needs no rebuild.
/// Falls back to that variable at build time, then to `Cargo.toml`.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let of_image = std::env::var("DUNLIN_VERSION").ok();
    let named = [of_image.as_deref(), option_env!("DUNLIN_VERSION")];
    let named = named.into_iter().flatten().find(|version| !version.is_empty());
    named.unwrap_or(env!("CARGO_PKG_VERSION")).to_owned()
});

/// Mosquitto's exit code for invalid arguments or configuration; service managers and scripts rely
/// on it.
const MOSQUITTO_INVALID: u8 = 3;

fn main() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => return usage(&error),
    };
    let is_mosquitto = args.mosquitto.is_given()
        || matches!(&args.command, Some(Command::Run(run)) if run.mosquitto.is_given());
    let result = match args.command {
        _ if args.version => print(&format!("mqtt-broker {}", *VERSION)),
        _ if args.config.is_some() => Err(anyhow::anyhow!(
            "--config must follow a command, as in: mqtt-broker run --config broker.toml"
        )),
        Some(_) if args.mosquitto.is_given() => Err(anyhow::anyhow!(
            "-c, -p, -v, -q, -d and --test-config must follow run, or be used without a command"
        )),
        Some(Command::Run(args)) => run(&args),
        Some(Command::Check(args)) => check(&args),
        Some(Command::ImportMosquitto(args)) => import(&args),
        Some(Command::ScramPassword(args)) => scram_password(&args),
        Some(Command::ConsoleLink(args)) => console_link(&args),
        Some(Command::Openapi) => print(&format!("{:#}", broker_admin::openapi())),
        None if args.mosquitto.is_given() => {
            run(&RunArgs { mosquitto: args.mosquitto, ..RunArgs::default() })
        }
        None => Err(anyhow::anyhow!("specify run, check or --version; see --help")),
    };
    match result {
        Ok(()) => {
            logging::flush();
            ExitCode::SUCCESS
        }
        Err(error) => {
            let own = format!("mqtt-broker: {}", ErrorChain(error.as_ref()));
            let invalid = error.chain().find_map(|cause| cause.downcast_ref::<run::LoadError>());
            let Some(invalid) = invalid.filter(|_| is_mosquitto) else {
                logging::print_exit_reason(own);
                return ExitCode::FAILURE;
            };
            let lines = [vec![own], invalid.mosquitto_messages()].concat();
            logging::print_exit_reason(lines.join("\n"));
            MOSQUITTO_INVALID.into()
        }
    }
}

/// Prints help or a usage error.
fn usage(error: &clap::Error) -> ExitCode {
    let _ = error.print();
    let program = std::env::args_os().next().map(PathBuf::from);
    let name = program.as_deref().and_then(Path::file_stem);
    match error.use_stderr() && name.is_some_and(|name| name == "mosquitto") {
        true => MOSQUITTO_INVALID.into(),
        false => ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(1)),
    }
}

fn run(args: &RunArgs) -> anyhow::Result<()> {
    if args.mosquitto.test_config {
        for warning in run::validate_config(args)? {
            writeln!(std::io::stderr(), "{warning}")?;
        }
        return print("Configuration file is OK.");
    }
    if args.exit_when_stdin_closes {
        signals::stop_when_stdin_closes()?;
    }
    // Resolved now, because an upgrade may replace the file.
    let program = std::env::current_exe();
    let result = run::run(args, &VERSION);
    if let (Err(run::RunError::Repair { .. }), Ok(program)) = (&result, program) {
        // There may be no supervisor. The process ID stays the same.
        logging::flush();
        let mut arguments = std::env::args_os();
        let name = arguments.next().unwrap_or_default();
        let _failed = std::process::Command::new(program).arg0(name).args(arguments).exec();
    }
    Ok(result?)
}

fn check(args: &CheckArgs) -> anyhow::Result<()> {
    let loaded = run::load(&args.config)?;
    for warning in &loaded.warnings {
        writeln!(std::io::stderr(), "{warning}")?;
    }
    print(&format!("{} is valid, digest {}", args.config.display(), loaded.digest))
}

fn import(args: &ImportArgs) -> anyhow::Result<()> {
    let imported = run::import_mosquitto(&args.conf)?;
    for warning in imported.warnings {
        writeln!(std::io::stderr(), "{warning}")?;
    }
    Ok(write!(std::io::stdout(), "{}", imported.text)?)
}

fn scram_password(args: &ScramArgs) -> anyhow::Result<()> {
    let mut password = zeroize::Zeroizing::new(String::new());
    std::io::stdin().read_line(&mut password)?;
    print(&run::scram_line(&args.username, password.trim_end_matches(['\n', '\r']))?)
}

fn console_link(args: &LinkArgs) -> anyhow::Result<()> {
    print(&run::console_link(args)?)
}

fn print(line: &str) -> anyhow::Result<()> {
    Ok(writeln!(std::io::stdout(), "{line}")?)
}
