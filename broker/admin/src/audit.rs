//! Audit trail route. Reads the local replica, so it also works without a quorum.

use axum::Json;
use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use broker_admin_api::AdminRole::Operator;
use broker_admin_api::{AuditPage, AuditQuery, Reason, path};
use broker_process::blocking::spawn_blocking;
use broker_process::wall_clock;
use broker_records::audit::{AuditEntry, Event, Trail};

use super::api_error::ApiError;
use super::route_definition::{Answer, Route, get};
use super::{AdminContext, paging};
use broker_cluster::records::to_audit_line;

pub(super) fn routes() -> Vec<Route> {
    vec![get(Operator, path::AUDIT, list, "Lists audit trail entries.")]
}

async fn list(
    context: AdminContext,
    query: Result<Query<AuditQuery>, QueryRejection>,
) -> Answer<AuditPage> {
    let Query(query) =
        query.map_err(|error| ApiError::new(Reason::BadRequest, error.body_text()))?;
    let limit = paging::page_size_up_to(
        query.limit.unwrap_or(AuditQuery::LIMIT_MAX),
        AuditQuery::LIMIT_MAX,
    )?;
    let trail = context.records.watch_audit_trail().borrow().clone();
    Ok(Json(spawn_blocking(move || page(&trail, &query, limit)).await?))
}

fn page(trail: &Trail, query: &AuditQuery, limit: usize) -> AuditPage {
    let after = query.after.unwrap_or(0);
    let kept = trail.entries_after(after);
    let found: Vec<_> = kept.iter().filter(|entry| matches(entry, query)).collect();
    let more = found.len().saturating_sub(limit);
    let (shown, next) = match query.after {
        Some(_) if more > 0 => (&found[..limit], found[limit].number - 1),
        // A broker that lags must not move the cursor back.
        _ => (&found[more..], trail.last_number().max(after)),
    };
    AuditPage {
        entries: shown.iter().map(|entry| to_audit_line(entry)).collect(),
        next,
        more: more as u64,
        missed: next - after - kept.partition_point(|entry| entry.number <= next) as u64,
    }
}

fn matches(entry: &AuditEntry, query: &AuditQuery) -> bool {
    query.refused.is_none_or(|refused| refused == (entry.note.event == Event::Refused))
        && query.since.is_none_or(|since| {
            (wall_clock::to_unix_ms(entry.time_millis) / 1_000).cast_signed() >= since
        })
        && query.name.as_ref().is_none_or(|name| entry.note.mentions(name))
}

#[cfg(test)]
mod tests {
    use broker_records::audit::{PendingAuditEntry, TrailChange};
    use broker_records::{Actor, Via};

    use super::*;

    #[test]
    fn a_cursor_returns_every_entry_once_and_counts_evicted_entries() {
        let mut trail = Trail::default();
        let notes =
            vec![PendingAuditEntry::action(Actor::new(Via::File, "acl"), String::new()); 5_010];
        trail.apply(7_000, TrailChange { notes, ..TrailChange::default() });
        let read = |after, since| {
            let page = page(&trail, &AuditQuery { after, since, ..AuditQuery::default() }, 2);
            let numbers: Vec<_> = page.entries.iter().map(|line| line.number).collect();
            (numbers, page.next, page.more, page.missed)
        };
        assert_eq!(read(Some(4), None), (vec![11, 12], 12, 4_998, 6));
        assert_eq!(read(Some(12), Some(7)), (vec![13, 14], 14, 4_996, 0));
        assert_eq!(read(Some(12), Some(8)), (vec![], 5_010, 0, 0));
        assert_eq!(read(None, None), (vec![5_009, 5_010], 5_010, 4_998, 10));
        assert_eq!(read(Some(u64::MAX), None), (vec![], u64::MAX, 0, 0));
    }
}
