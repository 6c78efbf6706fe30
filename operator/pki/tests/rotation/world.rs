//! Test fixture: Secrets, three brokers, a device and a stateless operator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use operator_pki::{
    Authority, Broker, BrokerTlsState, CaSecrets, CaSpec, CaStage, CertificateFacts, Counters,
    LeafRequest, Phase, Progress, Purpose, RotationInputs, SecretData, Source, advance_rotation,
    ensure_leaf, reconcile_authority, trust_digest,
};
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::server::WebPkiClientVerifier;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use test_kit::certificates::provider;

pub(crate) const DAY: SignedDuration = SignedDuration::from_hours(24);
const LIFETIME: Duration = Duration::from_hours(90 * 24);
const HOST: &str = "fleet.iot.svc";

pub(crate) fn start() -> Timestamp {
    "2026-11-22T10:00:00Z".parse().unwrap()
}

type Secrets = BTreeMap<String, SecretData>;

pub(crate) fn text(secrets: &Secrets, secret: &str, entry: &str) -> String {
    String::from_utf8(secrets[secret][entry].clone()).unwrap()
}

pub(crate) fn count(pem: &str) -> usize {
    pem.matches("BEGIN CERTIFICATE").count()
}

/// Aborts a reconcile after a write.
struct Killed;

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) now: Timestamp,
    pub(crate) given: Option<SecretData>,
    /// The server names passed to the CA.
    pub(crate) server_names: Vec<String>,
    pub(crate) counters: Counters,
    pub(crate) trusted_root: Option<String>,
    pub(crate) retire: Vec<String>,
    pub(crate) is_bootstrapped: bool,
    pub(crate) secrets: Secrets,
    /// The Secrets as each broker has loaded them.
    pub(crate) loaded: Vec<Secrets>,
    /// A broker that neither loads nor answers.
    pub(crate) silent: Option<usize>,
    /// A device's credentials, which it never updates itself. `None` if not tracked.
    pub(crate) device: Option<SecretData>,
    pub(crate) problem: Option<String>,
    pub(crate) phases: Vec<Phase>,
    pub(crate) authority: Option<Authority>,
    /// Selects the next actor.
    pub(crate) seed: u64,
}

impl World {
    /// No cluster yet.
    pub(crate) fn empty(given: Option<SecretData>) -> Self {
        Self {
            now: start(),
            given,
            server_names: vec![HOST.to_owned(), "127.0.0.1".to_owned()],
            counters: Counters::default(),
            trusted_root: None,
            retire: Vec::new(),
            is_bootstrapped: false,
            secrets: Secrets::new(),
            loaded: Vec::new(),
            silent: None,
            device: None,
            problem: None,
            phases: Vec::new(),
            authority: None,
            seed: 1,
        }
    }

    pub(crate) fn founded(given: Option<SecretData>) -> Self {
        Self::empty(given).found()
    }

    pub(crate) fn found(mut self) -> Self {
        while self.pass().is_err() {}
        self.loaded = vec![self.secrets.clone(); 3];
        self.device.get_or_insert_with(|| self.secrets["user"].clone());
        self.is_bootstrapped = true;
        self
    }

    pub(crate) fn authority(&self) -> &Authority {
        self.authority.as_ref().unwrap()
    }

    /// The IDs of the CAs in this stage.
    pub(crate) fn ids(&self, standing: CaStage) -> Vec<String> {
        let listed = self.authority().list_cas().into_iter();
        listed.filter(|ca| ca.stage == standing).map(|ca| ca.id).collect()
    }

    pub(crate) fn bundle(&self) -> String {
        text(&self.secrets, "bundle", "ca.crt")
    }

    /// One event: the operator's next write, or a broker that loads its files.
    pub(crate) fn step(&mut self) {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        match usize::try_from((self.seed >> 33) % 8).unwrap() {
            broker @ 0..3 => self.load(broker),
            _ => drop(self.pass()),
        }
        self.check();
    }

