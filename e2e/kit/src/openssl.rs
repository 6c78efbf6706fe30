//! Generates certificates, CRLs and OCSP responses with the `openssl` tool.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{left_out, program};

const SETUP: &str = r#"
touch index; echo 1000 > serial; echo 01 > number
cat > ca.conf <<END
[ca]
default_ca = a
[a]
database = index
new_certs_dir = .
serial = serial
crlnumber = number
certificate = ca.crt
private_key = ca.key
default_md = sha256
default_days = 30
unique_subject = no
policy = any
[any]
commonName = supplied
[part]
issuingDistributionPoint = critical,@point
[point]
fullname = URI:http://ca.example/1.crl
[delta]
2.5.29.27 = critical,DER:02:01:01
END
openssl req -new -x509 $KEY -days 60 -keyout ca.key -out ca.crt -subj /CN=Works
"#;

/// Shell functions that test scripts can call in the directory of the CA `Works`.
const WORDS: &str = r#"
KEY="-nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
issue() { # NAME [EXTENSION...]
  name=$1; shift
  printf '%s\n' basicConstraints=CA:FALSE "$@" > $name.ext
  openssl req -new $KEY -keyout $name.key -out $name.csr -subj /CN=$name
  openssl ca -config ca.conf -batch -notext -in $name.csr -out $name.crt -extfile $name.ext
}
revoke() { openssl ca -config ca.conf -revoke $1.crt; }
list() { # NAME [OPTION...]: NAME.pem and NAME.der
  name=$1; shift
  openssl ca -config ca.conf -gencrl -crldays 2 -out $name.pem "$@"
  openssl crl -in $name.pem -outform der -out $name.der
}
at() { date -u -d "$1" +%Y%m%d%H%M%SZ; }
"#;

/// The commands with which Mosquitto users create a CA.
///
/// Source: mosquitto-tls(7), with options instead of interactive prompts.
const AUTHORITY: &str = "
openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout ca.key -out ca.crt -subj '/CN=My CA'
issue() { # NAME [OPTIONS]: a certificate of version 1, unless there are extensions
  name=$1; shift
  [ -e $name.key ] || openssl genrsa -out $name.key 2048
  openssl req -new -key $name.key -out $name.csr -subj \"/CN=$name\"
  openssl x509 -req -in $name.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out $name.crt -days 30 \"$@\"
}
with() { printf '%s\\n' \"$@\" > extensions; echo extensions; }
";

/// A directory in which a shell runs `openssl`.
pub struct Openssl {
    dir: PathBuf,
    /// Functions of the shell that all lines may call.
    words: &'static str,
    _temporary: Option<tempfile::TempDir>,
}

impl Openssl {
    /// An empty directory whose scripts can call these shell functions.
    pub fn with_words(words: &'static str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary folder");
        Self { dir: dir.path().to_owned(), words, _temporary: Some(dir) }
    }

    /// Makes a company's CA called `Works`, and runs `lines`.
    pub fn works(lines: &str) -> Self {
        let this = Self::with_words(WORDS);
        this.run(&format!("{SETUP}{lines}"));
        this
    }

    /// Creates the CA from Mosquitto's manual, and runs `lines`. Skips the test if `openssl` is
    /// missing or no longer creates version 1 certificates.
    pub fn as_for_mosquitto(lines: &str) -> Option<Self> {
        Self::with_words("").with_authority(lines)
    }

    /// The same in this directory.
    pub fn as_for_mosquitto_in(dir: &Path, lines: &str) -> Option<Self> {
        Self { dir: dir.to_owned(), words: "", _temporary: None }.with_authority(lines)
    }

    fn with_authority(self, lines: &str) -> Option<Self> {
        program("openssl")?;
        let probe = "
            openssl req -new -nodes -newkey ed25519 -keyout probe.key -out probe.csr -subj /CN=probe
            openssl x509 -req -in probe.csr -signkey probe.key -out probe.crt
            openssl x509 -in probe.crt -noout -text | grep -q 'Version: 1 '";
        if self.try_run(probe).is_err() {
            left_out("an openssl before 3.2, which makes certificates of version 1");
            return None;
        }
        self.run(&format!("{AUTHORITY}{lines}"));
        Some(self)
    }

    /// Runs lines of a shell, and returns what they print. Panics if one fails.
    pub fn run(&self, lines: &str) -> String {
        self.try_run(lines).unwrap_or_else(|error| panic!("{lines}\n{error}"))
    }

    fn try_run(&self, lines: &str) -> Result<String, String> {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{}{lines}", self.words)]).current_dir(&self.dir);
        crate::outcome(&mut shell)
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The path of one of its files.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// The content of one of its files.
    pub fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// The same as text.
    pub fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(&self.read(name)).into_owned()
    }

    /// The response of `openssl ocsp` to a request, valid for an hour and signed by `signer`.
    pub fn respond(&self, request: &[u8], signer: &str) -> Vec<u8> {
        let dir = tempfile::tempdir().expect("a temporary file");
        std::fs::write(dir.path().join("request"), request).expect("a temporary file");
        self.run(&format!(
            "openssl ocsp -index index -CA ca.crt -rsigner {signer}.crt -rkey {signer}.key -nmin 60 \
             -reqin {0}/request -respout {0}/response",
            dir.path().display()
        ));
        std::fs::read(dir.path().join("response")).expect("a temporary file")
    }
}
