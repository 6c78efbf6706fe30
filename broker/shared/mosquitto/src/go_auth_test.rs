use std::net::IpAddr;
use std::path::Path;

use broker_config::{GoAuthPolicy, RawConfig, SaltEncoding, TlsMode};
use broker_policy::Action::{Publish, Receive, Subscribe};
use broker_policy::external_user::ExternalUser;
use broker_policy::{PasswordHash, Policy};

use crate::{ConfSource, NamedText, Options, PolicyTexts, Translation, policy_records, translate};

const POSTGRES: &str = "@pg_dbname d\n@pg_user u\n@pg_password hunter2\n@pg_userquery select $1\n";
const HTTP: &str = "@http_host auth.example\n@http_getuser_uri /user\n";

struct Text(String);

impl ConfSource for Text {
    fn read(&mut self, _: &str) -> Result<String, String> {
        Ok(self.0.clone())
    }

    fn list(&mut self, _: &str) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    fn resolve(&mut self, _: &str) -> Result<IpAddr, String> {
        Err("unknown".to_owned())
    }
}

/// `@` stands for `auth_opt_`. The lines begin at line 4, after two listeners and the plugin.
fn translated(lines: &str) -> Result<Translation, String> {
    let text = format!("listener 1\nlistener 2\nauth_plugin /lib/go-auth.so\n{lines}");
    let transient_dir = Path::new("data");
    let options =
        Options { ports: &[], verbose: false, quiet: false, is_daemon: false, transient_dir };
    let mut text = Text(text.replace('@', "auth_opt_"));
    translate(Some("m"), &mut text, options).map_err(|faults| faults.to_string())
}

fn config(lines: &str) -> RawConfig {
    let config = translated(lines).unwrap().config;
    assert_eq!(RawConfig::parse(&config.render()).unwrap(), config);
    config
}

#[test]
fn an_option_that_can_not_be_honoured_is_refused_once_and_shows_no_secret() {
    for (lines, message) in [
        ("", "m:3: auth_opt_backends"),
        ("@backends files, mongo", "\"mongo\" is not supported"),
        ("@backends postgres\n@pg_port hunter2", "m:5: auth_opt_pg_port"),
        ("@backends postgres\n@pg_sslmode hunter2", "use disable or require"),
        ("@backends postgres\n@pg_aclquery select 'hunter2'", "write $1"),
        ("@backends postgres\n@pg_register users", "list only user"),
        ("@backends postgres\n@pg_host hunter2\u{1}x", "control characters"),
        ("@backends mysql", "auth_opt_mysql_dbname"),
        ("@backends redis\n@redis_mode cluster", "auth_opt_redis_cluster_addresses"),
        ("@backends jwt\n@jwt_remote true", "auth_opt_jwt_host"),
        ("@backends jwt\n@jwt_mode js", "use local or remote"),
        ("@backends http\n@http_method GET", "use POST"),
        ("@backends http", "add acl_file"),
        ("@backends files,http\n@check_prefix true\n@prefixes a,b", "m:5: auth_opt_check_prefix"),
        ("@backends files\n@use_clientid_as_username true", "m:5: auth_opt_use_clientid"),
        ("@backends files\npassword_file p", "m:5: password_file"),
        ("@backends files\nplugin go_auth.so", "go-auth twice"),
    ] {
        let faults = translated(&format!("{lines}\n{POSTGRES}{HTTP}")).unwrap_err();
        assert_eq!(faults.matches(message).count(), 1, "{lines}: {faults}");
        assert!(!faults.contains("hunter2"), "{faults}");
    }
}

#[test]
fn a_misspelled_acl_query_gets_two_warnings() {
    let lines = format!("@backends postgres\n@pg_acl_query hunter2\n@hasher bcrypt\n{POSTGRES}");
    let warnings = translated(&lines).unwrap().warnings;
    assert_eq!(
        warnings.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            "m:3: auth_opt_pg_aclquery: not set, so users may use every topic, as with go-auth",
            "m:5: auth_opt_pg_acl_query: no backend in use reads this option; correct or remove it",
        ]
    );
}

#[test]
fn files_without_any_acl_file_get_a_warning() {
    for (line, is_open) in [("", true), ("@files_acl_path a", false), ("acl_file a", false)] {
        let lines = format!("@backends files\n@files_password_path p\n{line}\n");
        let warnings = translated(&lines).unwrap().warnings;
        assert_eq!(
            warnings.iter().any(|one| one.message.contains("every topic")),
            is_open,
            "{line}"
        );
    }
}

#[test]
fn only_registered_checks_give_permissions() {
    for (lines, has_superusers, acl_file) in [
        ("", true, None),
        ("@pg_aclquery select $1", true, Some("go")),
        ("@pg_register user", false, Some("go")),
        ("@pg_register user, superuser\n@disable_superuser true", false, Some("go")),
        ("acl_file own", false, Some("own")),
    ] {
        let config = config(&format!(
            "@backends files, postgres\n@acl_path go\n{POSTGRES}@pg_superquery select $1\n{lines}"
        ));
        let sql = config.authentication[0].postgresql.as_ref().unwrap();
        assert_eq!(sql.superuser_query.is_some(), has_superusers, "{lines}");
        let policy = config.policy.unwrap();
        assert_eq!(policy.acl_file, acl_file.map(Into::into), "{lines}");
        assert_eq!(policy.go_auth.unwrap().mosquitto_acl, acl_file != Some("go"), "{lines}");
    }
}

