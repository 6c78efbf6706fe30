//! File RBAC's `listener-names`, which limits the listeners that accept its users.

use data_encoding::BASE64;
use operator_migration::Difference::Different;

use crate::{assert_says, error, imported, try_import};

const CREDENTIALS: (&str, &str) = ("credentials.xml", "<file-rbac/>");

fn rbac_config(names: &[&str]) -> String {
    let names =
        String::from_iter(names.iter().map(|it| format!("<listener-name>{it}</listener-name>")));
    format!(
        "<extension-configuration><listener-names>{names}</listener-names></extension-configuration>"
    )
}

/// The ports that are kept, of listeners with these names on 2001, 2002 and so on.
fn kept(names: &[&str], listed: &[&str]) -> Vec<i32> {
    let listeners = String::from_iter((2001..).zip(names).map(|(port, name)| {
        format!("<tcp-listener><port>{port}</port><name>{name}</name></tcp-listener>")
    }));
    let config = format!("<hivemq><listeners>{listeners}</listeners></hivemq>");
    let files = [("config.xml", &*config), CREDENTIALS, ("rbac.xml", &rbac_config(listed))];
    match try_import(&files, false) {
        Ok(there) => there.manifests.cluster.spec.listeners.iter().map(|it| it.port).collect(),
        Err(error) => {
            assert!(error.to_string().contains("no listener is left"), "{error}");
            Vec::new()
        }
    }
}

/// A model of HiveMQ: the port of the listener that gets the name `listed`.
fn served(names: &[&str], listed: &str) -> Option<i32> {
    let mut taken = Vec::new();
    (2001..).zip(names).find_map(|(port, name)| {
        let base = match name.trim() {
            "" => format!("tcp-listener-{port}"),
            _ => (*name).to_owned(),
        };
        let numbered = (1..).map(|number| format!("{base}-{number}"));
        let name = std::iter::once(base.clone()).chain(numbered).find(|it| !taken.contains(it))?;
        taken.push(name.clone());
        (name == listed).then_some(port)
    })
}

#[test]
fn only_the_listed_listeners_are_kept() {
    let names = ["twin", "twin", "padded ", "own", ""];
    assert_eq!(kept(&names, &["twin", "padded", "own", "tcp-listener-2005"]), [2004, 2005]);
    assert_eq!(kept(&names, &[]), [2001, 2002, 2003, 2004, 2005]);
}

#[test]
fn no_listener_is_kept_on_which_hivemq_refuses_the_users() {
    const NAMES: [&str; 5] = ["", "a", "a ", "a-1", "tcp-listener-2001"];
    for choice in 0..125 {
        let names = [1, 5, 25].map(|step| NAMES[choice / step % 5]);
        for listed in NAMES {
            let is_served = |port: &i32| served(&names, listed) == Some(*port);
            assert!(kept(&names, &[listed]).iter().all(is_served), "{listed:?} of {names:?}");
        }
    }
}

#[test]
fn the_default_listener_must_be_listed_too() {
    let error = error(&[CREDENTIALS, ("rbac.xml", &rbac_config(&["tls"]))]);
    assert!(error.contains("users for some listeners only"), "{error}");
    let there = imported(&[CREDENTIALS, ("rbac.xml", &rbac_config(&["tcp-listener-1883"]))]);
    assert_says(&there, Different, "The input has no config.xml");
}

#[test]
fn a_repeated_section_is_an_error() {
    let twice =
        rbac_config(&["a"]).replace("</listener-names>", "</listener-names><listener-names/>");
    let error = error(&[CREDENTIALS, ("rbac.xml", &twice)]);
    assert!(error.contains("rbac.xml:1: listener-names must be one section"), "{error}");
}

#[test]
fn restrictions_that_were_not_read_stop_the_import_or_are_reported() {
    assert_says(&imported(&[CREDENTIALS]), Different, "The input has none");
    let stock = imported(&[CREDENTIALS, ("rbac.xml", "<extension-configuration/>")]);
    assert_says(&stock, Different, "a volume may replace");
    for root in ["extension-configuration", "file-rbac", "enterprise-security-extension"] {
        let xml = format!("<{root}><a/></{root}>");
        let encoded = BASE64.encode(xml.as_bytes());
        let lines = Vec::from_iter(encoded.as_bytes().chunks(8).map(String::from_utf8_lossy));
        for (name, text) in [
            ("configmap.yaml", format!("data:\n  config.xml: {xml}")),
            ("values.json", format!(r#"{{"config": "{}"}}"#, xml.replace('<', "\\u003c"))),
            ("secret.yaml", format!("data:\n  config.xml: {encoded}")),
            ("wrapped.yaml.j2", format!("a: |\n  {}\nb: {{{{ c }}}}", lines.join("\n  "))),
            ("apply.sh", format!("a: |\n  {}\nEOF", lines.join("\n  "))),
            ("quoted.yaml", format!("a: \"{}\"", lines.join("\\n\\\n  "))),
            ("secret.json", format!(r#"{{"a": "{}"}}"#, lines.join("\\n"))),
            ("config.xml.template", xml.clone()),
            ("config-template.xml", xml.clone()),
        ] {
            let error = error(&[CREDENTIALS, (name, &text)]);
            assert!(error.contains(name) && error.contains("were not read"), "{error}");
        }
    }
}
