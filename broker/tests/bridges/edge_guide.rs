//! The edge guide's `broker.toml`, with the arguments of the systemd unit and of the image.

use std::fs;
use std::net::SocketAddr;

use test_kit::{Launcher, free_address};
use test_servers::{Pki, hash};

use crate::support::client::{Client, PUBLISH, publish_qos1, subscribe_to};
use crate::support::process::binary;

const GUIDE: &str = include_str!("../../../docs/guides/edge.md");
const UNIT: &str = include_str!("../../debian/dunlin-broker.service");
const IMAGE: &str = include_str!("../../../images/mqtt-broker.Dockerfile");

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).expect(start).1.split_once(end).expect(end).0
}

/// The site's broker, with local directories and addresses in place of the guide's.
fn site(uplink: SocketAddr) -> Launcher {
    let site = Launcher::new(binary());
    let mut config = between(GUIDE, "```toml\n", "```").to_owned();
    for (printed, local) in [
        ("/etc/dunlin", site.directory.path().display().to_string()),
        ("/var/lib/dunlin", site.path("data").display().to_string()),
        ("user = \"mosquitto\"", String::new()),
        ("port = 1883", format!("address = '127.0.0.1'\nport = {}", site.address.port())),
        ("mqtt.example.com:8883", uplink.to_string()),
    ] {
        assert!(config.contains(printed), "{printed}");
        config = config.replace(printed, &local);
    }
    site.append(&config);
    site.write("passwd", &format!("pump:{}\n", hash("secret")));
    site.write("password", "uplink");
    site
}

/// A broker that stands in for the cluster, and admits the site over TLS.
fn headquarters(uplink: SocketAddr, site: &Launcher) -> Launcher {
    let broker = Launcher::new(binary()).standalone(&format!(
        "tls = {{ server_certificate = 'tls.crt', server_key = 'tls.key' }}\n\
         policy.password_file = 'passwd'\n\
         [[listeners]]\nname = 'tls'\naddress = '127.0.0.1'\nport = {}\n",
        uplink.port()
    ));
    broker.write("passwd", &format!("plant-7:{}\n", hash("uplink")));
    let pki = Pki::new(broker.directory.path(), 0);
    fs::write(site.path("ca.crt"), pki.root_pem()).unwrap();
    broker
}

fn bridge_through_an_outage_and_a_crash(arguments: &str) {
    let uplink = free_address();
    let mut site = site(uplink);
    let mut cluster = headquarters(uplink, &site);
    let arguments = arguments.replace("/etc/dunlin/", "");
    let arguments = Vec::from_iter(arguments.split_whitespace());

    site.listen(&arguments).unwrap();
    let mut pump = Client::plain(site.address).log_in("pump-17");
    assert_eq!(pump.publish_acknowledged("telemetry/pump-17", b"21.5"), 0);
    site.kill();

    cluster.listen(&["run", "--config", "broker.toml"]).unwrap();
    let mut backend = Client::plain(cluster.address);
    assert_eq!(backend.connect("backend", None, b""), 0);
    backend.subscribe("plant-7/telemetry/pump-17", 0);
    site.listen(&arguments).unwrap();
    assert!(backend.expect(PUBLISH).body.ends_with(b"21.5"));

    let mut pump = Client::plain(site.address).log_in("pump-17");
    // The state can change before the SUBACK, and its message may then arrive first.
    pump.send(&subscribe_to(between(GUIDE, "-t '", "'"), 0));
    while !pump.receive().expect("an open connection").body.ends_with(b"1") {}
    pump = Client::plain(site.address).log_in("pump-17");
    pump.subscribe("commands/pump-17", 0);
    backend.send(&publish_qos1("plant-7/commands/pump-17", b"stop", true));
    assert!(pump.expect(PUBLISH).body.ends_with(b"stop"));
}

#[test]
fn the_systemd_unit_runs_the_edge_guide() {
    let file = between(GUIDE, "| sudo tee ", "\n");
    assert!(UNIT.contains(&format!("\nEnvironmentFile=-{file}\n")), "{file}");
    let (variable, value) = between(GUIDE, "echo '", "'").split_once('=').unwrap();
    let arguments = between(UNIT, "\nExecStart=/usr/bin/mqtt-broker ", "\n");
    let arguments = arguments.replace(&format!("${variable}"), value.trim_matches('"'));
    bridge_through_an_outage_and_a_crash(&arguments);
}

#[test]
fn the_image_runs_the_edge_guide() {
    assert!(GUIDE.contains(&format!("-o {} /var/lib/dunlin", between(IMAGE, "\nUSER ", ":"))));
    bridge_through_an_outage_and_a_crash(&between(IMAGE, "\nCMD [", "]").replace(['"', ','], ""));
}
