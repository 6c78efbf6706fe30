//! The users of the built-in database.

use broker_policy::Action::Publish;
use operator_migration::Difference::{Different, Unsupported};

use crate::*;

/// The password `pw` after the salt `4f1c`.
pub(crate) const SHA256: &str = "547fed14f6abc170c29ed099d4ec8a943cb984781a59ea0f76880af605f32c7e";

fn with_users(algorithm: &str, users: impl AsRef<[u8]>) -> Imported {
    let conf = format!(
        "authentication = {BUILT_IN}\nauthentication.password_hash_algorithm {{{algorithm}}}"
    );
    try_import(&[("emqx.conf", conf.as_bytes()), ("users.csv", users.as_ref())], false).unwrap()
}

#[test]
fn passwords_keep_working_in_each_scheme_and_weak_ones_get_a_warning() {
    for (algorithm, hash, is_weak) in [
        ("", SHA256, true),
        (
            "name = sha256, salt_position = disable",
            "30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4",
            true,
        ),
        (
            "name = sha512, salt_position = suffix",
            "7f8fe5240ac929701ec184ce33f54852e62620f7c97c0f1478d7d6746cdaf2f2a4faa1d9dd81e3fe46bf35af633fd6137db23c1097a57f44583ee1333e37e259",
            true,
        ),
        ("name = md5, salt_position = suffix", "7415544fbd28de4c416c900af45462c9", true),
        ("name = sha", "16c4ba681e24d5b67b7a05134527cd0995a2b7a1", true),
        (
            "name = pbkdf2, mac_fun = sha256, iterations = 2, dk_length = 20",
            "d0abc28cc97a1eb88e7bd865e61c075c1b7e19fd",
            true,
        ),
        (
            "name = pbkdf2, mac_fun = sha256, iterations = 10000, dk_length = 20",
            "e6243be04e5752032094604e5907629bcbc392e8",
            false,
        ),
        ("name = bcrypt", "$2b$04$abcdefghijklmnopqrstuuyvPXIbu7xe6/CED2DzX8z6Si09MlzlW", false),
        ("name = plain, salt_position = suffix", "pw4f1c", false),
    ] {
        let there =
            with_users(algorithm, format!("user_id,password_hash,salt\npump,{hash},4f1c\n"));
        assert!(
            has_password(&there, "pump", "pw") && !has_password(&there, "pump", "Pw"),
            "{algorithm}"
        );
        assert_eq!(there.report.bullets(Different, 9).contains("is weak"), is_weak, "{algorithm}");
        assert!(!public_text(&there).contains(hash), "{algorithm}");
    }
}

