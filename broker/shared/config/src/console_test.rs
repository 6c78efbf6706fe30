//! Tests of `[console]` validation.

use crate::validate_test::{ALONE, MINIMAL};
use crate::{Config, Console, ParseError, RawConfig};

fn console(keys: &str) -> Result<Console, ParseError> {
    Config::parse(&format!("{ALONE}[console]\n{keys}\n")).map(|config| config.console)
}

#[test]
fn one_line_or_one_variable_gives_the_console_a_port() {
    let listen = Some(([127, 0, 0, 1], 8080).into());
    let line = Config::parse(&format!("console.listen = '127.0.0.1:8080'\n{ALONE}"));
    assert_eq!(line.unwrap().console.listen, listen);
    let of = |variables: &[(&str, &str)]| {
        let find = |name: &str| variables.iter().find(|(n, _)| *n == name).map(|v| v.1.to_owned());
        Config::parse_with(ALONE, find).map(|config| config.console.listen)
    };
    let (address, acknowledge) = ("DUNLIN_CONSOLE_LISTEN", "DUNLIN_CONSOLE_ACKNOWLEDGE_PLAINTEXT");
    assert_eq!(of(&[(address, "127.0.0.1:8080")]).unwrap(), listen);
    assert!(of(&[(address, "0.0.0.0:8080")]).is_err());
    assert!(of(&[(address, "0.0.0.0:8080"), (acknowledge, "true")]).unwrap().is_some());
    assert!(matches!(of(&[(address, "8080")]), Err(ParseError::Override { .. })));
    assert!(!RawConfig::parse(MINIMAL).unwrap().render().contains("console"), "for older brokers");
}

#[test]
fn a_wrong_key_of_the_console_is_named() {
    for (keys, named) in [
        ("listen = '0.0.0.0:8080'", "console.acknowledge_plaintext"),
        ("listen = '127.0.0.1:1883'", "console.listen and listener"),
        ("listen = '0.0.0.0:8080'\ntls = true", "tls.server_certificate"),
        ("external_url = 'example.com'", "console.external_url"),
        ("external_url = 'https://'", "console.external_url"),
        ("external_url = 'https://me:secret@example.com'", "console.external_url"),
        ("external_url = 'https://example.com:port/'", "console.external_url"),
        ("external_url = 'https://example.com/?a'", "console.external_url"),
        ("external_url = 'https://example.com/a;b'", "console.external_url"),
        ("hosts = ['a.example', 'b.example:80']", "console.hosts[1]"),
    ] {
        let error = console(keys).unwrap_err().to_string();
        assert!(error.contains(named), "{keys}: {error}");
    }
    let table = console("external_url = 'https://[::1]:8443/a/b'").unwrap();
    assert_eq!(table.base_url().unwrap(), "https://[::1]:8443/a/b/");
}

#[test]
fn the_console_serves_a_public_name_only_if_it_is_configured_or_none_is() {
    let open = "listen = '0.0.0.0:8080'\nacknowledge_plaintext = true";
    let names = "external_url = 'https://Mqtt.example.com:444/x'\nhosts = ['plant.mqtt']";
    let named = console(&format!("{open}\n{names}")).unwrap();
    let local = console("listen = '127.0.0.1:8080'").unwrap();
    for host in ["localhost:1", "10.1.2.3", "[::1]:80", "[::1]", "pi", "pi.local.", "a.b.svc:80"] {
        assert!(named.serves_host(host) && local.serves_host(host), "{host}");
    }
    for host in ["mqtt.EXAMPLE.com", "plant.mqtt:8080"] {
        assert!(named.serves_host(host) && !local.serves_host(host), "{host}");
    }
    for host in ["other.example", "localhost.example", "127.0.0.1.example:80", "a/b", ""] {
        assert!(!named.serves_host(host) && !local.serves_host(host), "{host}");
    }
    assert!(console(open).unwrap().serves_host("other.example"));
    assert!(Console { tls: true, ..named }.serves_host("other.example"));
}
