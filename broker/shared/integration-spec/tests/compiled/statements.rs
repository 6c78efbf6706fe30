//! Tests of SQL statement templates.

use broker_config::ActionSpec;
use broker_integration_spec::{Request, Rule};
use broker_sql::Value;

use crate::{assert_refused, compile, request, spec, with};

fn rule(sink: &str, statement: &str) -> Result<Rule, String> {
    let mut spec = spec(&format!("sink.name = '{sink}'"));
    let ActionSpec::Sink(action) = &mut spec.actions[0] else { panic!("no sink") };
    action.statement = Some(statement.to_owned());
    compile(&spec)
}

fn bound(sink: &str, statement: &str, payload: &str) -> (String, Vec<Value>) {
    let Request::Sql(sql) = request(&rule(sink, statement).unwrap(), payload) else {
        panic!("no SQL")
    };
    (sql.statement.to_string(), sql.parameters)
}

#[test]
fn values_are_bound_with_and_without_quotes() {
    let statement = r#"INSERT INTO t VALUES (${id}, ${v}, '${v}', 'it''s ${v}', '{"v": "${v}"}');"#;
    let text = r#"'); --""#;
    let values = vec![
        Value::Int(7),
        text.into(),
        text.into(),
        format!("it's {text}").into(),
        r#"{"v": "'); --\""}"#.into(),
    ];
    for (sink, marks) in [("postgresql", "$1, $2, $3, $4, $5"), ("mysql", "?, ?, ?, ?, ?")] {
        assert_eq!(
            bound(sink, statement, &with(text)),
            (format!("INSERT INTO t VALUES ({marks})"), values.clone())
        );
    }
}

#[test]
fn a_missing_value_is_null() {
    assert!(bound("mysql", "CALL p(${v}, '${v}')", "{}").1.iter().all(Value::is_null));
}

#[test]
fn strings_names_and_comments_are_not_read_as_code() {
    for (sink, written, sent) in [
        ("postgresql", "-- it's ${v}\r\nselect ${v}::int; -- end", "select $1::int"),
        ("postgresql", "SELECT/* a /* ' */ ; */${v}", "SELECT $1"),
        ("postgresql", r"SELECT '\', E'\';', ${v}", r"SELECT '\', E'\';', $1"),
        (
            "postgresql",
            r#"SELECT $a$';$a$, "é;", a$b ? ${v}"#,
            r#"SELECT $a$';$a$, "é;", a$b ? $1"#,
        ),
        ("postgresql", "SELECT '${v.'a b'}'AS x", "SELECT $1 AS x"),
        ("mysql", r#"SELECT '\'?', `;`, "${v}" # it's"#, r"SELECT '\'?', `;`, ?"),
        ("mysql", "SELECT 1--${v}", "SELECT 1--?"),
    ] {
        let (statement, values) = bound(sink, written, "{}");
        assert_eq!((statement.as_str(), values.len()), (sent, 1));
    }
}

#[test]
fn a_bad_statement_is_refused_with_its_position() {
    for (sink, statement, advice) in [
        ("postgresql", "", "actions[0].sink.statement: specify a statement"),
        ("postgresql", "SELECT 1;\n SELECT 2", "line 2, column 2: write one statement"),
        ("postgresql", "SELECT\n${nothing}", "line 2, column 1"),
        ("postgresql", "INSERT INTO ${v} VALUES (1)", "only be used for values"),
        ("postgresql", "INSERT INTO t_${v} VALUES (1)", "only be used for values"),
        ("postgresql", "SELECT \"${v}\"", "only be used for values"),
        ("postgresql", "SELECT $1", "not $1 or ?"),
        ("postgresql", "SELECT $$ ${v} $$", "single quotes"),
        ("postgresql", "SELECT 'a", "column 8: close this quote"),
        ("postgresql", "COMMIT", "must start with"),
        ("mysql", "SELECT ?", "not $1 or ?"),
        ("mysql", "SELECT x'${v}'", "must not have a prefix"),
        ("mysql", "SELECT /*! 1 */", "executable comment"),
    ] {
        assert_refused(rule(sink, statement), advice);
    }
}

#[test]
fn no_sequence_of_special_tokens_panics_or_leaves_a_placeholder() {
    let tokens = ["'", "\"", "`", "$", "${v}", "\\", "é", "/*", "*/", "--", ";", " "];
    for number in 0..tokens.len().pow(3) {
        let tail =
            [0, 1, 2].map(|at| tokens[number / tokens.len().pow(at) % tokens.len()]).concat();
        for rule in
            ["postgresql", "mysql"].iter().flat_map(|sink| rule(sink, &format!("SELECT {tail}")))
        {
            let Request::Sql(sql) = request(&rule, &with("x")) else { panic!("no SQL") };
            assert!(!sql.statement.contains("${"), "{tail}");
        }
    }
}

#[test]
fn a_key_that_would_drop_rows_of_a_foreach_is_refused() {
    for (columns, statement, is_valid) in [
        ("item", "INSERT INTO t VALUES (${id}) on  conflict do nothing", false),
        ("id", "INSERT INTO t VALUES (${id}) ON CONFLICT (id) DO UPDATE SET a = 1, b = 2", false),
        ("*", "INSERT INTO t VALUES (${id}) ON DUPLICATE KEY UPDATE id = id", false),
        ("item", "INSERT IGNORE t VALUES (${id})", false),
        ("item", "INSERT INTO t VALUES (${id})", true),
        ("item", "INSERT IGNORE t VALUES ('${id}-${row_index}')", true),
        ("item", "INSERT INTO t VALUES (${id}, ${item}) ON CONFLICT (id, v) DO NOTHING", true),
        ("item.id AS id", "INSERT IGNORE t VALUES (${id})", true),
        ("id AS message", "INSERT IGNORE t VALUES (${message})", true),
    ] {
        let mut spec = spec(&format!("sink = {{ name = 'mysql', statement = {statement:?} }}"));
        spec.sql = format!("FOREACH payload DO {columns} FROM 'a'");
        match is_valid {
            true => drop(compile(&spec).unwrap()),
            false => assert_refused(compile(&spec), "add ${row_index}"),
        }
    }
}
