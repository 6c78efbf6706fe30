//! Damaged and hostile files get an error with their line.

use crate::*;

#[test]
fn an_error_names_the_file_the_line_and_the_fix() {
    let users = format!("authentication = {BUILT_IN}");
    let deep = 100_000;
    for (name, text, expected) in [
        ("emqx.conf", "\nmqtt {\n a = 1", "emqx.conf:2: this bracket needs a closing }"),
        ("emqx.conf", "\na = \"b", "emqx.conf:2: this string needs a closing quote"),
        (
            "emqx.conf",
            "mqtt.max_packet_size = big",
            "emqx.conf:1: mqtt.max_packet_size must be a size",
        ),
        (
            "emqx.conf",
            r#"authentication {backend = redis, cmd = "GET ${username}", server = "${HOST}"}"#,
            "emqx.conf:1: authentication.server has a variable",
        ),
        ("emqx.conf", "listener.tcp.external = 1883", "specify acl.conf itself"),
        ("emqx.conf", &"a {".repeat(deep), "levels deep"),
        ("emqx.conf", &format!("a = {}", "[".repeat(deep)), "levels deep"),
        ("emqx.conf", &format!("{}a = 1", "a.".repeat(deep)), "levels deep"),
        ("emqx.conf", "include \"emqx.conf\"", "levels deep"),
        ("emqx.conf", &"include \"users.csv\"\n".repeat(deep), "more than 64 includes"),
        ("emqx.conf", "include \"../../etc/passwd\"", "../../etc/passwd is not in the input"),
        ("emqx.conf", "include \"/etc/passwd\"", "/etc/passwd is not in the input"),
        ("acl.conf", "\n{allow, all}", "acl.conf:2: this rule needs a full stop"),
        ("acl.conf", "{deny, all, write, [\"a\"]}.", "acl.conf:1: a rule must be"),
        ("acl.conf", &"{".repeat(deep), "levels deep"),
        ("users.csv", "user_id,password\npump,p,w", "users.csv:2: this record has more fields"),
        ("users.csv", "name,password\npump,pw", "users.csv:2: this user needs a user_id"),
        ("a.env", "EMQX_AUTHORIZATION=${UNSET}", "a.env:1: authorization depends on a variable"),
        ("emqx.conf", &format!("a = {} {{", "\"x\"".repeat(deep)), "emqx.conf:1: "),
        (
            "a.yaml",
            "services: {a: {image: emqx}, b: {image: emqx, environment: [EMQX_AUTHORIZATION__NO_MATCH=deny]}}",
            "remove all but one",
        ),
        ("users.csv", "[\n{\"user_id\": }]", "users.csv:2: this is not a JSON array"),
        (
            "a.env",
            &format!("EMQX_{}=1", "A__".repeat(deep)),
            "a.env:1: the variable's name has more",
        ),
    ] {
        // A later file replaces an earlier one of the same name.
        let error = error(&[("emqx.conf", &*users), ("users.csv", ""), (name, text)]);
        assert!(error.contains(expected), "{text:.60}: {error}");
    }
}

#[test]
fn variables_that_double_with_each_line_are_bounded() {
    let lines = (1..64).map(|at| format!("V{at}=${{V{0}}}${{V{0}}}\n", at - 1));
    let env = format!("V0=1\n{}EMQX_MQTT__MAX_INFLIGHT=${{V63}}", String::from_iter(lines));
    assert!(error(&[("a.env", env)]).contains("a.env:65"));
}

#[test]
fn many_copies_of_a_large_value_are_bounded_together() {
    let (large, copies) = ("1".repeat(1 << 20), "B=$A\n".repeat(16));
    let env = format!("A={large}\n{copies}EMQX_MQTT__RESPONSE_INFORMATION=$A");
    assert!(error(&[("a.env", env)]).contains("a.env:18"));
}

#[test]
fn two_ambiguous_candidate_files_are_an_error() {
    let error = error(&[("a/emqx.conf", ""), ("b/emqx.conf", "")]);
    assert!(error.contains("a/emqx.conf") && error.contains("b/emqx.conf"), "{error}");
}

#[test]
fn a_template_variable_is_never_taken_for_the_permissive_default() {
    for setting in [
        "listeners.ssl.default.ssl_options.verify",
        "listeners.ssl.default.ssl_options.fail_if_no_peer_cert",
        "listeners.tcp.default.enable_authn",
        "authorization.no_match",
        "authorization.deny_action",
        "authentication.user_id_type",
        "authentication.password_hash_algorithm.salt_position",
        "mqtt.max_clientid_len",
        "mqtt.use_username_as_clientid",
    ] {
        for value in ["${VALUE}", "{{ value }}"] {
            let conf = format!("authentication = {BUILT_IN}\n{setting} = \"{value}\"");
            let error = error(&[("emqx.conf", conf)]);
            assert!(error.contains(&format!("emqx.conf:2: {setting} must be")), "{error}");
        }
    }
}

#[test]
fn a_template_variable_is_never_taken_for_a_credential() {
    let variables = ["${A}", "$A_1", "$(A)", "{{ .Values.a }}", "<path:a#b>", "ENC[a]", "op://a/b"];
    for secret in variables.into_iter().chain(["$ecret", "a${b}", "{a}"]) {
        let jwt = format!("authentication {{mechanism = jwt, secret = {secret:?}}}");
        let jwt = imported(&[("emqx.conf", &jwt)]);
        let built_in = imported(&[
            ("emqx.conf", &format!("authentication = {BUILT_IN}")),
            ("users.csv", &format!("user_id,password\na,{secret}")),
        ]);
        let omitted = [spec(&jwt)["authentication"].is_null(), built_in.manifests.users.is_empty()];
        let listed = [jwt, built_in].map(|it| it.report.render(9).contains("is a variable"));
        assert_eq!([omitted, listed], [[variables.contains(&secret); 2]; 2], "{secret}");
    }
}

#[test]
fn a_gap_in_a_chain_is_an_error_and_a_numeric_name_is_no_index() {
    for chain in ["AUTHORIZATION__SOURCES", "AUTHENTICATION"] {
        let error = error(&[("a.env", format!("EMQX_{chain}__2__ENABLE=false"))]);
        assert!(error.contains("a.env:1") && error.contains("add the earlier items"), "{error}");
    }
    let there =
        imported(&[("emqx.conf", "listeners.tcp.a.bind = 1884\nlisteners.tcp.1885.bind = 1885")]);
    let ports = there.manifests.cluster.spec.listeners.iter().map(|it| it.port);
    assert_eq!(Vec::from_iter(ports.take(2)), [1_884, 1_885]);
}