    /// Runs until the operator and all brokers are idle.
    pub(crate) fn settle(&mut self) -> Progress {
        for _ in 0..1_000 {
            let mut answering =
                self.loaded.iter().enumerate().filter(|(at, _)| Some(*at) != self.silent);
            if answering.all(|(_, loaded)| *loaded == self.secrets) {
                match self.pass() {
                    Ok(progress) => return progress,
                    Err(Killed) => self.check(),
                }
            }
            self.step();
        }
        panic!("the rotation does not come to rest");
    }

    /// Advances time, renewing the leaf certificates and the device's certificate.
    pub(crate) fn wait(&mut self, days: i32) -> Progress {
        self.device = None;
        self.now += DAY * days;
        while self.pass().is_err() {}
        self.loaded = vec![self.secrets.clone(); 3];
        self.settle()
    }

    fn load(&mut self, broker: usize) {
        if self.silent != Some(broker) {
            self.loaded[broker] = self.secrets.clone();
        }
    }

    fn write(&mut self, name: &str, data: SecretData) -> Result<(), Killed> {
        match self.secrets.insert(name.to_owned(), data.clone()) {
            Some(before) if before == data => Ok(()),
            _ => Err(Killed),
        }
    }

    fn leaf(
        &mut self,
        authority: &Authority,
        name: &str,
        wanted: &LeafRequest,
    ) -> Result<String, Killed> {
        let leaf = ensure_leaf(self.secrets.get(name), authority, wanted, self.now).unwrap();
        self.write(name, leaf.value().secret_data())?;
        Ok(leaf.into_value().pair.certificate)
    }

    pub(crate) fn keep(&self) -> Result<operator_pki::ReconciledCa, operator_pki::PkiError> {
        let [managed, active_external, admin] =
            ["ca", "in-force", "admin"].map(|name| self.secrets.get(name));
        let desired = CaSpec {
            cluster_name: "fleet",
            cluster_id: "id",
            server_names: &self.server_names,
            source: self.given.as_ref().map_or(Source::Own, Source::Given),
            counters: self.counters,
            retire: &self.retire,
            is_bootstrapped: self.is_bootstrapped,
            in_use: operator_pki::CasInUse::default(),
        };
        reconcile_authority(CaSecrets { managed, active_external, admin }, &desired, self.now)
    }

    /// Runs a reconcile up to its first write.
    fn pass(&mut self) -> Result<Progress, Killed> {
        let kept = self.keep().unwrap();
        self.problem = kept.problem.map(|problem| problem.to_string());
        let (authority, home) =
            (kept.authority, if self.given.is_some() { "in-force" } else { "ca" });
        self.write(home, authority.secret_data())?;
        self.authority = Some(authority.clone());
        if self.given.is_none() && self.secrets.remove("in-force").is_some() {
            return Err(Killed);
        }
        let host = || vec![HOST.to_owned()];
        let server = LeafRequest::server("fleet", host(), LIFETIME);
        let mut leaves = vec![self.leaf(&authority, "server", &server)?];
        for name in ["peer-0", "peer-1", "peer-2"] {
            leaves.push(self.leaf(
                &authority,
                name,
                &LeafRequest::peer(name, "id", host(), LIFETIME),
            )?);
        }
        leaves.push(self.leaf(&authority, "admin", &LeafRequest::admin("operator", LIFETIME))?);
        self.write("bundle", [("ca.crt".into(), authority.root_bundle_pem().into_bytes())].into())?;
        self.leaf(&authority, "user", &LeafRequest::client("pump", LIFETIME))?;
        let trust = [Purpose::Client, Purpose::Admin]
            .map(|purpose| (purpose.to_string(), authority.trust_bundle_pem(purpose).into_bytes()));
        self.write("trust", trust.into())?;
        let brokers: Vec<Broker> = (0..self.loaded.len()).map(|at| self.report(at)).collect();
        let facts = RotationInputs {
            brokers: &brokers,
            leaves: Some(&leaves),
            leaf_lifetime_max: LIFETIME,
            trusted_root: self.trusted_root.as_deref(),
            counters: self.counters,
        };
        let progress = advance_rotation(&authority, &facts, self.now).unwrap();
        if self.phases.last() != Some(&progress.phase) {
            self.phases.push(progress.phase);
        }
        if let Some((after, _)) = &progress.step {
            self.write(home, after.secret_data())?;
        }
        Ok(progress)
    }

