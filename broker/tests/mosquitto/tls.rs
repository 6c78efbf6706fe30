//! Compatibility with certificates created as in mosquitto-tls(7), using Mosquitto's clients.

use std::process::{Command, Output};

use test_kit::Openssl;

use crate::support::mosquitto::Mosquitto;

/// A broker directory with certificates; `None` if a required tool is not installed.
fn with_certificates(lines: &str) -> Option<(Mosquitto, Openssl)> {
    let broker = Mosquitto::new();
    test_kit::program("mosquitto_pub")?;
    let openssl = Openssl::as_for_mosquitto_in(broker.directory.path(), lines)?;
    Some((broker, openssl))
}

/// Runs `mosquitto_pub` with more options.
fn client(broker: &Mosquitto, options: &str) -> Output {
    let port = broker.address.port().to_string();
    let mut client = Command::new("mosquitto_pub");
    client.args(["-h", "127.0.0.1", "-p", &port, "-q", "1", "-t", "t", "-m", "x"]);
    client.args(options.split(' ')).current_dir(broker.directory.path()).output().unwrap()
}

/// Publishes, and returns the client's error output on failure.
fn publish(broker: &Mosquitto, options: &str) -> Result<(), String> {
    let output = client(broker, options);
    match output.status.success() {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

const LISTENER: &str = "listener PORT 127.0.0.1\nallow_anonymous true\nkeyfile server.key\n";

#[test]
fn certificates_of_version_1_serve_on_both_sides_and_name_their_users() {
    let Some((mut broker, _)) = with_certificates(
        "issue server; issue client; issue guest
        openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout device.key -out device.crt -subj '/CN=device'
        openssl ecparam -name prime256v1 -genkey -out ec.key; issue ec
        cat ca.crt device.crt > trusted.crt",
    ) else {
        return;
    };
    broker.write("acl", "user client\ntopic t\nuser device\ntopic t\nuser ec\ntopic t\n");
    broker.start_with(&format!(
        "{LISTENER}certfile server.crt\ncafile trusted.crt\nrequire_certificate true\n\
             use_identity_as_username true\nacl_file acl\n"
    ));
    // A version 1 certificate has only a subject name, so it cannot cover an IP address.
    for version in ["tlsv1.2", "tlsv1.3"] {
        for name in ["client", "device", "ec"] {
            let options = format!(
                "--cafile ca.crt --insecure --cert {name}.crt --key {name}.key --tls-version {version}"
            );
            assert_eq!(publish(&broker, &options), Ok(()), "{name} with {version}");
        }
    }
    // The client is accepted under its own name, which may not publish.
    let guest = "-V 5 --cafile ca.crt --insecure --cert guest.crt --key guest.key";
    let told = client(&broker, guest).stderr;
    assert!(String::from_utf8_lossy(&told).contains("Not authorized"), "{told:?}");
    assert!(publish(&broker, "--cafile ca.crt --insecure").is_err(), "without a certificate");

    // Dynamic security admits its own clients in the same way, unless they are disabled.
    broker.stop();
    broker.write(
        "rights.json",
        r#"{"defaultACLAccess": {"publishClientSend": true}, "groups": [], "roles": [],
            "clients": [{"username": "client"}, {"username": "ec", "disabled": true}]}"#,
    );
    let plugin = "plugin mosquitto_dynamic_security.so\nplugin_opt_config_file rights.json\n";
    let conf = std::fs::read_to_string(broker.path("m.conf")).unwrap();
    broker.start_with(&conf.replace("acl_file acl\n", plugin));
    let is_in = |name| {
        publish(&broker, &format!("--cafile ca.crt --insecure --cert {name}.crt --key {name}.key"))
            .is_ok()
    };
    assert_eq!(["client", "ec", "guest"].map(is_in), [true, false, false]);
}

#[test]
fn a_client_trusting_only_the_root_verifies_a_broker_whose_certfile_has_only_the_leaf() {
    let Some((mut broker, openssl)) = with_certificates(
        "cp ca.crt root.crt
        issue between -extfile $(with basicConstraints=critical,CA:TRUE)
        cp between.crt ca.crt; cp between.key ca.key
        issue server -extfile $(with subjectAltName=IP:127.0.0.1)
        cat between.crt root.crt > both.crt
        mkdir folder; cp between.crt folder/b.pem; cp root.crt folder/r.pem",
    ) else {
        return;
    };
    for (authorities, expected) in
        [("cafile both.crt\n", Ok(())), ("capath folder\n", Ok(())), ("", Err(()))]
    {
        broker.start_with(&format!("{LISTENER}certfile server.crt\n{authorities}"));
        let published = publish(&broker, "--cafile root.crt");
        assert_eq!(published.clone().map_err(drop), expected, "{authorities:?}: {published:?}");
        let shown = openssl.run(&format!(
            "openssl s_client -connect {} -showcerts < /dev/null 2> /dev/null | grep -c BEGIN || true",
            broker.address
        ));
        assert_eq!(shown.trim(), if expected.is_ok() { "2" } else { "1" }, "{authorities:?}");
        if expected.is_err() {
            broker.log("the client does not trust the issuer of the broker's certificate");
        }
        broker.stop();
    }
}

#[test]
fn clients_of_cafile_and_capath_authorities_are_accepted_unless_revoked() {
    let Some((mut broker, openssl)) = with_certificates(
        "for name in one gone two three; do openssl ecparam -name prime256v1 -genkey -out $name.key; done
        issue server; issue one; issue gone; cp ca.crt first.crt
        touch index; printf '[ca]\\ndefault_ca=a\\n[a]\\ndatabase=index\\ndefault_md=sha256\\n' > ca.conf
        list() { openssl ca -config ca.conf -gencrl -keyfile ca.key -cert ca.crt -crldays 20 -out $1; }
        openssl ca -config ca.conf -keyfile ca.key -cert ca.crt -revoke gone.crt; list first.crl
        openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout ca.key -out ca.crt -subj '/CN=Second'
        issue two; list second.crl; mkdir folder; cp ca.crt 'folder/any name'
        openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout ca.key -out ca.crt -subj '/CN=Third'
        issue three; cat first.crl second.crl > all.crl",
    ) else {
        return;
    };
    assert!(openssl.run("openssl crl -in first.crl -noout -text").contains("Version 1 "));
    broker.start_with(&format!(
        "{LISTENER}certfile server.crt\ncafile first.crt\ncapath folder\ncrlfile all.crl\n\
             require_certificate true\n"
    ));
    for (name, is_in) in [("one", true), ("two", true), ("gone", false), ("three", false)] {
        let options = format!("--cafile first.crt --insecure --cert {name}.crt --key {name}.key");
        let published = publish(&broker, &options);
        assert_eq!(published.is_ok(), is_in, "{name}: {published:?}");
    }
    broker.log_with(&["CN=gone", "revoked"]);
    broker.log_with(&["CN=three", "does not trust", "CN=Third"]);
}

#[test]
fn appliance_certificates_authenticate_under_their_names() {
    let Some((mut broker, _)) = with_certificates(
        "for name in policy sha512 bmp; do openssl ecparam -name prime256v1 -genkey -out $name.key; done
        issue server; cp ca.crt trusted.crt
        issue pss -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max
        issue policy -extfile $(with certificatePolicies=critical,1.2.3.4)
        openssl ecparam -name secp521r1 -genkey -out p521.key; issue p521
        openssl ecparam -name prime256v1 -genkey -out ca.key
        openssl req -new -x509 -key ca.key -sha512 -out ca.crt -subj /CN=Plant; cat ca.crt >> trusted.crt
        issue sha512 -sha512 -extfile $(with extendedKeyUsage=clientAuth)
        printf '[req]\\ndistinguished_name=d\\nstring_mask=MASK:0x800\\n[d]\\n' > bmp.conf
        OPENSSL_CONF=bmp.conf issue bmp",
    ) else {
        return;
    };
    let names = ["pss", "policy", "p521", "sha512", "bmp"];
    broker.write("acl", &names.map(|name| format!("user {name}\ntopic t\n")).concat());
    let more = "require_certificate true\nuse_identity_as_username true\nacl_file acl\n";
    broker.start_with(&format!("{LISTENER}certfile server.crt\ncafile trusted.crt\n{more}"));
    for name in names {
        let options = format!("--cafile trusted.crt --insecure --cert {name}.crt --key {name}.key");
        let output = client(&broker, &format!("-V 5 {options}"));
        assert!(output.status.success() && output.stderr.is_empty(), "{name}: {output:?}");
    }
}
