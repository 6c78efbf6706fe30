//! Several chains on one port, chosen by the client's server name.

use std::sync::Arc;

use broker_config::NamedCertificate;
use broker_tls::TlsFiles;
use rustls::ServerConfig;
use rustls::version::{TLS12, TLS13};
use test_kit::certificates::{ALWAYS, Ca, Leaf, der, params};

use super::rig::{Files, Trusted as _, listener, reload, shake};
use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::eventually;
use crate::support::standalone::Standalone;

const OLD: &str = "[[tls.named_certificates]]\ncertificate = '@/old.crt'\nkey = '@/old.key'\n";

fn shows(server: Arc<ServerConfig>, root: &Ca, name: &'static str, leaf: &Leaf) -> bool {
    [&TLS12, &TLS13].into_iter().all(|version| {
        let shaken = shake(server.clone(), &root.client(version, None), name);
        shaken.is_ok_and(|shaken| shaken.shown == der(&leaf.alone))
    })
}

#[test]
fn devices_with_the_old_root_and_with_the_new_one_each_get_their_chain() {
    let (files, old_root) = (Files::new(), Ca::root("old"));
    let names = ["localhost", "127.0.0.1", "a.b.old.example", "old.example"];
    let main = files.servers.issue(&params(&names, ALWAYS));
    let old = old_root.issue(&params(&["IoT.Cloud.example", "*.old.example"], ALWAYS));
    let exact = old_root.issue(&params(&["exact.old.example", "localhost"], ALWAYS));
    for (stem, leaf) in [("tls", &main), ("old", &old), ("exact", &exact)] {
        files.put(stem, leaf);
    }
    let second = OLD.replace("old.", "exact.") + "server_names = ['Exact.Old.example.']\n";
    let store = files.member(&format!("{OLD}{second}"));
    for (name, leaf) in
        [("iot.CLOUD.example", &old), ("plant.old.example", &old), ("exact.old.example", &exact)]
    {
        assert!(shows(listener(&store), &old_root, name, leaf), "{name}");
    }
    for name in names {
        assert!(shows(listener(&store), &files.root, name, &main), "{name}");
    }
}

#[test]
fn the_empty_name_selects_the_chain_for_mqtt_clients_without_sni() {
    let (files, old_root) = (Files::new(), Ca::root("old"));
    let main = files.servers.issue(&params(&["localhost", "127.0.0.1"], ALWAYS));
    let old = old_root.issue(&params(&["127.0.0.1"], ALWAYS));
    files.put("tls", &main);
    files.put("old", &old);
    let store = files.member(&format!("{OLD}server_names = ['']"));
    assert!(shows(listener(&store), &old_root, "127.0.0.1", &old));
    assert!(shows(listener(&store), &files.root, "localhost", &main));
    assert!(shows(store.admin_config().unwrap(), &files.root, "127.0.0.1", &main));
}

#[test]
fn the_admin_api_shows_the_main_chain_for_every_name() {
    let (files, old_root) = (Files::new(), Ca::root("old"));
    let (main, old) = (files.servers.localhost(ALWAYS), old_root.localhost(ALWAYS));
    files.put("tls", &main);
    files.put("old", &old);
    let store = files.member(OLD);
    assert!(shows(listener(&store), &old_root, "localhost", &old));
    assert!(shows(store.admin_config().unwrap(), &files.root, "localhost", &main));
}

#[test]
fn a_listener_has_named_certificates_of_its_own_and_reads_them_again() {
    let (files, old_root) = (Files::new(), Ca::root("old"));
    files.put("old", &old_root.localhost(ALWAYS));
    let config = files.config("listeners.tls", &OLD.replace("[[tls", "[[listeners.tls")).unwrap();
    let own = [(0, config.listeners[0].tls.clone().unwrap())];
    let store =
        files.load(TlsFiles::new(None, None, "alone").unwrap().with_listener_files(own)).unwrap();
    let renewed = old_root.localhost(ALWAYS);
    files.put("old", &renewed);
    assert_eq!(reload(&store), None);
    assert!(shows(listener(&store), &old_root, "localhost", &renewed));
}

