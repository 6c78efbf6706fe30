//! Finds Mosquitto, and starts either it or Dunlin from a mosquitto.conf.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use test_kit::Launcher;

/// A broker's name in reports, and its binary.
pub(crate) type Program = (&'static str, PathBuf);

/// Mosquitto's version, or why it can't be used.
pub(crate) fn version(mosquitto: &Path) -> Result<String> {
    let output = Command::new(mosquitto)
        .arg("-h")
        .env("PATH", path_with_sbin())
        .output()
        .with_context(|| format!("cannot start {}", mosquitto.display()))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let version = text.split_whitespace().skip_while(|word| *word != "version").nth(1);
    Ok(version.unwrap_or("of unknown version").to_owned())
}

/// Dunlin, followed by Mosquitto if it is installed.
pub(crate) fn programs(dunlin: PathBuf, mosquitto: &Path) -> Vec<Program> {
    let installed = version(mosquitto).ok().map(|_| ("Mosquitto", mosquitto.to_owned()));
    [("Dunlin", dunlin)].into_iter().chain(installed).collect()
}

/// Debian installs Mosquitto in sbin, which is not on a regular user's PATH.
fn path_with_sbin() -> String {
    format!("{}:/usr/sbin:/usr/local/sbin", std::env::var("PATH").unwrap_or_default())
}

/// Starts either broker with one listener on loopback, followed by `lines`. Connection logging is
/// disabled.
pub(crate) fn start(program: &Path, lines: &str) -> Result<Launcher> {
    let common = "log_type error\nlog_type warning\npersistence_location $DIR/\n";
    start_with_conf(program, &format!("{common}listener PORT 127.0.0.1\n{lines}"))
}

/// Starts either broker with this mosquitto.conf, and waits until it listens on `PORT`. `$DIR`
/// stands for the broker's temporary directory.
pub(crate) fn start_with_conf(program: &Path, conf: &str) -> Result<Launcher> {
    let mut broker = Launcher::new(program).env("PATH", path_with_sbin()).graceful();
    let conf = conf.replace("$DIR", &broker.directory.path().to_string_lossy());
    // Without `user root`, a Mosquitto started by root switches to a user who can't use the files.
    broker.write("mosquitto.conf", &format!("user root\n{conf}"));
    broker.listen(&["-c", "mosquitto.conf"])?;
    Ok(broker)
}
