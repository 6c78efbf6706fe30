//! Routes that list and revoke certificates.

use axum::Json;
use broker_admin_api::AdminRole::{Administrator, Viewer};
use broker_admin_api::{Reason, RevocationPage, RevocationQuery, RevocationRow, path};
use broker_policy::{Edit, Policy};
use broker_process::blocking::spawn_blocking;
use broker_process::wall_clock;
use broker_records::Owner;
use broker_revocation::{ListChanges, ListQuery, RevokeRequest, Revoked, SHARD_COUNT, Shard};

use super::api_error::ApiError;
use super::paging;
use super::route_definition::{Answer, Call, Route, post};

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Viewer, path::REVOCATIONS_SEARCH, search, "Lists revoked certificates."),
        post(Viewer, path::REVOCATIONS_LIST, list, "Returns changes to the revocation list."),
        post(Administrator, path::REVOCATIONS, revoke, "Revokes client certificates.")
            .body_bytes_max(super::policy_sync::CHANGE_BYTES_MAX),
    ]
}

async fn revoke(Call(context, actor, request): Call<RevokeRequest>) -> Answer<Revoked> {
    context.raft.wait_time_known().await?;
    let now = wall_clock::seconds();
    let is_confirmed = context.raft.state().time().is_date_confirmed(context.raft.now());
    let entries = &request.certificates;
    let plan = |policy: &Policy| match broker_revocation::revoke(policy, entries, now, is_confirmed)
    {
        Ok((edit, added)) => (edit, Ok(added)),
        Err(message) => (Edit::new(Owner::Console), Err(message)),
    };
    let edited = context.records.edit(&actor, plan).await?;
    let added = edited.value.map_err(|message| ApiError::new(Reason::InvalidField, message))?;
    let enforced =
        !request.no_wait && context.records.wait_enforced(edited.serial).await.is_empty();
    Ok(Json(Revoked { added, enforced }))
}

async fn list(Call(context, _, query): Call<ListQuery>) -> Answer<ListChanges> {
    // The operator would sign an incomplete CRL from a lagging replica.
    let policy = context.records.read_latest().await?;
    Ok(Json(spawn_blocking(move || query.missing_changes(&policy)).await?))
}

async fn search(Call(context, _, query): Call<RevocationQuery>) -> Answer<RevocationPage> {
    let policy = context.records.current();
    spawn_blocking(move || page(&policy, &query)).await?.map(Json)
}

/// Reads only the shards needed. Rows are ordered by shard, serial number and issuer.
fn page(policy: &Policy, query: &RevocationQuery) -> Result<RevocationPage, ApiError> {
    let (limit, wanted) =
        (paging::page_size(query.limit)?, broker_tls::serial_digits(&query.search));
    let after = paging::decode_cursor::<(usize, _, _)>("after", query.after.as_deref())?;
    let numbers = after.as_ref().map_or(0, |(number, ..)| *number)..=SHARD_COUNT;
    let shards = numbers.filter_map(|n| Some((n, policy.get::<Shard>(&Shard::name_of(n))?)));
    let mut rows = Vec::new();
    for (number, shard) in shards {
        for entry in shard.entries() {
            let key = (number, entry.serial.clone(), entry.issuer);
            let row = RevocationRow {
                serial: entry.serial.to_string(),
                issuer_id: entry.issuer.filter(|_| !entry.is_key()).map(String::from),
                is_key: entry.is_key(),
                is_declared: number == SHARD_COUNT,
                reason: entry.reason.as_str().to_owned(),
                revoked_at: entry.revoked_at,
                expires_at: entry.expires_at,
            };
            let is_found = row.issuer_id.iter().chain([&row.serial]).any(|id| id.contains(&wanted));
            if is_found && after.as_ref().is_none_or(|last| key > *last) {
                rows.push((key, row));
            }
        }
        if rows.len() > limit {
            break;
        }
    }
    let next = paging::truncate_to_page(&mut rows, limit, |(key, _)| key.clone());
    let revocations = rows.into_iter().map(|(_, row)| row).collect();
    Ok(RevocationPage { revocations, more: next.is_some(), next })
}
