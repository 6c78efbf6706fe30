//! The TLS libraries of devices, and the listener settings for them.

use test_kit::{Openssl, eventually, has, has_library};

use crate::support::client::{connect, publish, subscribe_to};
use crate::support::mosquitto::Mosquitto;

/// The AES-GCM record overhead in TLS 1.2, the largest of all cipher suites.
const OVERHEAD: usize = 24;

struct Site {
    broker: Mosquitto,
    files: Openssl,
}

impl Site {
    /// A broker with an EC key and a chain of more than 512 bytes, whose listener has these `lines`.
    fn new(lines: &str) -> Option<Self> {
        let issue = "issue localhost subjectAltName=DNS:localhost; cat ca.crt >> localhost.crt
            issue pump subjectAltName=email:pump@plant.example";
        let (files, mut broker) =
            has(&["openssl"]).then(|| (Openssl::works(issue), Mosquitto::new()))?;
        let config = format!(
            "data_dir = 'data'\nworkers = 1\n[policy]\n[[listeners]]\nname = 'tls'\n\
             address = '127.0.0.1'\nport = PORT\nauthentication = ['x509']\n\
             tls.server_certificate = '{0}/localhost.crt'\ntls.server_key = '{0}/localhost.key'\n\
             tls.client_ca = '{0}/ca.crt'\n{lines}",
            files.dir().display()
        );
        broker.write("broker.toml", &config);
        broker.start(&["run", "--name", "alone-0", "--config", "broker.toml"]);
        Some(Self { broker, files })
    }

    fn with_device(library: &str, lines: &str) -> Option<Self> {
        let site = has_library(library).then(|| Self::new(lines))??;
        let packets =
            [connect("", None, b"", true), subscribe_to("t", 0), publish("t", &[7; 6_000])];
        std::fs::write(site.files.path("packets"), packets.concat()).unwrap();
        std::fs::write(site.files.path("device.c"), include_str!("device.c")).unwrap();
        let more = if library == "mbedtls" { "-lmbedx509 -lmbedcrypto" } else { "" };
        site.files.run(&format!("cc -DUSE_{library} device.c -o device -l{library} {more}"));
        Some(site)
    }

    /// The longest encrypted record with which the device gets its own message back.
    fn longest_record(&self, version: u8, asked: Option<u32>) -> usize {
        let (port, code) = (self.broker.address.port(), asked.map_or(0, |bytes| bytes.ilog2() - 8));
        self.files.run(&format!("./device {port} {version} {code} 6000 < packets > records"));
        let records = self.files.read("records");
        let (mut rest, mut longest) = (&records[..], 0);
        while let [kind, _, _, high, low, body @ ..] = rest {
            let length = usize::from(u16::from_be_bytes([*high, *low]));
            longest = longest.max(if *kind == 23 { length } else { 0 });
            rest = &body[length..];
        }
        longest
    }

    /// Sends an invalid packet, so that the broker closes the connection after its tickets.
    fn openssl(&self, options: &str) -> String {
        self.files.run(&format!(
            "head -c 8 /dev/zero | openssl s_client -ign_eof -connect {} {options} || true",
            self.broker.address
        ))
    }

    #[track_caller]
    fn logs(&self, options: &str, cause: &str) {
        self.broker.forget_lines();
        // The log is rate-limited.
        eventually(&format!("{options}: a line with {cause:?}"), || {
            self.openssl(options);
            !self.broker.lines_with(cause).is_empty()
        });
    }
}

#[test]
fn wolfssl_connects_with_both_tls_versions() {
    let Some(site) = Site::with_device("wolfssl", "") else { return };
    assert!(site.longest_record(2, None) > 6_000);
    assert!(site.longest_record(3, None) > 6_000);
    assert!(site.longest_record(3, Some(512)) <= 512 + OVERHEAD);
}

#[test]
fn mbedtls_gets_the_small_records_that_it_asks_for() {
    let Some(site) = Site::with_device("mbedtls", "") else { return };
    assert!(site.longest_record(2, None) > 6_000);
    for asked in [512, 1_024, 4_096] {
        assert!(site.longest_record(2, Some(asked)) <= asked as usize + OVERHEAD, "{asked}");
    }
}

#[test]
fn a_listener_limits_its_records_unless_the_client_asks_for_less() {
    let Some(site) = Site::with_device("mbedtls", "tls_record_bytes_max = 600") else { return };
    for (asked, limit) in [(None, 600), (Some(4_096), 600), (Some(512), 512)] {
        assert!((limit..=limit + OVERHEAD).contains(&site.longest_record(2, asked)), "{asked:?}");
    }
}

#[test]
fn a_listener_can_switch_session_tickets_off() {
    for is_on in [true, false] {
        let Some(site) = Site::new(&format!("tls_session_tickets = {is_on}")) else { return };
        for version in ["-tls1_2", "-tls1_3"] {
            let trace = site.openssl(&format!("-msg {version}"));
            assert!(trace.contains("Finished"), "{trace}");
            assert_eq!(trace.contains("NewSessionTicket"), is_on, "{version}");
        }
    }
}

#[test]
fn the_key_exchange_uses_the_first_supported_curve_of_the_client() {
    let Some(site) = Site::new("") else { return };
    for version in ["-tls1_2", "-tls1_3"] {
        for (curves, chosen) in [
            ("X25519:P-256:P-384", "X25519"),
            ("P-256:P-384:X25519", "prime256v1"),
            ("P-384:X25519:P-256", "secp384r1"),
            ("P-521:P-256:P-384", "prime256v1"),
        ] {
            let trace = site.openssl(&format!("{version} -groups {curves}"));
            let key = trace.lines().find(|line| line.contains("Temp Key"));
            assert!(key.is_some_and(|key| key.contains(chosen)), "{version} {curves}: {key:?}");
        }
    }
}

#[test]
fn a_listener_takes_the_user_name_from_a_subject_alternative_name() {
    let Some(site) = Site::new("certificate_identity.field = 'email'") else { return };
    let [ca, chain, key] = ["ca.crt", "pump.crt", "pump.key"].map(|name| site.files.read(name));
    let device = test_kit::certificates::tls_client(&ca, Some((&chain, &key))).unwrap();
    let code = |name| {
        crate::support::client::Client::secure(site.broker.address, &device).connect(
            "c",
            Some(name),
            b"",
        )
    };
    assert_eq!((code("pump@plant.example"), code("pump")), (0, 0x86));
}

#[test]
fn a_failed_handshake_names_its_real_cause() {
    let Some(site) = Site::new("") else { return };
    site.logs("-tls1_2 -cipher ECDHE-RSA-AES128-GCM-SHA256", "has an EC key");
    site.logs("-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256", "cipher suites (CBC)");
    site.logs("-tls1_2 -cipher PSK-AES128-GCM-SHA256 -psk 00", "cipher suites (PSK)");
    site.logs("-tls1_3 -ciphersuites TLS_AES_128_CCM_SHA256", "cipher suites (CCM)");
    let Some(site) = Site::new("tls.tls13_only = true") else { return };
    site.logs("-sigalgs rsa_pss_rsae_sha256", "has an EC key");
    site.logs("-groups P-521", "no supported curve");
    site.logs("-ciphersuites TLS_AES_128_CCM_SHA256", "for its highest TLS version");
    site.logs("-tls1_2", "does not offer TLS 1.3");
}
