//! Imports of a Mosquitto with mosquitto-go-auth.

use broker_policy::Action::{Publish, Receive, Subscribe};
use broker_policy::external_user::ExternalUser;
use operator_mosquitto::Difference::Gap;
use operator_mosquitto::{ExportOptions, Imported, export};
use serde_json::json;

use crate::{assert_admitted, assert_says, imported, passwords, policy};

const SERVERS: &str = "@pg_host db\n@pg_dbname d\n@pg_user u\n@pg_password hunter2\n@pg_sslrootcert ca\n\
    @pg_userquery select $1\n@pg_aclquery select $1, $2\n\
    @mysql_dbname d\n@mysql_user u\n@mysql_userquery select ?\n@mysql_register user\n\
    @redis_password hunter2\n@http_host auth\n@http_getuser_uri /u\n@http_superuser_uri /s\n\
    @http_user_agent agent\n@http_timeout 2\n@ldap_user_dn o=a\n@ldap_user_filter (uid=%s)\n\
    @ldap_bind_dn cn=b\n@ldap_bind_password hunter2\n@ldap_register user\n\
    @jwt_secret hunter2\n@jwt_userquery select $1\n";

/// `@` stands for `auth_opt_`.
fn import(lines: &str, users: &str, acl: &str) -> Imported {
    let conf =
        format!("listener 1883\nauth_plugin go-auth.so\n{SERVERS}@files_acl_path acl\n{lines}");
    let conf = conf.replace('@', "auth_opt_");
    let there = imported(&[("conf", &conf), ("users", users), ("acl", acl), ("ca", "PEM")]);
    assert_admitted(&there.manifests);
    let shown = there.report.render(99) + &json!(there.manifests.cluster).to_string();
    assert!(!shown.contains("hunter2"), "{shown}");
    there
}

#[test]
fn the_files_are_imported_and_unsupported_backends_are_named() {
    let bcrypt = "old:$2y$04$RvJrUyeB4wMraPZjxgddFOKaGCeXS266rp81Ndql0XxuMaHY.9VS.\n";
    let users = passwords(&["a"]).replace("$7$", "PBKDF2$sha512$") + bcrypt;
    let acl =
        "topic read all/%u\ntopic deny own/secret\nuser a\ntopic own/#\ntopic subscribe other\n";
    let text_salt = users.replace("dHdlbHZlIGJ5dGVz", "twelve bytes");
    for (encoding, users) in [("base64", users), ("utf-8", text_salt)] {
        let lines = format!(
            "@backends files, mongo\n@password_path users\n@hasher_salt_encoding {encoding}"
        );
        let there = import(&lines, &users, acl);
        let policy = policy(&there.manifests);
        for user in ["a", "old"] {
            assert!(policy.client(user).unwrap().password.as_ref().unwrap().verify(b"secret"));
        }
        let topics = ["all/a", "own/x", "own/secret", "other", "all/b"];
        let may =
            |action| topics.map(|topic| policy.authorizer(Some("a"), "c").allows(action, topic));
        assert_eq!(may(Receive), [true, true, false, false, false]);
        assert_eq!(may(Subscribe), [true, true, false, true, false]);
        assert_says(&there.report, Gap, &["\"mongo\""]);
    }
}

#[test]
fn backend_servers_become_providers_with_secrets() {
    let lines = "@backends files,postgres,mysql,redis,http,ldap,jwt\n@password_path users";
    let Imported { manifests, report, .. } = import(lines, &passwords(&["a"]), "user a");
    let sources = &manifests.cluster.spec.authentication;
    let names: Vec<_> = sources.iter().map(|source| &source.name).collect();
    assert_eq!(names, ["postgres", "mysql", "redis", "http", "ldap"]);
    let postgres = sources[0].postgresql.as_ref().unwrap();
    assert_eq!(postgres.acl_query.as_deref(), Some("select $1, $2"));
    assert!(postgres.first_row);
    let secret = &manifests.secrets[&postgres.credentials_secret_ref.name];
    assert_eq!([&secret["password"][..], &secret["ca.crt"]], [&b"hunter2"[..], b"PEM"]);
    assert!(policy(&manifests).client("a").unwrap().password.is_some());
    assert!(!policy(&manifests).authorizer(Some("a"), "c").allows(Publish, "a"));
    assert_says(&report, Gap, &["`jwt`", "no web service authorises", "`localhost:6379`"]);
    let back = export(&manifests, &ExportOptions::default()).unwrap();
    assert_says(&back.report, Gap, &["identity providers", "`postgres`"]);
}

#[test]
fn the_acl_file_applies_to_the_users_of_providers() {
    let acl = "pattern all/#\npattern deny own/key-%u/x\nuser bob\ntopic own/#\ntopic deny all/x\n";
    let there = import("@backends files, postgres", "", acl);
    assert!(there.manifests.users.is_empty());
    let policy = policy(&there.manifests);
    let writes = |name| {
        let user = ExternalUser { source: "postgres".to_owned(), ..ExternalUser::default() };
        let permissions = policy.authorizer(Some(&user.stored_name(name)), "c");
        ["all/a", "all/x", "own/a", "own/key-bob/x"].map(|topic| permissions.allows(Publish, topic))
    };
    assert_eq!(writes("bob"), [true, false, true, false]);
    assert_eq!(writes("eve"), [true, true, false, false]);
}

#[test]
fn web_services_keep_deciding_about_tokens_and_topics() {
    for (parses, secret) in [("false", None), ("true", Some(&b"hunter2"[..]))] {
        let lines = format!(
            "@backends http,jwt\n@http_aclcheck_uri /a\n@jwt_mode remote\n@jwt_host auth\n\
             @jwt_getuser_uri /t\n@jwt_aclcheck_uri /ta\n@jwt_parse_token {parses}"
        );
        let Imported { manifests, .. } = import(&lines, "", "");
        let sources = &manifests.cluster.spec.authentication;
        let (jwt, http) = (sources[0].jwt.as_ref().unwrap(), sources[1].http.as_ref().unwrap());
        assert_eq!(http.acl_url.as_deref(), Some("http://auth:80/a"));
        assert_eq!(jwt.service.as_ref().unwrap().acl_url.as_deref(), Some("http://auth:80/ta"));
        let stored =
            jwt.shared_secret_ref.as_ref().map(|at| &manifests.secrets[&at.name]["secret"][..]);
        assert_eq!(stored, secret);
    }
}