#[test]
fn a_user_file_gives_the_same_users_however_it_was_saved() {
    let plain = format!(
        "user_id,password_hash,salt,is_superuser\npümp,{SHA256},4f1c,false\nroot,{SHA256},4f1c,true\n"
    );
    let user = |name, is_superuser| json!({"user_id": name, "password_hash": SHA256, "salt": "4f1c", "is_superuser": is_superuser});
    let result = |there: Imported| (policy(&there).revision(), there.manifests.secrets);
    let expected = result(with_users("", &plain));
    for variant in [
        format!("\u{FEFF}{}", plain.replace('\n', "\r\n")).into_bytes(),
        plain.replace(',', ";").into(),
        format!("sep=;\n{}", plain.replace(',', ";")).into(),
        plain.replace(',', "\t").replace(SHA256, &SHA256.to_uppercase()).into(),
        format!("Salt,is_superuser,\"user_id\",password_hash\n4f1c,true,root,{SHA256}\n\n4f1c,,pümp,{SHA256}").into(),
        format!("\u{FEFF}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        json!([user("pümp", false), user("root", true)]).to_string().into(),
    ] {
        assert!(result(with_users("", &variant)) == expected, "{}", String::from_utf8_lossy(&variant));
    }
}

#[test]
fn a_superuser_flag_that_emqx_would_read_as_false_is_an_error() {
    let conf = format!("authentication = {BUILT_IN}");
    let users = "user_id,password,is_superuser\nann,pw,FALSE\nroot,pw,TRUE";
    let error = error(&[("emqx.conf", &*conf), ("users.csv", users)]);
    assert!(error.contains("users.csv:3") && error.contains("write true or false"), "{error}");
}

#[test]
fn an_unusable_user_is_reported_with_its_line_and_a_superuser_skips_the_rules() {
    let users = "user_id,password,password_hash,is_superuser\nroot,pw,,true\npump,pw,,\ncut,,abcd,\npump,other,,true\n";
    let conf = format!("authentication = {BUILT_IN}");
    let there = imported(&[
        ("emqx.conf", &conf),
        ("users.csv", users),
        ("acl.conf", "{deny, all, all, [\"#\"]}."),
    ]);
    assert_says(&there, Unsupported, &["users.csv:4 cut", "users.csv:5 pump: an earlier user"]);
    let may = |name| policy(&there).authorizer(Some(name), "c").allows(Publish, "a");
    assert!(may("root") && !may("pump") && has_password(&there, "pump", "pw"));
}

#[test]
fn no_later_authenticator_gets_to_accept_an_omitted_user() {
    let conf = format!(r#"authentication = [{BUILT_IN}, {{backend = http, url = "http://a/"}}]"#);
    for (row, has_provider) in [("pump,pw", true), ("locked,", false), ("", false)] {
        let there =
            imported(&[("emqx.conf", &conf), ("users.csv", &format!("user_id,password\n{row}"))]);
        assert_eq!(spec(&there)["authentication"][0].is_object(), has_provider);
    }
    let by_client_id = conf.replace("bootstrap_file", "user_id_type = clientid, bootstrap_file");
    let there =
        imported(&[("emqx.conf", &by_client_id), ("users.csv", "user_id,password\npump,pw")]);
    assert!(spec(&there)["authentication"][0].is_null());
}

#[test]
fn a_user_is_limited_to_its_client_id_where_emqx_ties_the_two() {
    for (more, is_limited) in [
        ("", false),
        ("authentication.user_id_type = clientid", true),
        ("mqtt.use_username_as_clientid = true", true),
    ] {
        let conf = format!("authentication = {BUILT_IN}\n{more}");
        let there = imported(&[("emqx.conf", &conf), ("users.csv", "user_id,password\npump,pw")]);
        let admits = |id| policy(&there).admits(Some("pump"), id).is_ok();
        assert_eq!(["pump", "other"].map(admits), [true, !is_limited], "{more}");
    }
}

#[test]
fn the_bootstrap_type_selects_the_password_column() {
    let users = format!(
        "user_id,password,password_hash,salt\nboth,text,{SHA256},4f1c\nplain,text,,\nhash,,{SHA256},4f1c"
    );
    for (kind, expected) in [
        ("", [Some("text"), Some("text"), Some("pw")]),
        ("authentication.bootstrap_type = plain", [Some("text"), Some("text"), None]),
        ("authentication.bootstrap_type = hash", [Some("pw"), None, Some("pw")]),
    ] {
        let conf = format!("authentication = {BUILT_IN}\n{kind}");
        for named in [&[][..], &["users.csv".to_owned()]] {
            let files = [("emqx.conf", &conf), ("users.csv", &users)];
            let there = import_with_users(&files, named, Options::default()).unwrap();
            let password =
                |name| ["text", "pw"].into_iter().find(|it| has_password(&there, name, it));
            assert_eq!(["both", "plain", "hash"].map(password), expected, "{kind}");
            assert_says(
                &there,
                if kind.is_empty() { Different } else { Unsupported },
                &["bootstrap_type"],
            );
        }
    }
}

#[test]
fn a_stray_quote_never_changes_a_password_or_hides_later_users() {
    let conf = format!("authentication = {BUILT_IN}");
    let users = |field| format!("user_id,password\r\n\r\npump,{field}\r\nlast,pw\r\n");
    for (field, password) in
        [(r#"a"b"#, r#"a"b"#), (r#""a,""b,""" "#, r#"a,"b,""#), (r#""""a""#, r#""a"#)]
    {
        let there = imported(&[("emqx.conf", &conf), ("users.csv", &users(field))]);
        assert!(
            has_password(&there, "pump", password) && has_password(&there, "last", "pw"),
            "{field}"
        );
        assert_says(&there, Difference::Translated, &["users.csv:3 pump", "users.csv:4 last"]);
    }
    for field in [r#""k3y"#, r#""Xy"9z"#, r#""a,b"c"#, r#""a"""#] {
        let error = error(&[("emqx.conf", &*conf), ("users.csv", &users(field))]);
        assert!(error.contains("users.csv:3") && error.contains("double each quote"), "{error}");
    }
}

#[test]
fn a_repeated_header_is_no_user() {
    let there =
        with_users("", "user_id,password\na,pw\n\u{FEFF}\u{FEFF}\"user_id\",password\nb,pw");
    assert!(has_password(&there, "b", "pw") && there.manifests.users.len() == 2);
    let conf = format!("authentication = {BUILT_IN}");
    let users = "user_id,password\na,pw\npassword;user_id\npw;b";
    let error = error(&[("emqx.conf", &*conf), ("users.csv", users)]);
    assert!(error.contains("users.csv:3") && error.contains("second header"), "{error}");
}

#[test]
fn a_user_of_a_namespace_does_not_become_a_global_user() {
    let there = with_users("", r#"[{"user_id": "a", "password": "pw", "namespace": "acme"}]"#);
    assert_says(&there, Unsupported, &["a: it belongs to a namespace"]);
}
