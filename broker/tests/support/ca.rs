//! A company's CA, run by the `openssl` program: certificates, revocation lists and OCSP responses.

use std::path::PathBuf;
use std::process::Command;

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

/// What the lines of a test may call.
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

/// A CA called `Works`, in a folder of its own.
pub(crate) struct Ca {
    folder: tempfile::TempDir,
}

impl Ca {
    /// Makes the CA, and runs `lines`.
    pub(crate) fn new(lines: &str) -> Self {
        let ca = Self { folder: tempfile::tempdir().unwrap() };
        ca.run(&format!("{SETUP}{lines}"));
        ca
    }

    /// Runs lines of a shell, and gives what they print.
    pub(crate) fn run(&self, lines: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{WORDS}{lines}")]).current_dir(self.folder.path());
        let output = shell.output().unwrap();
        assert!(output.status.success(), "{lines}\n{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.path(name)).unwrap()
    }

    /// The response of `openssl ocsp` to a request, valid for an hour and signed by `signer`.
    pub(crate) fn respond(&self, request: &[u8], signer: &str) -> Vec<u8> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("request"), request).unwrap();
        self.run(&format!(
            "openssl ocsp -index index -CA ca.crt -rsigner {signer}.crt -rkey {signer}.key -nmin 60 \
             -reqin {0}/request -respout {0}/response",
            folder.path().display()
        ));
        std::fs::read(folder.path().join("response")).unwrap()
    }
}
