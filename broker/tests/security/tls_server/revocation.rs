//! Background refresh of CRLs, OCSP responses and staples, with a mock clock.

use std::sync::Arc;

use broker_admin_api::RevocationCheck;
use broker_config::ClientCertificates;
use broker_tls::{TlsClock as _, TlsStore, start_revocation_checks};
use rustls::CertificateError::{self, ExpiredRevocationList, NotValidYet, Revoked};
use rustls::version::TLS13;
use test_kit::Openssl;
use test_kit::certificates::{ALWAYS, DAY, HOUR, Leaf, der, params};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use super::rig::{Files, Trusted as _, listener, shake};
use crate::support::clock::Clock;
use crate::support::eventually;
use crate::support::revocation_server::{Server, Serves};

/// A store whose tasks run until it is dropped.
struct Running {
    store: Arc<TlsStore>,
    _tasks: JoinSet<()>,
    _runtime: Runtime,
    files: Files,
}

impl Running {
    fn new(files: Files, lines: &str) -> Self {
        let store = Arc::new(files.alone(lines).unwrap());
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let mut tasks = JoinSet::new();
        runtime
            .block_on(async { start_revocation_checks(&mut tasks, &store, &files.path("data")) });
        Self { store, _tasks: tasks, _runtime: runtime, files }
    }

    /// Why a handshake with this certificate fails.
    fn refusal(&self, device: &Leaf) -> Option<CertificateError> {
        let asking = self.store.listener(0, ClientCertificates::Required).unwrap();
        match shake(asking, &self.files.root.client(&TLS13, Some(device)), "localhost").err()? {
            rustls::Error::InvalidCertificate(error) => Some(error),
            other => panic!("{other}"),
        }
    }

    /// Whether the workers close its connections.
    fn closes(&self, device: &Leaf) -> bool {
        self.store.revoked().listed().refuses(&[der(&device.alone)])
    }

    fn checks(&self) -> Vec<RevocationCheck> {
        self.store.status().revocation_checks
    }

    /// The OCSP response that a client gets which asks for this name.
    fn staple(&self, name: &'static str) -> Option<Vec<u8>> {
        let client = self.files.root.client(&TLS13, None);
        let mut client = rustls::ClientConnection::new(client, name.try_into().unwrap()).unwrap();
        let (mut hello, mut acceptor) = (Vec::new(), rustls::server::Acceptor::default());
        client.write_tls(&mut hello).unwrap();
        acceptor.read_tls(&mut &hello[..]).unwrap();
        let accepted = acceptor.accept().ok().flatten().unwrap();
        listener(&self.store).cert_resolver.resolve(accepted.client_hello()).unwrap().ocsp.clone()
    }
}

fn device(files: &Files, serial: u64) -> Leaf {
    let mut params = params(&["device"], ALWAYS);
    params.serial_number = Some(serial.into());
    files.root.issue(&params)
}

/// The root's list of the serial numbers from 1 to `count`.
fn list(files: &Files, count: u64, dates: (i64, i64)) -> Vec<u8> {
    files.root.list(count, 1..=count, dates).der().to_vec()
}

/// A certificate of the `openssl` program, followed by its CA's.
fn leaf_of(ca: &Openssl, name: &str) -> Leaf {
    let (alone, key) = (ca.text(&format!("{name}.crt")), ca.text(&format!("{name}.key")));
    Leaf { chain: format!("{alone}{}", ca.text("ca.crt")), alone, key }
}

fn files_of_today() -> Files {
    let mut files = Files::new();
    files.clock = Arc::new(Clock::of_today());
    files
}

#[test]
fn a_list_goes_stale_at_its_next_update_and_is_fetched_until_a_new_one_comes() {
    for (when_stale, refusal) in [("keep", None), ("refuse", Some(ExpiredRevocationList))] {
        let files = Files::new();
        let [lost, later, good] = [1, 2, 3].map(|serial| device(&files, serial));
        let server = Server::new(Serves::Page(200, list(&files, 1, (0, DAY))));
        let url = server.url();
        let lines =
            format!("[tls.client_revocation]\ncrl_urls = ['{url}']\nwhen_stale = '{when_stale}'");
        let broker = Running::new(files, &lines);
        eventually("the first list", || broker.closes(&lost));
        server.set(Serves::Nothing);
        for (now, is_stale) in [(DAY, false), (DAY + 1, true)] {
            broker.files.clock.set(now);
            assert_eq!(broker.checks()[0].stale.is_some(), is_stale);
            assert_eq!(broker.refusal(&good), refusal.clone().filter(|_| is_stale));
            assert_eq!(broker.refusal(&lost), Some(Revoked));
        }
        server.set(Serves::Page(200, list(&broker.files, 2, (DAY, ALWAYS.1))));
        eventually("the next list", || {
            broker.files.clock.advance(HOUR);
            broker.closes(&later)
        });
        assert_eq!((broker.checks().remove(0).stale, broker.refusal(&good)), (None, None));
    }
}

