//! Tests that invalid TLS files leave the old ones active and produce an actionable error.

use broker_config::ClientCertificates;
use broker_tls::{TlsClock as _, TlsStore};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rustls::version::TLS13;
use test_kit::certificates::{ALWAYS, Ca, DAY, HOUR, Leaf, der};

use super::rig::{Files, Trusted as _, listener, only_for, reload, shake};

fn is_in_use(store: &TlsStore, leaf: &Leaf) -> bool {
    let fingerprint = broker_policy::Digest::of(&der(&leaf.alone)).to_string();
    store.status().server.unwrap().fingerprint == fingerprint
}

/// Files that are invalid for both servers and peers, each with part of the error.
fn bad_pairs(files: &Files) -> Vec<(Leaf, &'static str)> {
    let good = || files.servers.localhost(ALWAYS);
    let cut = |mut leaf: Leaf, keep: fn(&Leaf) -> usize| {
        leaf.chain.truncate(keep(&leaf));
        leaf
    };
    let stranger = Ca::root("stranger").intermediate("another", ALWAYS);
    let violation = good();
    let violation = Leaf { chain: format!("{}{}", violation.alone, stranger.pem), ..violation };
    let lapsed = files.root.intermediate("lapsed", (-DAY, -1));
    let rekeyed = files.root.intermediate("servers", ALWAYS).localhost(ALWAYS);
    let rekeyed = Leaf { chain: format!("{}{}", rekeyed.alone, files.servers.pem), ..rekeyed };
    let next = files.root.intermediate("next", ALWAYS).localhost(ALWAYS);
    let longer = |leaf: Leaf, more: &str| Leaf { chain: format!("{}{more}", leaf.chain), ..leaf };
    vec![
        (rekeyed, "append the issuing intermediate"),
        (cut(next, |leaf| leaf.alone.len()), "append the issuing intermediate"),
        (longer(good(), "-----BE"), "truncated or malformed at line"),
        (longer(good(), &files.root.pem[5..]), "truncated or malformed at line"),
        (Leaf { key: good().key, ..good() }, "together with the key that it was issued for"),
        (files.servers.localhost((-DAY, -1)), "renew it"),
        (lapsed.localhost(ALWAYS), "has an intermediate, CN=lapsed, that expired at"),
        (files.servers.localhost((HOUR, DAY)), "wait until then, or correct the clock"),
        (files.servers.issue(&only_for(ClientAuth)), "extended key usage has serverAuth"),
        (violation, "append the issuing intermediate"),
        (cut(good(), |leaf| leaf.alone.len()), "append the issuing intermediate"),
        (cut(good(), |leaf| leaf.alone.len() + 200), "truncated"),
        (cut(good(), |leaf| leaf.alone.len() + 14), "truncated"),
        (cut(good(), |_| 0), "rewrite the whole file"),
    ]
}

#[test]
fn a_bad_server_certificate_is_reported_and_the_good_one_is_still_served() {
    let files = Files::new();
    let good = files.servers.localhost(ALWAYS);
    files.put("tls", &good);
    let store = files.member("");
    for (bad, words) in bad_pairs(&files) {
        files.put("tls", &bad);
        let error = reload(&store).unwrap_or_else(|| panic!("taken despite {words:?}"));
        assert!(error.contains("tls.crt") && error.contains(words), "{words:?}: {error}");
        let shaken = shake(listener(&store), &files.root.client(&TLS13, None), "localhost");
        assert_eq!(shaken.unwrap().shown, der(&good.alone));
        assert!(is_in_use(&store, &good));
    }
    files.put("tls", &files.servers.localhost(ALWAYS));
    assert_eq!(reload(&store), None);
    assert!(!is_in_use(&store, &good));
}

#[test]
fn a_bad_peer_certificate_is_named_and_the_good_one_stays() {
    let files = Files::new();
    let store = files.member("");
    let before = store.status().peer;
    let more = [
        (files.servers.issue(&only_for(ServerAuth)), "serverAuth and clientAuth"),
        (Ca::root("stranger").localhost(ALWAYS), "does not chain to a CA in"),
    ];
    for (bad, words) in bad_pairs(&files).into_iter().chain(more) {
        files.put("peer", &bad);
        let error = reload(&store).unwrap_or_else(|| panic!("taken despite {words:?}"));
        assert!(error.contains("peer.crt") && error.contains(words), "{words:?}: {error}");
        assert_eq!(store.status().peer, before);
    }
    // Peers may trust the intermediate without its root.
    files.put("peer", &files.servers.localhost(ALWAYS));
    files.write("peer-ca.crt", &files.servers.pem);
    assert_eq!(reload(&store), None);
    assert_ne!(store.status().peer, before);
}

