//! Schema dry runs, schema inference and payload decoding, serialised with rule dry runs.

use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{
    DecodeRequest, Decoded, InferRequest, Inferred, RuleSample, SchemaFormat, SchemaMistake,
    SchemaTestRequest, SchemaTestResult,
};
use broker_config::SchemaSpec;
use broker_schema::dry_run::{next_version, try_draft};
use broker_schema::{CompileError, format_name};
use broker_sql::Meter;

use super::not_found;
use crate::access_control::with_view;
use crate::api_error::ApiError;
use crate::record_edits::invalid;
use crate::route_definition::{Answer, Body, Call};
use crate::rule_dry_run::run_with_permit;

const MESSAGES_MAX: usize = 100;
/// The name of a schema that doesn't exist yet.
const NEW_NAME: &str = "new-schema";

/// The topic and the payload of each message.
type Samples = Vec<(String, Vec<u8>)>;

pub(super) async fn test(
    Call(context, _, body): Call<SchemaTestRequest>,
) -> Answer<SchemaTestResult> {
    let SchemaTestRequest { name, topics, definition, messages } = body;
    let (samples, schemas) = (samples(messages)?, context.kinds.schemas.current());
    let before = name.map(|name| schemas.get(&name).cloned().ok_or_else(|| not_found(&name)));
    let before = before.transpose()?;
    let new = || SchemaSpec { name: NEW_NAME.to_owned(), ..SchemaSpec::default() };
    let mut spec = before.as_ref().map_or_else(new, |before| before.spec().clone());
    if !topics.is_empty() {
        spec.topics = topics;
    }
    spec.versions.push(next_version(&spec, definition));
    let trial = move || (try_draft(&spec, before.as_deref(), &samples), spec);
    match run_with_permit(trial).await? {
        (Ok(result), spec) => {
            let manifest = with_view(&context, move |view| Ok(view.schema_manifest(&spec))).await?;
            Ok(Json(SchemaTestResult { manifest, ..result }))
        }
        (Err(CompileError { position, message }), _) => {
            let (line, column) = position.unzip();
            let error = Some(SchemaMistake { line, column, message });
            Ok(Json(SchemaTestResult { error, ..SchemaTestResult::default() }))
        }
    }
}

pub(super) async fn infer(body: Body<InferRequest>) -> Answer<Inferred> {
    let Json(InferRequest { messages }) = body?;
    let samples = samples(messages)?;
    let inferred = run_with_permit(move || broker_schema::infer(samples)).await?;
    inferred.map(Json).ok_or_else(|| invalid("send at least one JSON or Sparkplug B message"))
}

pub(super) async fn decode(Call(context, _, body): Call<DecodeRequest>) -> Answer<Option<Decoded>> {
    let DecodeRequest { topic, payload_base64 } = body;
    let (payload, schemas) = (decode_payload(&payload_base64)?, context.kinds.schemas.current());
    let read = move || {
        let Ok(read) = schemas.decode(&topic, &payload) else {
            return decode_sparkplug(&topic, &payload);
        };
        (read.format != SchemaFormat::JsonSchema).then(|| read.into())
    };
    run_with_permit(read).await.map(Json)
}

/// Sparkplug B is recognised by topic, without a schema. Non-conforming payloads are decoded too.
fn decode_sparkplug(topic: &str, payload: &[u8]) -> Option<Decoded> {
    topic.strip_prefix("spBv1.0/")?;
    let value = broker_sql::sparkplug::decode(payload, &Meter::for_rule(payload.len(), 1)).ok()?;
    let read_by = format_name(SchemaFormat::SparkplugB).to_owned();
    Some(Decoded { read_by, json: value.to_json() })
}

fn samples(messages: Vec<RuleSample>) -> Result<Samples, ApiError> {
    if messages.len() > MESSAGES_MAX {
        return Err(invalid(format!("send at most {MESSAGES_MAX} messages at a time")));
    }
    messages.into_iter().map(|it| Ok((it.topic, decode_payload(&it.payload_base64)?))).collect()
}

fn decode_payload(base64: &str) -> Result<Vec<u8>, ApiError> {
    STANDARD.decode(base64).map_err(|why| invalid(format!("payload_base64 is not Base64: {why}")))
}
