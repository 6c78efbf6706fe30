//! The PostgreSQL, MySQL and Redis authenticators.

use operator_migration::Difference::Unsupported;

use crate::*;

#[test]
fn a_database_keeps_its_query_and_its_hash_scheme() {
    let conf = r#"authentication {
        mechanism = password_based, backend = postgresql, server = "db:5432", database = mqtt
        password = db-secret, password_hash_algorithm {name = md5, salt_position = suffix}
        query = "SELECT password_hash, salt FROM users WHERE name = ${username} LIMIT 1"
    }"#;
    let there = imported(&[("emqx.conf", conf)]);
    let expected = json!({
        "/authentication/0/postgresql/query": "SELECT password_hash, salt FROM users WHERE name = $1 LIMIT 1",
        "/authentication/0/hashScheme": "md5:suffix",
        "/authentication/0/cache": "0s",
    });
    assert_fields(&spec(&there), &expected);
    assert!(!public_text(&there).contains("db-secret"));
    let mysql = spec(&imported(&[("emqx.conf", &conf.replace("postgresql", "mysql"))]));
    let query = "SELECT password_hash, salt FROM users WHERE name = ? LIMIT 1";
    assert_eq!(mysql["authentication"][0]["mysql"]["query"], query);
}

#[test]
fn a_sql_authorizer_becomes_the_acl_query_of_the_authenticator_with_its_database() {
    let conf = r#"authentication {
        mechanism = password_based, backend = postgresql, server = db, database = mqtt
        query = "SELECT password_hash FROM users WHERE name = ${username}"
    }
    authorization {no_match = deny, sources = [{type = postgresql, database = mqtt, server = db
        query = "SELECT action, permission, topic FROM acl WHERE owner = ${username}"}]}"#;
    for (backend, parameter) in [("postgresql", "$1"), ("mysql", "?")] {
        let import = |old, new| {
            let conf = conf.replace("postgresql", backend).replace(old, new);
            spec(&imported(&[("emqx.conf", &conf)]))["authentication"][0][backend]["aclQuery"]
                .take()
        };
        let query = format!("SELECT action, permission, topic FROM acl WHERE owner = {parameter}");
        assert_eq!(import("", ""), query);
        for (old, new) in [
            ("mqtt, server = db", "mqtt, server = other"),
            ("owner = ${username}", "owner = ${clientid}"),
            ("action, permission, topic", "topic"),
        ] {
            assert_eq!(import(old, new), Value::Null, "{new}");
        }
    }
}

#[test]
fn a_provider_reads_only_the_fields_that_emqx_reads() {
    let import =
        |settings: &str| imported(&[("emqx.conf", &format!("authentication {{{settings}}}"))]);
    let fields = |there: &Imported| spec(there)["authentication"][0]["emqxFields"].clone();
    let sql = import(
        r#"backend = mysql, server = "db:3306", database = d, query = "SELECT * FROM u WHERE email = ${username}""#,
    );
    assert_eq!(
        fields(&sql),
        json!(["password_hash", "password", "salt", "is_superuser", "clientid_override"])
    );

    let redis = |names| {
        import(&format!(r#"backend = redis, server = r, cmd = "HMGET u:${{username}} {names}""#))
    };
    assert_eq!(fields(&redis("is_superuser  'password'")), json!(["password", "is_superuser"]));
    assert!(spec(&redis("salt"))["authentication"][0].is_null());
    assert_says(&redis("password clientid_override"), Unsupported, &["cannot replace a client ID"]);
}