#[test]
fn a_not_yet_valid_certificate_is_loaded_automatically_once_it_is_valid() {
    let files = Files::new();
    let store = files.member("");
    let (early, peer) = (files.servers.localhost((HOUR, DAY)), store.status().peer);
    files.put("tls", &early);
    files.put("peer", &early);
    assert!(reload(&store).unwrap().contains("this broker's clock reads Jan  1 00:00:00 2030"));
    for (now, is_taken) in [(HOUR - 1, false), (HOUR, true)] {
        files.clock.set(now);
        store.reload(false);
        assert_eq!(is_in_use(&store, &early), is_taken);
        assert_eq!(store.status().peer != peer, is_taken);
        assert_eq!(store.status().last_reload_error.is_none(), is_taken);
    }
}

#[test]
fn a_broker_whose_clock_is_an_hour_behind_renews_before_clients_see_the_expiry() {
    let files = Files::new();
    files.clock.set(-HOUR);
    files.put("tls", &files.servers.localhost((-DAY, 600)));
    let store = files.alone("").unwrap();
    let renewed = files.servers.localhost((0, DAY));
    files.put("tls", &renewed);
    assert!(reload(&store).is_some(), "the old one has ten minutes left, even then");
    files.clock.set(601 - HOUR);
    store.reload(false);
    assert!(is_in_use(&store, &renewed));
}

#[test]
fn startup_accepts_an_expired_certificate_and_a_reload_only_one_that_expired_later() {
    let files = Files::new();
    let expired = |days: i64| files.servers.localhost((-99 * DAY, -days * DAY));
    files.put("tls", &expired(5));
    let store = files.alone("").unwrap();
    assert_eq!(reload(&store), None, "it is what is in use");
    let less = expired(1);
    for (leaf, is_refused) in [(&less, false), (&expired(3), true)] {
        files.put("tls", leaf);
        assert_eq!(reload(&store).is_some(), is_refused);
        assert!(is_in_use(&store, &less));
    }
    files.put("tls", &files.servers.issue(&only_for(ClientAuth)));
    assert!(files.alone("").is_ok());
}

#[test]
fn a_bad_certificate_and_a_bad_trust_anchor_do_not_block_each_others_reload() {
    let files = Files::new();
    let store = files.member("");
    let before = store.status().client_trust_digest;
    files.put("tls", &files.servers.localhost((-DAY, -1)));
    files.write("client-ca.crt", &files.servers.pem);
    assert!(reload(&store).unwrap().contains("tls.crt"));
    assert_ne!(store.status().client_trust_digest, before);

    let renewed = files.servers.localhost(ALWAYS);
    files.put("tls", &renewed);
    files.write("client-ca.crt", &files.root.pem[..300]);
    let error = reload(&store).unwrap();
    assert!(error.contains("client-ca.crt") && error.contains("truncated"), "{error}");
    // The intermediate is trusted without its root.
    let device = files.root.client(&TLS13, Some(&files.servers.localhost(ALWAYS)));
    let asking = store.listener(0, ClientCertificates::Required).unwrap();
    assert_eq!(shake(asking, &device, "localhost").unwrap().shown, der(&renewed.alone));
}

#[test]
fn cas_reissued_with_the_same_keys_keep_client_access_and_tickets_valid() {
    let files = Files::new();
    let leaf = files.servers.localhost(ALWAYS);
    files.put("tls", &leaf);
    let store = files.member("");
    let own = files.root.localhost(ALWAYS);
    let comes = |device| {
        let asking = store.listener(0, ClientCertificates::Required).unwrap();
        shake(asking, device, "localhost").unwrap().is_resumed
    };
    let [known, new] = [(); 2].map(|()| files.root.client(&TLS13, Some(&own)));
    assert!(!comes(&known));
    files.write("tls.crt", &format!("{}{}", leaf.alone, files.root.reissue(&files.servers)));
    for name in ["client-ca.crt", "peer-ca.crt"] {
        files.write(name, &files.root.reissue(&files.root));
    }
    assert_eq!(reload(&store), None);
    assert!(comes(&known) && !comes(&new));
}

