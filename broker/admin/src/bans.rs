//! Routes that list, create and remove client bans.

use std::cmp::Reverse;

use axum::Json;
use broker_admin_api::AdminRole::{Operator, Viewer};
use broker_admin_api::{BanChanged, BanList, BanRequest, BanSummary, UnbanRequest, path};
use broker_core::bans::Ban;
use broker_policy::{Edit, Policy, Record, RecordKey};
use broker_records::{Kind as _, Owner};

use super::AdminContext;
use super::api_error::ApiError;
use super::record_edits::{self, RECORDS_MAX, invalid};
use super::route_definition::{Answer, Call, Route, get, post};

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Viewer, path::BANS, list, "Lists active bans."),
        post(Operator, path::BANS, ban, "Temporarily bans a client ID, user or address."),
        post(Operator, path::BANS_REMOVE, remove, "Removes a ban."),
    ]
}

/// The date in Unix seconds, and its offset from cluster time in milliseconds.
fn date_and_offset(context: &AdminContext) -> (i64, i64) {
    let now = context.raft.now();
    let date = context.raft.state().time().date(now);
    ((date.0 / 1_000).cast_signed(), broker_core::time::difference(date, now))
}

fn stored_bans(policy: &Policy, offset: i64) -> impl Iterator<Item = Ban> {
    policy.all::<Ban>().map(move |ban| ban.converted_to_offset(offset))
}

async fn list(context: AdminContext) -> Json<BanList> {
    let (policy, (now, offset)) = (context.records.current(), date_and_offset(&context));
    let shown = |ban: Ban| BanSummary {
        kind: ban.kind,
        until: ban.expires_at.into(),
        created_at: ban.created_at,
        value: ban.value,
        reason: ban.reason,
    };
    let mut bans: Vec<_> =
        stored_bans(&policy, offset).filter(|ban| !ban.has_expired(now)).map(shown).collect();
    bans.sort_by_key(|ban| Reverse(ban.created_at));
    Json(BanList { bans })
}

async fn ban(Call(context, actor, body): Call<BanRequest>) -> Answer<BanChanged> {
    let BanRequest { kind, value, until, reason } = body;
    context.raft.wait_time_known().await?;
    let (now, offset) = date_and_offset(&context);
    let ban = Ban::new(kind, &value, until, reason, now).map_err(invalid)?.with_offset(offset);
    let changed =
        record_edits::commit(&context, &actor, |policy| plan_ban(policy, &ban, now, offset))
            .await?;
    Ok(Json(BanChanged { enforced: changed.enforced }))
}

/// Builds the edit that stores a ban and removes expired bans.
fn plan_ban(policy: &Policy, new: &Ban, now: i64, offset: i64) -> Result<Edit, ApiError> {
    let others = stored_bans(policy, offset).filter(|ban| ban.name() != new.name());
    let (lapsed, holding): (Vec<_>, Vec<_>) = others.partition(|ban| ban.has_expired(now));
    if holding.len() >= RECORDS_MAX {
        return Err(invalid(format!(
            "limit of {RECORDS_MAX} bans reached: remove one, or ban a network"
        )));
    }
    let record = Record::of(new).map_err(|error| invalid(error.to_string()))?;
    let removals = lapsed.iter().map(|ban| RecordKey::of::<Ban>(ban.name()));
    Ok(removals.fold(Edit::new(Owner::Console).put(record), Edit::remove))
}

async fn remove(Call(context, actor, body): Call<UnbanRequest>) -> Answer<BanChanged> {
    let UnbanRequest { kind, value } = body;
    let name = Ban::record_name(kind, &value).map_err(invalid)?;
    let changed = record_edits::remove::<Ban>(&context, &actor, &name).await?;
    Ok(Json(BanChanged { enforced: changed.enforced }))
}

#[cfg(test)]
mod tests {
    use broker_admin_api::BanKind;

    use super::*;

    #[test]
    fn a_full_ban_list_accepts_a_renewal_and_expired_bans_free_capacity() {
        let ban = |n: usize, until| {
            Ban::new(BanKind::ClientId, &n.to_string(), until, String::new(), 0).unwrap()
        };
        let records = (0..RECORDS_MAX).map(|n| Record::of(&ban(n, 10 + n as i64)).unwrap());
        let edit = records.fold(Edit::new(Owner::Console), Edit::put);
        let full = Policy::default().edited(&edit).unwrap();
        let count = |new: usize, now| {
            let edit = plan_ban(&full, &ban(new, 9_000), now, 0).ok()?;
            Some(full.edited(&edit).unwrap().all::<Ban>().count())
        };
        assert_eq!(count(RECORDS_MAX, 9), None);
        assert_eq!(count(0, 10), Some(RECORDS_MAX));
        assert_eq!(count(RECORDS_MAX, 12), Some(RECORDS_MAX - 2));
    }
}