#[test]
fn a_bad_named_certificate_harms_only_itself_and_a_member_starts_without_it() {
    let (files, old_root) = (Files::new(), Ca::root("old"));
    assert!(files.alone(OLD).unwrap_err().to_string().contains("old.crt"));
    let store = files.member(OLD);
    let error = store.status().last_reload_error.unwrap().message;
    assert!(error.contains("old.crt") && error.contains("ensure that the file exists"), "{error}");
    files.put("old", &old_root.issue(&params(&["10.0.0.1"], ALWAYS)));
    assert!(reload(&store).unwrap().contains("hostnames in server_names"));
    let old = old_root.issue(&params(&["old.example"], ALWAYS));
    files.put("old", &old);
    assert_eq!(reload(&store), None);

    let renewed = files.servers.localhost(ALWAYS);
    files.put("tls", &renewed);
    files.put("old", &old_root.issue(&params(&["old.example"], (-9, -1))));
    let error = reload(&store).unwrap();
    assert!(error.contains("old.crt") && error.contains("renew it"), "{error}");
    assert!(shows(listener(&store), &old_root, "old.example", &old));
    assert!(shows(listener(&store), &files.root, "localhost", &renewed));
}

#[test]
fn an_invalid_sni_name_is_refused_with_its_position() {
    let files = Files::new();
    for name in [".", "*", "a.*.example", "10.0.0.1", "a.example:8883", "a..example", "ü.example"]
    {
        let error = files.config("tls", &format!("{OLD}server_names = ['{name}']")).unwrap_err();
        assert!(error.starts_with("tls.named_certificates[0].server_names has"), "{error}");
    }
    let twice = format!("{OLD}server_names = ['a.example']\n{OLD}server_names = ['A.example']");
    let error = files.config("tls", &twice).unwrap_err();
    assert!(error.contains("[1].server_names") && error.contains("earlier"), "{error}");
}

#[test]
fn a_running_broker_loads_a_named_certificate_when_its_files_appear() {
    let (files, old_root) = (Files::new(), Ca::root("old"));
    let brokers = Broker::cluster_with(1, |raw| {
        let (certificate, key) = (files.path("old.crt"), files.path("old.key"));
        let named = NamedCertificate { certificate, key, server_names: Vec::new() };
        raw.tls.as_mut().unwrap().named_certificates = vec![named];
    });
    let address = brokers[0].process.listener("secure");
    let mut before = Client::secure(address, &brokers[0].pki.device()).log_in("before");
    files.put("old", &old_root.localhost(ALWAYS));
    let device = old_root.client(&TLS13, None);
    eventually("it is shown", || Client::try_secure(address, &device).ok()).log_in("old").ping();
    before.ping();
}

#[test]
fn a_named_certificate_that_loses_a_server_name_is_refused_unless_that_may_be_intended() {
    let (files, old_root) = (Files::new(), Ca::root("old"));
    let lines = format!("{OLD}server_names = ['a.old.example', 'never.example']");
    let issuer = old_root.intermediate("old servers", ALWAYS);
    files.put("old", &issuer.issue(&params(&["a.old.example", "spare.example"], ALWAYS)));
    let (alone, member) = (files.alone(&lines).unwrap(), files.member(&lines));
    let wildcard = issuer.issue(&params(&["*.old.example"], ALWAYS));
    files.put("old", &wildcard);
    assert_eq!([reload(&alone), reload(&member)], [None, None]);

    // Another name and another issuer, as cert-manager writes them after an edit of the spec.
    files.put("old", &Ca::root("next").issue(&params(&["b.example"], ALWAYS)));
    let error = reload(&alone).unwrap();
    assert!(error.contains("old.crt is not valid for a.old.example"), "{error}");
    assert!(shows(listener(&alone), &old_root, "a.old.example", &wildcard));
    assert_eq!(reload(&member), None);
}

#[test]
fn a_running_broker_warns_of_the_names_that_its_main_certificate_has_lost() {
    let files = Files::new();
    files.put("tls", &files.servers.issue(&params(&["localhost", "a.example", "::1"], ALWAYS)));
    let mut broker = Standalone::new(&format!(
        "[tls]\nserver_certificate = {:?}\nserver_key = {:?}",
        files.path("tls.crt"),
        files.path("tls.key")
    ));
    broker.start();
    eventually("it listens", || std::net::TcpStream::connect(broker.address).ok());
    files.put("tls", &files.servers.localhost(ALWAYS));
    let line = broker.log("lacks names of the previous one");
    assert!(line.contains("a.example, ::1") && line.contains("tls.crt"), "{line}");
}
