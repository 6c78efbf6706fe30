//! EST with brokers as processes, and `openssl` and `curl` as the device.

mod bad_input;
mod decisions;
mod devices;
mod files;
mod single_use;
mod time;

use std::net::SocketAddr;
use std::path::PathBuf;

use broker_config::{CertificateSource, Enrolment, EnrolmentLimits, RawConfig, RawProvider};
use test_kit::Openssl;

use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::node::policy;
use crate::support::policy::permissions;

/// A token that is valid for any name.
const TOKEN: &str = "0123456789abcdef-any";
const WITH_TOKEN: &str = "-u :0123456789abcdef-any";

/// Functions of the shell: a CA, a key with its request, and a certificate signed by hand.
const FUNCTIONS: &str = r#"
EC='-newkey ec -pkeyopt ec_paramgen_curve:P-256'
ca() {
  openssl req -x509 -new -nodes $EC -keyout $1.key -out $1.crt -subj "/CN=$1" -days ${2:-365}
}
request() { # FILE NAME [OPTIONS]
  file=$1; name=$2; shift 2; [ $# -gt 0 ] || set -- $EC
  openssl req -new -nodes "$@" -keyout $file.key -out $file.pem -subj "/CN=$name"
  openssl req -in $file.pem -outform DER -out $file.der
  openssl base64 -in $file.der -out $file.b64
}
sign() { openssl x509 -req -in $1.pem -CA $2.crt -CAkey $2.key -days 30 -out $1.crt; }
"#;

/// The directory with the CAs, tokens and device files.
struct Directory(Openssl);

impl Directory {
    fn new() -> Option<Self> {
        if !test_kit::has(&["openssl", "curl"]) {
            return None;
        }
        let dir = Self(Openssl::with_words(FUNCTIONS));
        dir.run(&format!("ca enrolment; ca factory; echo '{TOKEN} name=*' > tokens"));
        Some(dir)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path(name)
    }

    fn read(&self, name: &str) -> String {
        self.0.text(name)
    }

    fn run(&self, lines: &str) -> String {
        self.0.run(lines)
    }

    /// Serves enrolment, and admits its certificates to the group `pumps`.
    fn configure(&self, raw: &mut RawConfig) {
        raw.enrolment = Some(Enrolment {
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            ca_certificate: self.path("enrolment.crt"),
            ca_key: self.path("enrolment.key"),
            previous_ca_file: None,
            token_file: Some(self.path("tokens")),
            factory_ca_file: Some(self.path("factory.crt")),
            factory_crl_file: None,
            names: Vec::new(),
            lifetime_seconds: 86_400,
            line_breaks: None,
            proxy_protocol: false,
            trusted_proxies: Default::default(),
            limits: EnrolmentLimits { per_name_per_hour: 100_000, ..EnrolmentLimits::default() },
        });
        let ca = CertificateSource { ca_file: self.path("enrolment.crt"), ..Default::default() };
        raw.authentication = vec![RawProvider {
            name: "enrolment".into(),
            groups: vec!["pumps".into()],
            certificates: Some(ca),
            ..RawProvider::default()
        }];
    }

    /// Calls the endpoint at `address`, verified against `server.crt`.
    fn curl(&self, address: &str, operation: &str, options: &str) -> Answer {
        let status = self.run(&format!(
            ": > body; curl -sS --noproxy '*' --cacert server.crt -D head -o body \
             -w '%{{http_code}}' {options} https://{address}/.well-known/est/{operation}"
        ));
        Answer { status: status.parse().unwrap(), head: self.read("head"), body: self.read("body") }
    }
}

#[derive(Debug)]
struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Answer {
    #[track_caller]
    fn is(&self, status: u16, text: &str) {
        assert!(self.status == status && self.body.contains(text), "{status} {text:?}: {self:?}");
    }
}

/// A cluster of one broker with enrolment.
struct Site {
    broker: Broker,
    dir: Directory,
    address: String,
}

impl Site {
    fn new() -> Option<Self> {
        Some(Self::with(Directory::new()?, |_| {}))
    }

    fn with(dir: Directory, change: impl Fn(&mut RawConfig)) -> Self {
        let mut brokers = Broker::cluster_with(1, |raw| {
            dir.configure(raw);
            change(raw);
        });
        let broker = brokers.remove(0);
        broker.change_policy(&policy(&["pump"]), &permissions(&["pump"]));
        broker.until_enforced(&permissions(&["pump"]).revision().to_string());
        broker.process.listener("secure");
        std::fs::write(dir.path("server.crt"), broker.pki.root_pem()).unwrap();
        let line = broker.process.log("serving enrolment");
        Self { address: line["address"].as_str().unwrap().to_owned(), broker, dir }
    }

    fn curl(&self, operation: &str, options: &str) -> Answer {
        self.dir.curl(&self.address, operation, options)
    }

    /// Sends the request `file.b64`, and stores the certificate as `file.crt`.
    fn ask(&self, operation: &str, file: &str, credentials: &str) -> Answer {
        let body = format!("-H 'Content-Type: application/pkcs10' --data-binary @{file}.b64");
        let answer = self.curl(operation, &format!("{credentials} {body}"));
        if answer.status == 200 {
            self.store(file);
        }
        answer
    }

    fn store(&self, file: &str) {
        let print = "openssl base64 -d -in body | openssl pkcs7 -inform DER -print_certs";
        self.dir.run(&format!("{print} -out {file}.crt"));
    }

    fn enrol(&self, file: &str, credentials: &str) -> Answer {
        self.ask("simpleenroll", file, credentials)
    }

    fn reenrol(&self, file: &str, credentials: &str) -> Answer {
        self.ask("simplereenroll", file, credentials)
    }

    /// Logs in over MQTT with `file.crt`. The error is the reason code.
    fn log_in(&self, file: &str) -> Result<Client, u8> {
        let read = |ending: &str| self.dir.read(&format!("{file}.{ending}"));
        let tls = self.broker.pki.showing(read("crt"), read("key"));
        let mut client = Client::secure(self.broker.process.listener("secure"), &tls);
        match client.connect(file, None, b"") {
            0 => Ok(client),
            code => Err(code),
        }
    }

    fn requests(&self, result: &str) -> u64 {
        self.broker.metric(&format!("enrolment_requests_total{{result=\"{result}\"}}"))
    }
}

/// The curl options that present `file.crt`.
fn showing(file: &str) -> String {
    format!("--cert {file}.crt --key {file}.key")
}