    fn report(&self, at: usize) -> Broker {
        let (loaded, peer) = (&self.loaded[at], format!("peer-{at}"));
        let fingerprint = |name: &str| {
            Some(CertificateFacts::from_pem(&loaded[name]["tls.crt"]).unwrap().fingerprint)
        };
        let seen = BrokerTlsState {
            server: fingerprint("server"),
            peer: fingerprint(&peer),
            client_trust: Some(trust_digest(&text(loaded, "trust", "client"))),
            admin_trust: Some(trust_digest(&text(loaded, "trust", "admin"))),
            peer_trust: Some(trust_digest(&text(loaded, &peer, "ca.crt"))),
            ..BrokerTlsState::default()
        };
        Broker { name: format!("fleet-{at}"), tls_state: (self.silent != Some(at)).then_some(seen) }
    }

    /// Checks mutual trust, with both the loaded files and those that a restart would load.
    fn check(&self) {
        let running = self.loaded.iter().enumerate();
        let brokers: Vec<_> = running.chain((0..3).map(|at| (at, &self.secrets))).collect();
        let mut pairs = Vec::new();
        for (at, files) in &brokers {
            for (other, others) in &brokers {
                let trust = &files[&format!("peer-{at}")]["ca.crt"];
                pairs.push(("a peer", trust, &others[&format!("peer-{other}")]["tls.crt"]));
            }
            pairs.push((
                "the operator",
                &files["trust"]["admin"],
                &self.secrets["admin"]["tls.crt"],
            ));
            for device in self.device.iter().chain([&self.secrets["user"]]) {
                pairs.push(("a device", &files["trust"]["client"], &device["tls.crt"]));
            }
            let holders = ["admin", "bundle", "user"].map(|name| &self.secrets[name]);
            for holder in holders.into_iter().chain(&self.device) {
                pairs.push(("a broker", &holder["ca.crt"], &files["server"]["tls.crt"]));
            }
        }
        pairs.sort();
        pairs.dedup();
        for (who, trust, chain) in pairs {
            let is_accepted = match who {
                "a broker" => self.accepts_server(trust, chain),
                _ => self.accepts_client(trust, chain),
            };
            assert!(is_accepted, "{who} is refused after {:?}", self.phases);
        }
    }

    fn time(&self) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(self.now.as_second().try_into().unwrap()))
    }

    pub(crate) fn accepts_client(&self, trust: &[u8], chain: &[u8]) -> bool {
        let verifier = WebPkiClientVerifier::builder_with_provider(store(trust), provider());
        let chain = certificates(chain);
        verifier.build().unwrap().verify_client_cert(&chain[0], &chain[1..], self.time()).is_ok()
    }

    fn accepts_server(&self, trust: &[u8], chain: &[u8]) -> bool {
        let verifier = WebPkiServerVerifier::builder_with_provider(store(trust), provider());
        let (chain, name) = (certificates(chain), ServerName::try_from(HOST).unwrap());
        let verifier = verifier.build().unwrap();
        verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], self.time()).is_ok()
    }

    /// Whether a device that holds these roots can verify a broker.
    pub(crate) fn is_verified_by(&self, roots: &str) -> bool {
        self.accepts_server(roots.as_bytes(), &self.loaded[0]["server"]["tls.crt"])
    }
}

fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().unwrap()
}

fn store(pem: &[u8]) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(pem));
    Arc::new(roots)
}
