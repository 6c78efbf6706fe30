//! Dry run of a rule's SQL on messages supplied by the caller.
//!
//! The query sees only those messages: the SQL cannot access files, the network or the environment.
//! Only Sparkplug names come from other messages, and viewers do not get them. The rule meter
//! bounds memory and steps per message.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::AdminRole::{self, Viewer};
use broker_admin_api::{
    Reason, RuleSample, RuleTestRequest, RuleTestResult, SampleResult, SqlMistake, path,
};
use broker_integration_spec::Rule;
use broker_schema::Schemas;
use broker_sql::{Context, Message, Properties, Query, SyntaxError};
use tokio::sync::Semaphore;

use super::api_error::ApiError;
use super::caller::Caller;
use super::route_definition::{Answer, Call, Route, post};
use crate::metrics_history::unix_time;
use broker_kinds::STACK_BYTES;
use broker_process::blocking::run_on_new_thread;

const MESSAGES_MAX: usize = 100;
/// No further message is tested after this time.
const TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum total size of the rows in a response.
const ROWS_BYTES_MAX: usize = 1 << 20;
/// The publisher's address, as in `kubectl mqtt rule test`.
const PEER: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 50_000);

/// Serialises dry runs, limiting them to one core and one message's memory.
static TURN: Semaphore = Semaphore::const_new(1);

pub(super) fn routes() -> Vec<Route> {
    vec![post(Viewer, path::RULES_TEST, test, "Tests a query on sample messages.")]
}

/// Parses a query for `act` while holding the dry-run permit.
pub(super) async fn with_rule<T: Send + 'static>(
    sql: String,
    act: impl FnOnce(Result<Rule, SyntaxError>) -> T + Send + 'static,
) -> Result<T, ApiError> {
    run_with_permit(
        move || act(Query::parse(&sql).map(|query| Rule { query, actions: Vec::new() })),
    )
    .await
}

/// Runs a caller's SQL under the dry-run permit, on a thread with a rule's stack size.
pub(super) async fn run_with_permit<T: Send + 'static>(
    act: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let turn = TURN.acquire().await;
    let work = move || {
        // Hold the permit until the end, even if the caller disconnects.
        let _turn = turn;
        act()
    };
    let failed = |why| ApiError::new(Reason::Internal, format!("the test failed: {why}"));
    run_on_new_thread("rule-test", STACK_BYTES, work).await.map_err(failed)
}

/// The filters of FROM, and its events.
pub(super) fn from_clause(Rule { query, .. }: &Rule) -> [Vec<String>; 2] {
    [query.filters().to_vec(), query.events().iter().map(|of| of.topic().to_owned()).collect()]
}

