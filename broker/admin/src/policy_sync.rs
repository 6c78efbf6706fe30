//! Routes that the operator uses to compare and update its records.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Path;
use broker_admin_api::AdminRole::Administrator;
use broker_admin_api::{PolicyChangeApplied, Reason, path};
use broker_extension::{ExtensionRecord, ModuleChunk};
use broker_integration_spec::{BridgeRecord, RuleRecord, SinkRecord, StreamRecord};
use broker_policy::{BucketIndex, BucketKeys, PolicyChange, PolicyDigests, Record};
use broker_records::{Kind as _, Owner, Ownership, RecordKey};
use broker_schema::SchemaRecord;

use super::AdminContext;
use super::api_error::ApiError;
use super::caller::Caller;
use super::route_definition::{Answer, Call, Route, get, post};
use broker_cluster::records::SyncError;

/// Maximum body size of a change. JSON is larger than the Raft log encoding.
pub(super) const CHANGE_BYTES_MAX: usize = 16 << 20;

/// The kinds that can be read back. Other records hold hashes.
const READABLE_KINDS: [&str; 7] = [
    RuleRecord::KIND,
    SinkRecord::KIND,
    BridgeRecord::KIND,
    SchemaRecord::KIND,
    ExtensionRecord::KIND,
    ModuleChunk::KIND,
    StreamRecord::KIND,
];

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Administrator, path::POLICY_DIGESTS, digests, "Returns all record bucket digests."),
        get(
            Administrator,
            "/v1/policy/buckets/{number}",
            bucket,
            "Lists the keys and digests in a bucket.",
        ),
        post(Administrator, path::POLICY_CHANGES, apply_change, "Changes the operator's records.")
            .body_bytes_max(CHANGE_BYTES_MAX),
        post(
            Administrator,
            path::POLICY_OWNERS,
            owners,
            "Lists records not owned by the operator.",
        )
        .body_bytes_max(CHANGE_BYTES_MAX),
        post(
            Administrator,
            path::POLICY_RECORDS,
            records,
            "Lists rule, sink, bridge, schema and extension records.",
        )
        .body_bytes_max(CHANGE_BYTES_MAX),
    ]
}

async fn digests(context: AdminContext) -> Json<PolicyDigests> {
    Json(context.records.current().digests())
}

async fn bucket(context: AdminContext, Path(number): Path<String>) -> Answer<BucketKeys> {
    let number: BucketIndex = number.parse().map_err(|_| {
        ApiError::new(
            Reason::BadRequest,
            format!("bucket {number:?} must be a number from 0 to 255"),
        )
    })?;
    Ok(Json(context.records.current().bucket_keys(number)))
}

async fn apply_change(
    Call(context, caller, mut change): Call<PolicyChange, Caller>,
) -> Answer<PolicyChangeApplied> {
    if caller.is_operator() {
        // A deleted resource has no editor, so audit the record's stored origin.
        for key in &change.removals {
            change.provenance.entry(key.clone()).or_default();
        }
    } else {
        // Other callers could use this to impersonate a resource in the audit trail.
        change.provenance.clear();
    }
    match context.records.sync(&caller.actor(), &change).await {
        Ok(log_index) => {
            Ok(Json(PolicyChangeApplied { revision: change.to.to_string(), log_index }))
        }
        Err(error @ SyncError::Moved { current, .. }) => {
            Err(ApiError::revision_mismatch(error.to_string(), current.to_string()))
        }
        Err(SyncError::Records(error)) => Err(error.into()),
    }
}

async fn owners(Call(context, _, keys): Call<Vec<RecordKey>>) -> Answer<Vec<Ownership>> {
    let policy = context.records.current();
    let foreign =
        keys.iter().filter_map(|key| policy.records().check_ownership(Owner::Operator, key).err());
    Ok(Json(foreign.collect()))
}

async fn records(Call(context, _, keys): Call<BTreeSet<RecordKey>>) -> Answer<Vec<Record>> {
    // The operator would delete a record missing from a lagging replica.
    let policy = context.records.read_latest().await?;
    let asked = keys.iter().filter(|key| READABLE_KINDS.contains(&key.kind_name()));
    Ok(Json(asked.filter_map(|key| Some(Record::clone(policy.records().get(key)?))).collect()))
}
