//! The enrolment endpoint in-process, with a mock clock.

use std::net::SocketAddr;
use std::sync::Arc;

use broker_cluster::inter_thread::{ReadinessGateHandle, ReadinessGateState};
use broker_config::Config;
use broker_services::enrolment::Endpoint;
use broker_tls::{TlsFiles, TlsStore};
use test_kit::Openssl;
use test_kit::certificates::{ALWAYS, HOUR, Leaf, params, tls_client};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use super::{Answer, Directory, WITH_TOKEN, showing};
use crate::support::client::Client;
use crate::support::clock::Clock;

/// An endpoint that serves until it is dropped.
struct Running {
    address: SocketAddr,
    clock: Arc<Clock>,
    store: Arc<TlsStore>,
    _tasks: JoinSet<()>,
    _runtime: Runtime,
    dir: Directory,
}

impl Running {
    /// Adds `lines` to `[enrolment]`. `@` expands to the directory.
    fn new(dir: Directory, lines: &str) -> Self {
        Leaf::self_signed(&params(&["localhost", "127.0.0.1"], ALWAYS))
            .write(dir.0.dir(), "server");
        let text = format!(
            "data_dir = 'd'\n[policy]\n[[listeners]]\nname = 'a'\nprotocol = 'mqtt'\nport = 1883\n\
             acknowledge_plaintext = true\n\
             [tls]\nserver_certificate = '@/server.crt'\nserver_key = '@/server.key'\n\
             [enrolment]\nlisten = '127.0.0.1:0'\nca_certificate = '@/enrolment.crt'\n\
             ca_key = '@/enrolment.key'\ntoken_file = '@/tokens'\n\
             factory_ca_file = '@/factory.crt'\n{lines}"
        );
        let config = Config::parse(&text.replace('@', dir.0.dir().to_str().unwrap())).unwrap();
        let files =
            TlsFiles::new(config.tls.as_ref(), None, "alone").unwrap().with_provider_cas(&config);
        let clock = Arc::new(Clock::of_today());
        let store = Arc::new(TlsStore::load_with_clock(files, clock.clone()).unwrap());
        let (handle, gate) = ReadinessGateHandle::closed("starting");
        handle.set(ReadinessGateState::Open);
        let (runtime, mut tasks) = (Builder::new_current_thread().build().unwrap(), JoinSet::new());
        let endpoint = Endpoint::open(&config, &store).unwrap().unwrap();
        let address =
            runtime.block_on(async { endpoint.start(&mut tasks, &store, &gate, None) }).unwrap();
        Self { address, clock, store, _tasks: tasks, _runtime: runtime, dir }
    }

    /// Sends the request `d.b64` at this second of the clock.
    fn enrol_at(&self, now: i64, credentials: &str) -> Answer {
        self.clock.set(now);
        let options = format!("{credentials} --max-time 60 -d @d.b64");
        self.dir.curl(&self.address.to_string(), "simpleenroll", &options)
    }

    /// A connection that holds a permit but sends no request.
    fn silent(&self) -> Client {
        Client::secure(self.address, &tls_client(&self.dir.0.read("server.crt"), None).unwrap())
    }
}

#[test]
fn rate_limits_reset_at_the_announced_second() {
    let Some(dir) = Directory::new() else { return };
    dir.run("request d d-1");
    let limits = "limits = { per_name_per_hour = 1, failures_per_address_per_minute = 1 }";
    let site = Running::new(dir, limits);
    site.enrol_at(0, "-u :a-mistyped-token").is(401, "unknown token");
    site.enrol_at(59, WITH_TOKEN).is(429, "too many invalid tokens");
    site.enrol_at(60, WITH_TOKEN).is(200, "");
    let early = site.enrol_at(HOUR + 59, WITH_TOKEN);
    early.is(429, "too many certificates");
    assert!(early.head.contains("Retry-After: 1\r\n"), "{early:?}");
    site.enrol_at(HOUR + 60, WITH_TOKEN).is(200, "");
}

#[test]
fn a_factory_certificate_and_the_ca_are_accepted_only_within_their_validity_period() {
    let Some(dir) = Directory::new() else { return };
    dir.run("request d d-1; sign d factory");
    let site = Running::new(dir, "");
    site.enrol_at(-HOUR, &showing("d")).is(403, "is not valid until");
    site.enrol_at(0, &showing("d")).is(200, "");
    site.enrol_at(31 * 24 * HOUR, &showing("d")).is(403, "expired at");
    site.enrol_at(366 * 24 * HOUR, WITH_TOKEN).is(503, "CA has expired");
}

#[test]
fn a_silent_connection_is_evicted_for_a_device_and_otherwise_times_out() {
    let Some(dir) = Directory::new() else { return };
    dir.run("request d d-1");
    let site = Running::new(dir, "limits.connections = 1");
    let mut silent = site.silent();
    site.enrol_at(10, WITH_TOKEN).is(200, "");
    silent.until_closed();
    let mut silent = site.silent();
    site.clock.advance(30);
    silent.until_closed();
}

#[test]
fn a_stale_factory_crl_refuses_all_and_raises_the_alarm() {
    let Some(dir) = Directory::new() else { return };
    let works = Openssl::works("issue d-1; issue d-2; revoke d-2; list a");
    let works = works.path("").display().to_string();
    dir.run(&format!("cp {works}/d-* {works}/a.pem .; cp {works}/ca.crt factory.crt"));
    dir.run("request d d-1");
    let site = Running::new(dir, "factory_crl_file = '@/a.pem'");
    let check = || site.store.status().revocation_checks.remove(0);
    site.enrol_at(0, &showing("d-1")).is(200, "");
    site.enrol_at(0, &showing("d-2")).is(403, "or is revoked");
    assert_eq!((&*check().scope, check().revoked, check().stale), ("enrolment", 1, None));
    site.enrol_at(49 * HOUR, &showing("d-1")).is(403, "no current CRL");
    assert!(check().stale.unwrap().contains("all certificates from this CA are refused"));
}
