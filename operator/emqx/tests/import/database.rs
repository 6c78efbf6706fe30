//! The queries of SQL authenticators.

use crate::*;

fn provider(query: &str) -> Value {
    let conf = format!(
        r#"authentication {{backend = mysql, server = "db:3306", database = d, query = "{query}"}}"#
    );
    spec(&imported(&[("emqx.conf", &conf)]))["authentication"][0]["mysql"].clone()
}

#[test]
fn only_a_selected_is_superuser_gets_a_query() {
    for (start, expected) in [
        ("SELECT password_hash, u.is_superuser FROM u WHERE", true),
        ("SELECT (SELECT a FROM b) AS `IS_SUPERUSER`,password_hash FROM u WHERE", true),
        ("SELECT password_hash, is_superuser::int FROM u WHERE", true),
        ("SELECT password_hash -- , is_superuser\\nFROM u WHERE", false),
        ("SELECT password_hash FROM u WHERE NOT is_superuser AND", false),
        ("SELECT if(is_superuser, a, b) AS password_hash FROM u WHERE", false),
    ] {
        let provider = provider(&format!("{start} name = ${{username}}"));
        assert_eq!(provider["superuserQuery"].is_string(), expected, "{provider}");
    }
}

#[test]
fn no_column_that_emqx_ignores_can_rename_the_client() {
    for (columns, condition, expected) in [
        ("password_hash, salt, is_superuser", "email", Some("QUERY")),
        (
            "username, u.password, salt",
            "email",
            Some("SELECT password, salt FROM (QUERY\n) AS login"),
        ),
        (
            "password_hash, roles AS groups",
            "username",
            Some("SELECT password_hash FROM (QUERY\n) AS login"),
        ),
        (
            "id, password, '(--' AS salt",
            "email",
            Some("SELECT password, salt FROM (QUERY\n) AS login"),
        ),
        ("password_hash, s AS 'salt'", "username", Some("QUERY")),
        ("password_hash, salt::character varying", "username", Some("QUERY")),
        ("username, password_hash, s AS 'salt'", "email", None),
        ("id, password_hash AS password", "email", Some("SELECT password FROM (QUERY\n) AS login")),
        ("u.id, t.id, password", "email", None),
        ("*", "u.`username`", Some("QUERY")),
        ("password_hash, u.*", "email", None),
        ("*", "email = 'a' OR username", None),
    ] {
        let query = format!("SELECT {columns} FROM u WHERE {condition}=?");
        let expected = expected.map(|it| it.replace("QUERY", &query));
        assert_eq!(
            provider(&query.replace('?', "${username}"))["query"],
            json!(expected),
            "{query}"
        );
    }
}

#[test]
fn an_ordered_subquery_has_a_limit() {
    for (end, limits) in [("", 0), ("ORDER BY id DESC", 1), ("order by id LIMIT 1", 1)] {
        let provider = provider(&format!(
            "SELECT id, password, is_superuser FROM u WHERE name = ${{username}} {end}"
        ));
        let counts = ["query", "superuserQuery"]
            .map(|key| provider[key].as_str().unwrap().matches("LIMIT 1").count());
        assert_eq!(counts, [limits; 2], "{provider}");
    }
}

#[test]
fn all_columns_of_a_join_may_include_another_username() {
    assert!(provider("SELECT * FROM d JOIN owners WHERE d.username = ${username}").is_null());
}