#[test]
fn a_refused_file_keeps_its_old_expiry_dates_and_blocks_no_update_of_others() {
    let files = Files::new();
    files.put("old", &files.servers.localhost((-DAY, DAY)));
    let store =
        files.member("[[tls.named_certificates]]\ncertificate = '@/old.crt'\nkey = '@/old.key'");
    let days_left = |name: &str| {
        let ends = store.earliest_expiries();
        let (_, end) = ends.iter().find(|(file, _)| file.ends_with(name)).unwrap();
        (end.cast_signed() - files.clock.unix()) / DAY
    };
    files.put("old", &files.servers.localhost((HOUR, 9 * DAY)));
    files.put("tls", &files.servers.localhost((-DAY, 2 * DAY)));
    files.put("peer", &files.servers.localhost((-DAY, 3 * DAY)));
    files.write("client-ca.crt", &files.root.intermediate("clients", (-DAY, 4 * DAY)).pem);
    files.write("admin-ca.crt", &files.root.intermediate("admins", (-DAY, 5 * DAY)).pem);
    assert!(reload(&store).unwrap().contains("old.crt"));
    let all = ["old.crt", "tls.crt", "peer.crt", "client-ca.crt", "admin-ca.crt"];
    assert_eq!(all.map(days_left), [1, 2, 3, 4, 5]);
    files.clock.set(HOUR);
    store.reload(false);
    assert_eq!(days_left("old.crt"), 8);
}

#[test]
fn an_authority_may_be_in_the_file_and_in_the_dir() {
    let files = Files::new();
    std::fs::create_dir(files.path("folder")).unwrap();
    files.write("folder/root.pem", &files.root.pem);
    files.alone("client_ca_folder = '@/folder'").unwrap();
}

#[test]
fn a_certificate_issued_directly_by_a_root_replaces_a_chain_once_the_root_is_known() {
    let (files, other) = (Files::new(), Ca::root("other"));
    let (direct, foreign) = (files.root.localhost(ALWAYS), other.localhost(ALWAYS));
    let with_root = Leaf { chain: format!("{}{}", foreign.alone, other.pem), ..foreign };
    files.write("known.crt", &other.pem);
    for (lines, leaf, is_taken) in [
        ("", &direct, true),
        ("", &other.localhost(ALWAYS), false),
        ("", &with_root, true),
        ("server_issuers = ['@/known.crt']", &other.localhost(ALWAYS), true),
    ] {
        files.put("tls", &files.servers.localhost(ALWAYS));
        let store = files.alone(lines).unwrap();
        files.put("tls", leaf);
        let error = reload(&store);
        assert_eq!(is_in_use(&store, leaf), is_taken, "{error:?}");
        assert!(error.is_none_or(|error| error.contains("append that root")));
    }
}

#[test]
fn files_that_were_joined_with_their_byte_order_marks_lose_nothing() {
    let files = Files::new();
    let leaf = files.servers.localhost(ALWAYS);
    files.put("tls", &leaf);
    let joined = format!("\u{feff}{}\u{feff}{}", leaf.alone, files.servers.pem);
    let wide: Vec<u8> = joined.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [joined.as_bytes(), &wide[..]] {
        std::fs::write(files.path("tls.crt"), bytes).unwrap();
        let store = files.alone("").unwrap();
        shake(listener(&store), &files.root.client(&TLS13, None), "localhost").unwrap();
    }
}

#[test]
fn a_damaged_or_empty_ca_file_allows_startup_and_replaces_no_good_one() {
    let files = Files::new();
    let device = files.root.localhost(ALWAYS);
    let other = Ca::root("other").pem;
    for (bad, words) in [
        (format!("{other}-----BE"), "is truncated or malformed at line"),
        (format!("{other}{}", &files.root.pem[1..]), "is truncated or malformed at line"),
        (format!("{}{}", other.trim_end(), files.root.pem), "is truncated or malformed at line"),
        (device.alone.clone(), "no longer contains a CA"),
    ] {
        let (alone, member) = (files.alone("").unwrap(), files.member(""));
        for (name, store) in [("client-ca.crt", &alone), ("admin-ca.crt", &member)] {
            files.write(name, &bad);
            let error = reload(store).unwrap_or_else(|| panic!("taken despite {words:?}"));
            assert!(error.contains(&format!("{name} {words}")), "{error}");
            let asking = store.listener(0, ClientCertificates::Required).unwrap();
            shake(asking, &files.root.client(&TLS13, Some(&device)), "localhost").unwrap();
            assert_eq!(reload(&files.member("")), None, "it is what is in use");
            files.write(name, &files.root.pem);
            assert_eq!(reload(store), None);
        }
    }
    let member = files.member("");
    files.write("peer-ca.crt", &format!("{}-----BE", files.root.pem));
    assert!(reload(&member).unwrap().contains("peer-ca.crt, which is truncated"));
    assert_eq!(reload(&files.member("")), None);
    files.write("client-ca.crt", &format!("-----\n{other}-----\n"));
    files.write("peer-ca.crt", &files.root.pem);
    assert_eq!(reload(&member), None, "a line of dashes is no damage");
}
