//! Certificates made by the `openssl` program, with the lines that a user of Mosquitto types.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A folder that `openssl` works in.
pub(crate) struct Openssl {
    folder: PathBuf,
}

/// Lines that several tests begin with.
///
/// Source: mosquitto-tls(7), with options in place of what it asks for.
pub(crate) const AUTHORITY: &str = "
openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout ca.key -out ca.crt -subj '/CN=My CA'
issue() { # NAME [OPTIONS]: a certificate of version 1, unless there are extensions
  name=$1; shift
  [ -e $name.key ] || openssl genrsa -out $name.key 2048
  openssl req -new -key $name.key -out $name.csr -subj \"/CN=$name\"
  openssl x509 -req -in $name.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out $name.crt -days 30 \"$@\"
}
with() { printf '%s\\n' \"$@\" > extensions; echo extensions; }
";

impl Openssl {
    /// `None` where the program is not installed, or makes no certificates of version 1 any more.
    /// The test is then left out.
    pub(crate) fn new(folder: &Path) -> Option<Self> {
        test_kit::program("openssl")?;
        let this = Self { folder: folder.to_owned() };
        let probe = "
            openssl req -new -nodes -newkey rsa:2048 -keyout probe.key -out probe.csr -subj /CN=probe
            openssl x509 -req -in probe.csr -signkey probe.key -out probe.crt
            openssl x509 -in probe.crt -noout -text | grep -q 'Version: 1 '";
        if this.try_run(probe).is_err() {
            test_kit::left_out("an openssl before 3.2, which makes certificates of version 1");
            return None;
        }
        Some(this)
    }

    /// Runs lines of a shell, and gives what they print.
    ///
    /// # Panics
    /// One fails.
    pub(crate) fn run(&self, lines: &str) -> String {
        self.try_run(lines).unwrap_or_else(|error| panic!("{lines}\n{error}"))
    }

    fn try_run(&self, lines: &str) -> Result<String, String> {
        let mut shell = Command::new("sh");
        let output = shell.args(["-ec", lines]).current_dir(&self.folder).output();
        let output = output.map_err(|error| error.to_string())?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }
}
