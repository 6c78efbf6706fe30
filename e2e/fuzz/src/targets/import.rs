//! Fuzzes the parsers of EMQX's and HiveMQ's files. An import must not panic, and an error must name
//! a line that exists.

use operator_migration::{Error, Input, Options};

use super::Target;

pub(super) const HOCON_TARGET: Target = Target {
    name: "emqx_hocon",
    check: |input| import("emqx.conf", input),
    seeds: || {
        lines(
            r#"mqtt { max_packet_size = 1MB, session_expiry_interval: "1h30m" } # limits
            listeners.ssl.a { bind = "0.0.0.0:8884", ssl_options.verify = verify_peer }
            a = 5, mqtt.max_inflight = ${a}, include "more.conf"
            authentication = [{ mechanism = password_based, backend = http, url = "http://a/${username}?k=v", body { p = "${password}" } }]
            authorization.sources = [{ type = file, rules = """{deny, all}.""" }]
            rule_engine.rules.r { sql = "SELECT * FROM \"t\"", actions = [{ function = republish, args.topic = u }] }
            {"bridges": {"mqtt": {"b": {"server": "a:1", "egress": {"local.topic": "t", "remote.topic": "u"}}}}}"#,
        )
    },
    words: &[
        b"\n",
        b"{",
        b"}",
        b"[",
        b"]",
        b"=",
        b".",
        b"\"",
        b"\"\"\"",
        b"\"\"\"~\n",
        b"~",
        b"${",
        b"${?",
        b"\\",
        b"#",
        b"null",
        b"include ",
        b".1.",
        b"\xc3\xa9",
    ],
    bytes_max: 2_048,
};

pub(super) const VARIABLES_TARGET: Target = Target {
    name: "emqx_variables",
    check: |input| import("emqx.env", &[b"EMQX_NAME=a\n", input].concat()),
    seeds: || {
        lines(
            r#"EMQX_MQTT__MAX_INFLIGHT=5 # five
            export EMQX_LISTENERS__TCP__DEFAULT__BIND='[::]:1884'
            EMQX_AUTHENTICATION__1__BACKEND="built_in_database"
            EMQX_AUTHORIZATION__SOURCES=[{type = file, path = "a"}]
            EMQX_MQTT__IDLE_TIMEOUT=${TIMEOUT:-15s}
            EMQX_NODE__COOKIE="$EMQX_NAME\n\$$""#,
        )
    },
    words: &[
        b"\n",
        b"EMQX_",
        b"__",
        b"__2__",
        b"=",
        b"\"",
        b"'",
        b"$",
        b"${",
        b":-",
        b"}",
        b"\\",
        b" #",
        b"\xc3\xa9",
    ],
    bytes_max: 1_024,
};

pub(super) const ACL_TARGET: Target = Target {
    name: "emqx_acl",
    check: |input| import("acl.conf", &[b"{allow, all, publish, []}.\n", input].concat()),
    seeds: || {
        lines(
            r##"{allow, {username, {re, "^a$"}}, subscribe, ["$SYS/#"]}. % comment
            {deny, all, subscribe, [{eq, "#"}, "+/b/+"]}.
            {allow, {user, <<"a"/utf8>>}, pubsub, ["%u/%c"]}.
            {deny, {'and', [{clientid, "a"}, {ipaddr, "10.0.0.0/8"}]}, all, ["x-${clientid}/#"]}.
            {allow, all, {publish, [{qos, [0, 1]}, {retain, false}]}, ["${username}/a"]}.
            {allow, all}."##,
        )
    },
    words: &[
        b"\n",
        b"{",
        b"}",
        b"[",
        b"]",
        b",",
        b".",
        b"\"",
        b"'",
        b"\\",
        b"/",
        b"+",
        b"#",
        b"$",
        b"%u",
        b"${username}",
        b"deny",
        b"all",
        b"\xc3\xa9",
    ],
    bytes_max: 1_024,
};

pub(super) const TABLE_TARGET: Target = Target {
    name: "emqx_table",
    check: |input| {
        let length = (input.len() as u32).to_be_bytes();
        for bytes in
            [[TABLE_START, input].concat(), [TABLE_START, &length, b"bWLA", input].concat()]
        {
            let offset = operator_emqx::table_rows(&bytes, "t").err();
            assert!(offset.is_none_or(|offset| offset < bytes.len()));
        }
    },
    seeds: || {
        let terms: [&[u8]; 7] = [
            b"a\x07",
            b"n\x02\x01\xff\xff",
            b"m\0\0\0\x02ab",
            b"l\0\0\0\x01k\0\x01aj",
            b"t\0\0\0\x01w\x01kb\0\0\0\x01",
            b"Xw\x01n\0\0\0\0\0\0\0\0\0\0\0\0",
            b"p\0\0\0\x05x",
        ];
        terms.map(|term| [b"\x83h\x02w\x01t", term].concat()).to_vec()
    },
    words: &[b"bWLA", b"\x83", b"h\x01", b"l\xff\xff\xff\xff", b"Z\0\x01", b"q", b"\0\0\0\x01"],
    bytes_max: 1_024,
};

pub(super) const XML_TARGET: Target = Target {
    name: "hivemq_xml",
    check: |input| import("config.xml", input),
    seeds: || {
        lines(
            r#"<?xml version="1.0"?><!-- a --><hivemq/>
            <hivemq><listeners><tcp-listener><port>1</port><name>a</name></tcp-listener></listeners></hivemq>
            <hivemq a='>'><mqtt><packets><max-packet-size><![CDATA[9]]></max-packet-size></packets></mqtt></hivemq>
            <!DOCTYPE a [<!ENTITY e "e">]><hivemq>&e;</hivemq>
            <file-rbac><users><user><name>a</name><password>YQ==:1:YQ==</password><roles><id>r</id></roles></user></users></file-rbac>
            <file-rbac><roles><role><id>r</id><permissions><permission><topic>${{username}}/#</topic></permission></permissions></role></roles></file-rbac>"#,
        )
    },
    words: &[
        b"\n",
        b"<a>",
        b"</a>",
        b"<a/>",
        b"<!--",
        b"-->",
        b"'",
        b"\"",
        b"&#0;",
        b"${A}",
        b"/",
        b"+",
        b"\xc3\xa9",
    ],
    bytes_max: 2_048,
};

const TABLE_START: &[u8] = b"\x01\x02\x03\x04cXM\x0b";

fn lines(text: &str) -> Vec<Vec<u8>> {
    text.lines().map(|line| line.trim().into()).collect()
}

/// Imports a directory with only this file.
fn import(name: &str, content: &[u8]) {
    let read = |_: &str| Ok(content.to_vec());
    let input = Input::new([name.to_owned()], None, &read);
    let lines = input.text(name).unwrap_or_default().split('\n').count();
    let options = Options { name: "a", version: "0.2.0", ..Options::default() };
    let result = match operator_hivemq::is_source(&input) {
        true => operator_hivemq::import(&input, options),
        false if operator_emqx::is_source(&input) => operator_emqx::import(input, &[], options),
        false => return,
    };
    match result {
        Err(Error::File { path, reason }) => {
            let line = path.rsplit_once(':').and_then(|(_, line)| line.parse().ok()).unwrap_or(0);
            assert!(line <= lines, "{path}: {reason}");
        }
        Err(Error::Refused { object, reason }) => {
            assert!(!object.starts_with("MqttAcl"), "a valid rule gave an invalid ACL: {reason}");
        }
        _ => {}
    }
}