async fn test(
    Call(context, Caller { role, .. }, body): Call<RuleTestRequest, Caller>,
) -> Answer<RuleTestResult> {
    let RuleTestRequest { sql, messages } = body;
    if messages.len() > MESSAGES_MAX {
        let message = format!("send at most {MESSAGES_MAX} messages at a time");
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    let schemas = context.kinds.schemas.current();
    let emqx_compatibility = context.config.mqtt.emqx_compatibility;
    let trial = move |rule| match rule {
        Ok(rule) => {
            let schemas = schemas_for_role(role, schemas);
            let context = Context {
                rule: "test",
                schemas: Some(&schemas),
                emqx_compatibility,
                ..Context::default()
            };
            let results = run_samples(&rule, &context, &messages, TIME_MAX);
            let [filters, events] = from_clause(&rule);
            RuleTestResult { error: None, filters, events, results }
        }
        Err(SyntaxError { line, column, message }) => {
            let error = Some(SqlMistake { line: line as u64, column: column as u64, message });
            RuleTestResult { error, ..RuleTestResult::default() }
        }
    };
    with_rule(sql, trial).await.map(Json)
}

/// Stored Sparkplug births are payloads, which viewers may not read.
fn schemas_for_role(role: AdminRole, schemas: Schemas) -> Schemas {
    if role > Viewer { schemas } else { Schemas::new(schemas.all().iter().cloned()) }
}

fn run_samples(
    rule: &Rule,
    context: &Context<'_>,
    samples: &[RuleSample],
    time_max: Duration,
) -> Vec<SampleResult> {
    let (started, mut left) = (Instant::now(), ROWS_BYTES_MAX);
    let one = |(id, sample)| {
        let tried = match id == 1 || started.elapsed() < time_max {
            true => run_sample(rule, context, id, sample),
            false => Err("not tested: earlier messages took too long; send fewer".to_owned()),
        };
        let mut rows = match tried {
            Ok(rows) => rows,
            Err(reason) => return SampleResult { rows: Vec::new(), reason: Some(reason) },
        };
        let all = rows.len();
        let fits = |row: &&String| left.checked_sub(row.len()).map(|rest| left = rest).is_some();
        let shown = rows.iter().take_while(fits).count();
        rows.truncate(shown);
        let cut =
            || format!("{shown} of {all} rows are shown, because responses are limited to 1 MiB");
        SampleResult { rows, reason: (shown < all).then(cut) }
    };
    (1..).zip(samples).map(one).collect()
}

/// The rows, or why there are none.
fn run_sample(
    rule: &Rule,
    context: &Context<'_>,
    id: i64,
    sample: &RuleSample,
) -> Result<Vec<String>, String> {
    if sample.qos > 2 {
        return Err("qos must be 0, 1 or 2".to_owned());
    }
    let payload = STANDARD.decode(&sample.payload_base64);
    let payload = payload.map_err(|error| format!("payload_base64 is not Base64: {error}"))?;
    let user: Vec<_> = sample.user_properties.iter().map(|(n, v)| (&**n, &**v)).collect();
    let now = unix_time().as_nanos();
    let now_ns = i64::try_from(now).unwrap_or(i64::MAX);
    let message = Message {
        id,
        is_replay: false,
        topic: &sample.topic,
        payload: &payload,
        qos: sample.qos,
        retain: sample.retain,
        client_id: &sample.client_id,
        username: sample.username.as_deref(),
        peer: Some(SocketAddr::from(PEER)),
        received_ms: now_ns / 1_000_000,
        node: "test",
        node_id: 0,
        properties: Properties { user: &user, ..Properties::default() },
    };
    let rows = rule.sample_rows(&message, &Context { now_ns, seed: now, ..*context });
    Ok(rows.map_err(|error| error.to_string())??.into_iter().map(|row| row.row).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use broker_schema::Schema;
    use broker_sql::{Meter, Value, sparkplug};

    use super::*;

    #[test]
    fn a_dry_run_is_bounded_in_time_and_response_size() {
        let query = Query::parse("SELECT payload FROM \"#\"").unwrap();
        let rule = Rule { query, actions: Vec::new() };
        let payload_base64 = STANDARD.encode("x".repeat(600_000));
        let sample = RuleSample { topic: "t".to_owned(), payload_base64, ..RuleSample::default() };
        for (time_max, words) in [(Duration::MAX, "0 of 1 rows"), (Duration::ZERO, "not tested")] {
            let results = run_samples(
                &rule,
                &Context::default(),
                &[sample.clone(), sample.clone()],
                time_max,
            );
            assert_eq!((results[0].rows.len(), results[1].rows.len()), (1, 0));
            assert!(results[1].reason.as_ref().unwrap().starts_with(words));
        }
    }

    #[test]
    fn a_viewer_cannot_read_metric_names_from_stored_sparkplug_births() {
        #[derive(Debug)]
        struct Kept(Vec<u8>);
        impl sparkplug::Births for Kept {
            fn with_birth(&self, _: &str, read: &mut dyn FnMut(&[u8])) {
                read(&self.0);
            }
        }
        let encoded = |metric: &str| {
            let json = format!(r#"{{"timestamp": 1, "seq": 1, "metrics": [{{{metric}}}]}}"#);
            let value = Value::from_json(json.as_bytes()).unwrap();
            sparkplug::encode(&value, &Meter::for_rule(0, 1)).unwrap()
        };
        let birth = encoded(r#""name": "flow", "alias": 7, "datatype": 9, "float_value": 0"#);
        let spec = r#"{"name": "plant", "topics": ["spBv1.0/#"],
            "versions": [{"version": 1, "sparkplug_b": {}}]}"#;
        let schema = Schema::compile(&serde_json::from_str(spec).unwrap()).unwrap();
        let schemas = Schemas::with_births([Arc::new(schema)], Some(Arc::new(Kept(birth))));
        let query = Query::parse(r#"SELECT spb_decode(payload) AS p FROM "spBv1.0/#""#).unwrap();
        let rule = Rule { query, actions: Vec::new() };
        let sample = RuleSample {
            topic: "spBv1.0/plant/DDATA/edge/pump".to_owned(),
            payload_base64: STANDARD.encode(encoded(r#""alias": 7, "float_value": 1.5"#)),
            ..RuleSample::default()
        };
        let is_named = |role| {
            let schemas = schemas_for_role(role, schemas.clone());
            let context = Context { schemas: Some(&schemas), ..Context::default() };
            let rows = run_sample(&rule, &context, 1, &sample).unwrap();
            rows[0].contains("flow")
        };
        assert_eq!([Viewer, AdminRole::Operator].map(is_named), [false, true]);
    }
}
