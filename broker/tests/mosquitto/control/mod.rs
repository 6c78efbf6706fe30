//! `$CONTROL` tests with Mosquitto's tools, compared with Mosquitto itself.

mod cluster;
mod mosquitto;
mod standalone;

use std::net::SocketAddr;

use broker_control::{DYNAMIC_SECURITY_TOPIC, default_records, hash_password, response_topic};
use broker_policy::dynsec_json::{DocumentForm, export};
use serde_json::Value;

use crate::support::client::{CONNACK, Client, DISCONNECT, connect};
use crate::support::mosquitto::Mosquitto;

const NOT_AUTHORIZED: u8 = 0x87;
const NO_SUBSCRIBERS: u8 = 0x10;

const PLUGIN: &str = "plugin mosquitto_dynamic_security.so\nplugin_opt_config_file rights.json\n";
const CREATE_ANN: &str =
    r#"createClient "username":"ann","password":"secret","roles":[{"rolename":"client"}]"#;

/// A document with the user `admin`, whose password is `secret`.
fn document(form: DocumentForm) -> String {
    export(&default_records(vec![hash_password("secret", &Default::default())]), form)
}

/// The files of a stand-alone broker with the plugin and these further lines.
fn dir(lines: &str) -> Mosquitto {
    let broker = Mosquitto::new();
    broker.write("m.conf", &format!("user root\nlistener PORT 127.0.0.1\n{PLUGIN}{lines}"));
    broker
}

fn log_in(address: SocketAddr, username: &str, password: &str) -> Client {
    let mut client = Client::plain(address);
    assert_eq!(client.connect("", Some(username), password.as_bytes()), 0, "{username}");
    client
}

/// `admin`, subscribed to the responses.
fn administrator(address: SocketAddr) -> Client {
    let mut client = log_in(address, "admin", "secret");
    client.subscribe(&response_topic(DYNAMIC_SECURITY_TOPIC), 0);
    client
}

/// The message for `COMMAND FIELDS`.
fn message(line: &str) -> Vec<u8> {
    let (name, fields) = line.split_once(' ').unwrap_or((line, ""));
    let comma = if fields.is_empty() { "" } else { "," };
    format!(r#"{{"commands":[{{"command":"{name}"{comma}{fields}}}]}}"#).into_bytes()
}

impl Client {
    fn answer(&mut self) -> Value {
        serde_json::from_slice::<Value>(&self.message().1).unwrap()["responses"][0].take()
    }

    fn ask(&mut self, line: &str) -> Value {
        self.publish(DYNAMIC_SECURITY_TOPIC, &message(line));
        self.answer()
    }

    /// The data of a command that succeeds.
    #[track_caller]
    fn ok(&mut self, line: &str) -> Value {
        let mut answer = self.ask(line);
        assert_eq!(answer["error"], Value::Null, "{line}");
        answer["data"].take()
    }

    #[track_caller]
    fn fails(&mut self, line: &str, error: &str) {
        let answer = self.ask(line);
        assert!(answer["error"].as_str().is_some_and(|text| text.contains(error)), "{answer}");
    }

    fn expect_kick(&mut self) {
        assert_eq!(self.expect(DISCONNECT).body[0], 0x98);
    }
}

/// Deletes and creates a client in one message, and checks that its session has ended.
fn replace_a_client(admin: &mut Client, address: SocketAddr) {
    let has_session =
        || Client::open_session(address, &connect("p", Some("ann"), b"secret", false)).1;
    admin.ok(CREATE_ANN);
    assert_eq!([has_session(), has_session()], [false, true]);
    let commands = [r#"deleteClient "username":"ann""#, CREATE_ANN]
        .map(|line| serde_json::from_slice::<Value>(&message(line)).unwrap()["commands"][0].take());
    let both = serde_json::json!({"commands": commands}).to_string();
    admin.publish(DYNAMIC_SECURITY_TOPIC, both.as_bytes());
    let answers = String::from_utf8(admin.message().1).unwrap();
    assert!(!answers.contains("error"), "{answers}");
    assert!(!has_session());
}
