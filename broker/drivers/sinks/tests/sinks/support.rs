//! Test helpers that build batches and summarise their outcomes.

use std::time::{Duration, Instant};

use broker_config::{Secret, SinkSpec, SqlSink};
use broker_integration_spec::{Request, SqlRequest};
use broker_sinks::{AmbiguousError, Item, Outcome, Sink};
use broker_sql::Value;
use test_servers::{DATABASE, PASSWORD, Server, USER};

pub(crate) const OK: &str = "Delivered";

/// A sink without a target, which waits long enough for a busy machine.
pub(crate) fn patient() -> SinkSpec {
    SinkSpec { timeout_milliseconds: 60_000, ..SinkSpec::default() }
}

/// Writes `requests`, numbered from 1. Continues after one whose outcome is unknown.
pub(crate) async fn write(sink: &Sink, requests: &[Request], ordered: bool) -> Vec<Outcome> {
    let items: Vec<_> = requests
        .iter()
        .zip(1..)
        .map(|(request, id)| Item { id, row: 0, action: "a", request })
        .collect();
    let mut outcomes = sink.write(&items, ordered).await;
    assert_eq!(outcomes.len(), requests.len());
    while let Some(at) = outcomes.iter().position(|outcome| *outcome == Outcome::Untried) {
        outcomes.splice(at.., sink.write(&items[at..], ordered).await);
    }
    outcomes
}

/// Writes in order. The last of `expected` holds for the remaining requests too.
pub(crate) async fn expect(sink: &Sink, requests: &[Request], expected: &[&str]) {
    assert_outcomes(&write(sink, requests, true).await, expected);
}

pub(crate) fn assert_outcomes(outcomes: &[Outcome], expected: &[&str]) {
    for (index, outcome) in outcomes.iter().enumerate() {
        let full = match outcome {
            Outcome::Refused(reason) | Outcome::Doubted(AmbiguousError { reason, .. }) => {
                reason.reveal()
            }
            _ => "",
        };
        assert_like((outcome, full), expected[index.min(expected.len() - 1)]);
    }
}

/// Asserts that `value` shows each part of `expected`. `…` separates the parts.
pub(crate) fn assert_like(value: impl std::fmt::Debug, expected: &str) {
    let text = format!("{value:?}");
    assert!(expected.split('…').all(|part| text.contains(part)), "got {text}, expected {expected}");
    assert!(!text.contains(PASSWORD), "{text}");
}

/// Repeats one request while its server starts.
pub(crate) async fn deliver(sink: &Sink, request: Request) {
    let (deadline, requests) = (Instant::now() + Duration::from_secs(120), [request]);
    loop {
        match &write(sink, &requests, true).await[0] {
            Outcome::Retry(_) if Instant::now() < deadline => {}
            outcome => return assert_like(outcome, OK),
        }
    }
}

/// Writes the file with the sink's password.
pub(crate) fn password(server: &Server, text: &str) -> Option<Secret> {
    let file = server.dir().join("password");
    std::fs::write(&file, format!("{text}\r\n")).unwrap();
    Some(Secret::File { file })
}

/// The same server, by a name that its certificate lacks.
pub(crate) fn wrong_host(address: &str) -> String {
    address.replace("127.0.0.1", "localhost")
}

pub(crate) fn database(server: &Server) -> SqlSink {
    SqlSink {
        address: server.address(),
        database: DATABASE.into(),
        username: Some(USER.into()),
        password: password(server, PASSWORD),
        tls: server.tls(),
    }
}

/// One request for each JSON array in `rows`, which commas separate.
pub(crate) fn rows(statement: &str, rows: &str) -> Vec<Request> {
    let elements = |value: &Value| match value {
        Value::Array(elements) => elements.to_vec(),
        other => panic!("{other:?}"),
    };
    let rows = elements(&Value::from_json(format!("[{rows}]").as_bytes()).unwrap());
    rows.iter().map(|values| row(statement, elements(values))).collect()
}

pub(crate) fn row(statement: &str, parameters: Vec<Value>) -> Request {
    Request::Sql(SqlRequest { statement: statement.into(), parameters })
}
