//! Devices with certificates from a manufacturer's CA.

use std::io::BufRead as _;
use std::sync::Arc;

use broker_config::{
    CertificateField, CertificateIdentity, CertificateSource, ClientCertificates, RawListener,
    RawProvider,
};
use broker_policy::{Digest, Policy, Record};
use rcgen::{KeyPair, PublicKeyData as _, SanType};
use rustls::ClientConfig;
use test_kit::certificates::{ALWAYS, Ca, named};

use super::{broker, end_of, explain, may_publish, permissions, source};
use crate::support::broker::Broker;
use crate::support::client::{Client, connect};
use crate::support::eventually;

struct Factory {
    authority: Ca,
    dir: tempfile::TempDir,
}

impl Factory {
    fn new() -> Self {
        Self { authority: Ca::root("Factory"), dir: tempfile::tempdir().unwrap() }
    }

    /// Writes the CA's certificate and its revocation list.
    fn publish(&self, revoked: &[&str]) {
        let serials = revoked.iter().map(|name| name.as_bytes().to_vec());
        let list = self.authority.list(1, serials, ALWAYS).pem().unwrap();
        std::fs::write(self.dir.path().join("ca.crl"), list).unwrap();
        std::fs::write(self.dir.path().join("ca.crt"), &self.authority.pem).unwrap();
    }

    fn source(&self) -> RawProvider {
        let certificates = CertificateSource {
            ca_file: self.dir.path().join("ca.crt"),
            crl_file: Some(self.dir.path().join("ca.crl")),
            ..CertificateSource::default()
        };
        RawProvider { certificates: Some(certificates), groups: vec!["pumps".into()], ..source(1) }
    }

    fn device(&self, broker: &Broker, name: &str) -> Arc<ClientConfig> {
        self.device_with(broker, name, &KeyPair::generate().unwrap())
    }

    fn device_with(&self, broker: &Broker, name: &str, key: &KeyPair) -> Arc<ClientConfig> {
        let mut params = named(name, &[], ALWAYS);
        params.serial_number = Some(name.as_bytes().to_vec().into());
        let leaf = self.authority.certify(&params, key);
        broker.pki.showing(leaf.chain, leaf.key)
    }
}

/// The client, or the reason code of its refusal. There is none if TLS refuses it.
pub(crate) fn show(
    broker: &Broker,
    listener: &str,
    device: &Arc<ClientConfig>,
) -> Result<Client, Option<u8>> {
    let mut client =
        Client::try_secure(broker.process.listener(listener), device).map_err(|_| None)?;
    client.try_send(&connect("", None, b"", true)).map_err(|_| None)?;
    if let Client::Secure(stream) = &mut client {
        stream.fill_buf().map_err(|_| None)?;
    }
    match client.receive().map(|answer| answer.body[1]) {
        Some(0) => Ok(client),
        refusal => Err(refusal),
    }
}

#[test]
fn one_entry_admits_all_devices_of_a_ca_and_none_as_a_built_in_user() {
    let factory = Factory::new();
    factory.publish(&[]);
    let broker = broker([factory.source()]);
    let (device, namesake) = (factory.device(&broker, "d-1"), factory.device(&broker, "pump"));
    for is_resumed in [false, true] {
        let mut client = show(&broker, "secure", &device).unwrap();
        assert_eq!(client.is_resumed(), is_resumed);
        assert!(may_publish(&mut client, "pumps/d-1") && !may_publish(&mut client, "pumps/d-2"));
        assert_eq!(explain(&broker, "d-1", None)["identity"]["source"], "outside");
        assert_eq!(show(&broker, "secure", &namesake).err(), Some(Some(0x87)));
    }
    let secure = |device| Client::secure(broker.process.listener("secure"), device);
    assert_eq!(secure(&device).connect("c", Some("d-2"), b""), 0x86);
    assert_eq!(secure(&namesake).connect("c", Some("pump"), b"guess"), 0x86);
    assert_eq!(secure(&namesake).connect("c", Some("pump"), b"secret"), 0);
    assert!(show(&broker, "secure", &broker.pki.device_named("pump")).is_ok());
    assert_eq!(show(&broker, "secure", &broker.pki.device_named("d-1")).err(), Some(Some(0x86)));
    assert_eq!(show(&broker, "secure", &Factory::new().device(&broker, "d-1")).err(), Some(None));
}

#[test]
fn files_may_come_late_and_a_revoked_device_is_disconnected() {
    let factory = Factory::new();
    let broker = broker([factory.source()]);
    assert_eq!(broker.metric("tls_reload_failed"), 1);
    factory.publish(&[]);
    let devices = ["d-1", "d-2"].map(|name| factory.device(&broker, name));
    let [lost, mut kept] = devices
        .each_ref()
        .map(|device| eventually("the CA is read", || show(&broker, "secure", device).ok()));
    factory.publish(&["d-1"]);
    assert_eq!(end_of(lost), 0x98);
    assert_eq!(
        show(&broker, "secure", &devices[0]).err(),
        Some(None),
        "its session ticket is of no use"
    );
    kept.ping();
}

#[test]
fn a_ca_is_trusted_only_on_its_listeners() {
    let factory = Factory::new();
    factory.publish(&[]);
    let brokers = Broker::cluster_with(1, |raw| {
        raw.authentication =
            vec![RawProvider { listeners: vec!["secure".into()], ..factory.source() }];
        let client_certificates = Some(ClientCertificates::Required);
        raw.listeners.push(RawListener {
            name: "inner".into(),
            client_certificates,
            ..raw.listeners[1].clone()
        });
    });
    let device = factory.device(&brokers[0], "d-1");
    assert!(show(&brokers[0], "secure", &device).is_ok());
    assert_eq!(show(&brokers[0], "inner", &device).err(), Some(None));
}