#[test]
fn a_device_that_is_not_valid_yet_on_a_clock_an_hour_behind_comes_in_at_its_time() {
    let broker = Running::new(Files::new(), "");
    let device = broker.files.root.localhost((0, DAY));
    for now in [-HOUR, -1] {
        broker.files.clock.set(now);
        assert!(matches!(broker.refusal(&device), Some(NotValidYet)));
    }
    broker.files.clock.set(0);
    assert_eq!(broker.refusal(&device), None);
}

#[test]
fn a_known_device_is_asked_about_again_at_the_responder_in_its_certificate() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let server = Server::new(Serves::Nothing);
    let lines = format!("issue plain; issue lost 'authorityInfoAccess=OCSP;URI:{}'", server.url());
    let ca = Arc::new(Openssl::works(&lines));
    server.set(Serves::Ocsp(Arc::clone(&ca), "ca"));
    let files = files_of_today();
    std::fs::copy(ca.path("ca.crt"), files.path("client-ca.crt")).unwrap();
    let lines = "[tls.client_revocation.ocsp]\nurl_from_certificate = true\nrefresh_seconds = 600";
    let broker = Running::new(files, lines);
    let [plain, lost] = ["plain", "lost"].map(|name| leaf_of(&ca, name));
    assert_eq!([broker.refusal(&plain), broker.refusal(&lost)], [None, None]);
    let counts = || broker.store.ocsp_counts()[0].1;
    eventually("the first answer", || counts().good == 1);
    ca.run("revoke lost");
    broker.files.clock.set(599);
    assert_eq!((counts().entries, counts().waiting), (1, 0));
    broker.files.clock.set(600);
    eventually("the second answer", || broker.closes(&lost));
    assert_eq!([broker.refusal(&plain), broker.refusal(&lost)], [None, Some(Revoked)]);
    assert_eq!((counts().good, counts().revoked), (1, 1));
}

#[test]
fn each_named_certificate_has_its_own_staple_until_that_ends() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Arc::new(Openssl::works("issue main; issue old subjectAltName=DNS:old.example"));
    let server = Server::new(Serves::Ocsp(Arc::clone(&ca), "ca"));
    let files = files_of_today();
    files.put("tls", &leaf_of(&ca, "main"));
    files.put("old", &leaf_of(&ca, "old"));
    let lines = format!(
        "[tls.ocsp_stapling]\nurl = '{}'\n\
         [[tls.named_certificates]]\ncertificate = '@/old.crt'\nkey = '@/old.key'",
        server.url()
    );
    let broker = Running::new(files, &lines);
    let all = [("localhost", "1000"), ("old.example", "1001")];
    for (name, serial) in all {
        std::fs::write(ca.path("staple"), eventually(name, || broker.staple(name))).unwrap();
        let text = ca.run("openssl ocsp -respin staple -resp_text -noverify");
        assert!(
            text.contains(&format!("Serial Number: {serial}\n    Cert Status: good")),
            "{text}"
        );
    }
    server.set(Serves::Nothing);
    let clock = &broker.files.clock;
    for ((name, _), check) in all.into_iter().zip(broker.checks()) {
        clock.advance(check.next_update.unwrap() - clock.unix());
        assert!(broker.staple(name).is_some(), "{name}");
        clock.advance(1);
        assert_eq!(broker.staple(name), None, "{name}");
    }
    eventually("the alarms", || broker.checks().iter().all(|one| one.stale.is_some()));
}

#[test]
fn a_list_of_100_000_entries_refuses_its_first_and_its_last_and_no_other() {
    let files = Files::new();
    std::fs::write(files.path("ca.crl"), list(&files, 100_000, ALWAYS)).unwrap();
    let [first, last, good] = [1, 100_000, 100_001].map(|serial| device(&files, serial));
    let broker = Running::new(files, "client_crl = '@/ca.crl'");
    assert_eq!(broker.checks()[0].revoked, 100_000);
    eventually("the workers know it", || broker.closes(&last));
    for (device, is_revoked) in [(&first, true), (&last, true), (&good, false)] {
        assert_eq!(broker.refusal(device), is_revoked.then_some(Revoked));
        assert_eq!(broker.closes(device), is_revoked);
    }
}