#[test]
fn postgresql_on_another_machine_is_verified_unless_an_option_says_otherwise() {
    for (lines, address, mode) in [
        ("", "localhost:5432", TlsMode::Disable),
        ("@pg_host db\n@pg_host ::1", "[::1]:5432", TlsMode::Disable),
        ("@pg_host /run/pg\n@pg_port 7", "/run/pg/.s.PGSQL.7", TlsMode::Disable),
        ("@pg_host db", "db:5432", TlsMode::VerifyFull),
        ("@pg_host db\n@pg_sslmode disable", "db:5432", TlsMode::Disable),
        ("@pg_sslmode require\n@pg_sslrootcert ca", "localhost:5432", TlsMode::VerifyCa),
    ] {
        let config = config(&format!("@backends postgres\n{POSTGRES}{lines}"));
        let sql = config.authentication[0].postgresql.as_ref().unwrap();
        assert_eq!((sql.address.as_str(), sql.tls.mode), (address, mode));
    }
}

#[test]
fn a_redis_cluster_has_its_own_addresses_and_no_database() {
    for option in ["redis_cluster_addresses", "redis_addresses"] {
        let config = config(&format!(
            "@backends redis\n@redis_mode cluster\n@redis_db 3\n@{option} a:1, b:2"
        ));
        let redis = config.authentication[0].redis.as_ref().unwrap().servers();
        assert!(redis.cluster && redis.database == 0 && redis.addresses().eq(["a:1", "b:2"]));
    }
}

#[test]
fn each_listener_uses_only_its_own_plugin() {
    let config = config(
        "@backends redis\nper_listener_settings true\nlistener 3\nplugin go-auth.so\n\
         @backends redis\n@cache true\n@auth_cache_seconds 90\n@acl_cache_seconds 40",
    );
    let sources = config.authentication.iter();
    let sources = sources.map(|own| (&*own.name, own.listeners.join(","), own.cache_seconds));
    assert_eq!(
        sources.collect::<Vec<_>>(),
        [("redis", "port-2".into(), Some(0)), ("redis-2", "port-3".into(), Some(40))]
    );
}

/// `ann` has a password, with a salt as text.
fn policy(go_auth: Option<GoAuthPolicy>, acl: &str) -> Policy {
    let hash = PasswordHash::pbkdf2_sha512(b"secret", b"twelve bytes", 1).unwrap();
    let passwords = format!(
        "ann:PBKDF2$sha512$1$twelve bytes${}\r\n",
        hash.as_str().rsplit('$').next().unwrap()
    );
    let read = policy_records(&PolicyTexts {
        password_file: Some(NamedText { path: "p", text: &passwords }),
        acl_file: Some(NamedText { path: "a", text: acl }),
        has_providers: true,
        go_auth: go_auth.map(|how| GoAuthPolicy { salt_encoding: SaltEncoding::Utf8, ..how }),
        ..PolicyTexts::default()
    });
    Policy::from_records(read.unwrap().records).unwrap()
}

fn outside(name: &str) -> String {
    ExternalUser { source: "s".to_owned(), ..ExternalUser::default() }.stored_name(name).to_string()
}

/// Whether the user may publish, receive and subscribe.
fn may(policy: &Policy, user: &str, topic: &str) -> [bool; 3] {
    [Publish, Receive, Subscribe]
        .map(|action| policy.authorizer(Some(user), "c").allows(action, topic))
}

#[test]
fn the_plugins_acl_file_applies_equally_to_records_and_provider_users() {
    let acl = "topic read all/%u\ntopic deny own/secret\npattern deny +/key\nuser\tann\r\n\ttopic own/#\n\
               topic subscribe other\ntopic $SYS/#\nuser bob\ntopic #\n";
    for (names_only, ann) in [(false, "ann".to_owned()), (true, outside("ann"))] {
        let policy = policy(Some(GoAuthPolicy { names_only, ..GoAuthPolicy::default() }), acl);
        let password = policy.client("ann").and_then(|ann| ann.password.as_ref());
        assert_eq!(password.is_some_and(|hash| hash.verify(b"secret")), !names_only);
        assert_eq!(may(&policy, &ann, "own/x"), [true; 3]);
        assert_eq!(may(&policy, &ann, "all/ann"), [false, true, true]);
        assert_eq!(may(&policy, &ann, "other"), [false, false, true]);
        for topic in ["own/secret", "all/bob", "$SYS/key"] {
            assert_eq!(may(&policy, &ann, topic), [false; 3], "{topic}");
        }
        // The password file lacks bob, so only the general lines count.
        assert_eq!(may(&policy, &outside("bob"), "all/bob"), [false, true, true]);
    }
}

#[test]
fn the_mosquitto_acl_file_applies_to_provider_users() {
    for how in [None, Some(GoAuthPolicy { mosquitto_acl: true, ..GoAuthPolicy::default() })] {
        let policy =
            policy(how, "topic open\npattern all/#\nuser bob\ntopic own\ntopic deny all/x");
        assert!(policy.client("bob").is_none());
        let writes =
            |user| ["open", "own", "all/x"].map(|topic| may(&policy, &outside(user), topic)[0]);
        assert_eq!([writes("bob"), writes("eve")], [[false, true, false], [false, false, true]]);
    }
}