#[test]
fn a_listener_needs_no_ca_of_its_own() {
    let factory = Factory::new();
    factory.publish(&[]);
    let brokers = Broker::cluster_with(1, |raw| {
        raw.authentication = vec![factory.source()];
        raw.tls.as_mut().unwrap().client_ca = None;
    });
    assert!(show(&brokers[0], "secure", &factory.device(&brokers[0], "d-1")).is_ok());
}

#[test]
fn a_shared_ca_admits_only_keys_pinned_by_built_in_users() {
    let factory = Factory::new();
    factory.publish(&[]);
    let mut source = factory.source();
    source.certificates.as_mut().unwrap().pinned_only = true;
    let broker = broker([source]);
    let (key, next) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let pin = |before: &Policy, key: &KeyPair| {
        let mut valve = before.client("pump").unwrap().clone();
        valve.username = "valve".into();
        valve.certificates_since = Some(std::num::NonZeroU32::MAX);
        valve.pinned_key = Some(Digest::of(&key.subject_public_key_info()).into());
        broker.edit_policy_once(before, vec![Record::Client(valve)], Vec::new())
    };
    let first = pin(&permissions(&["pump"]), &key);
    let valve = factory.device_with(&broker, "valve", &key);
    for is_resumed in [false, true] {
        let mut client = show(&broker, "secure", &valve).unwrap();
        assert_eq!(client.is_resumed(), is_resumed);
        assert!(may_publish(&mut client, "anywhere"), "it has the own user's rights");
    }
    for (name, key) in [("valve", &next), ("pump", &key), ("stranger", &key)] {
        let device = factory.device_with(&broker, name, key);
        assert_eq!(show(&broker, "secure", &device).err(), Some(Some(0x86)), "{name}");
    }
    assert!(show(&broker, "secure", &broker.pki.device_named("pump")).is_ok());

    let connected = show(&broker, "secure", &valve).unwrap();
    pin(&first, &next);
    assert_eq!(end_of(connected), 0x98);
    assert_eq!(show(&broker, "secure", &valve).err(), Some(Some(0x86)));
}

#[test]
fn a_spiffe_id_names_its_client_also_after_resumption_and_never_widens_an_acl() {
    let factory = Factory::new();
    factory.publish(&[]);
    let (mut source, pattern) = (factory.source(), Some("spiffe://plant/*".into()));
    source.certificates.as_mut().unwrap().identity =
        Some(CertificateIdentity { field: CertificateField::Uri, pattern });
    let broker = broker([source]);
    let device = |id: &str| {
        let mut params = named("", &[], ALWAYS);
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.subject_alt_names = vec![SanType::URI(format!("spiffe://{id}").try_into().unwrap())];
        let leaf = factory.authority.issue(&params);
        broker.pki.showing(leaf.chain, leaf.key)
    };
    let first = device("plant/d-1");
    for is_resumed in [false, true] {
        let mut client = show(&broker, "secure", &first).unwrap();
        assert_eq!(client.is_resumed(), is_resumed);
        assert!(may_publish(&mut client, "pumps/d-1/x") && !may_publish(&mut client, "pumps/d-2"));
    }
    for id in ["plant/d-1/x", "plant/+", "plant/#"] {
        let mut client = show(&broker, "secure", &device(id)).unwrap();
        assert!(!may_publish(&mut client, "pumps/d-1/x"), "{id}");
    }
    assert_eq!(show(&broker, "secure", &device("plant/pump")).err(), Some(Some(0x87)));
    for stranger in [device("office/d-1"), factory.device(&broker, "d-1")] {
        assert_eq!(show(&broker, "secure", &stranger).err(), Some(None));
    }
}

#[test]
fn the_aws_device_sdk_connects_with_each_kind_of_certificate_and_with_a_password() {
    let python = test_kit::tool("awsiot/bin/python").filter(|_| test_kit::has(&["openssl"]));
    let Some(python) = python else { return };
    let works =
        test_kit::Openssl::works("issue ec; issue valve; KEY='-nodes -newkey rsa:2048'; issue rsa");
    let ca = CertificateSource { ca_file: works.path("ca.crt"), ..CertificateSource::default() };
    let broker = broker([RawProvider { certificates: Some(ca), ..source(1) }]);
    let own = operator_pki::LeafRequest::client("pump", std::time::Duration::from_secs(86_400));
    broker.pki.write_leaf("pump", &own);

    let before = permissions(&["pump"]);
    let key = KeyPair::from_pem(&works.text("valve.key")).unwrap().subject_public_key_info();
    let mut valve = before.client("pump").unwrap().clone();
    (valve.username, valve.pinned_key) = ("valve".into(), Some(Digest::of(&key).into()));
    let pinned = broker.upsert(&before, vec![Record::Client(valve)]);
    broker.until_enforced(&pinned.revision().to_string());

    let admitted = ["pump::", "pump:pump:", "ec::", "rsa::", "valve::", ":pump:secret"];
    let refused = [":pump:wrong", "ec:pump:"];
    std::fs::write(works.path("device.py"), include_str!("aws_device.py")).unwrap();
    let results = works.run(&format!(
        "cp ec.* rsa.* valve.* device.py {0}; cd {0}; {1} device.py {2} {3} {4}",
        broker.pki.dir.display(),
        python.display(),
        broker.process.listener("secure").port(),
        admitted.join(" "),
        refused.join(" "),
    ));
    let refusals = "False BAD_USERNAME_OR_PASSWORD\n".repeat(refused.len());
    assert_eq!(results, "True SUCCESS\n".repeat(admitted.len()) + &refusals);
}
