//! Computes a time series from a numeric value in a stream's payloads.
//!
//! The intervals share a time budget, so any range yields a complete chart, if necessary from only
//! the first messages of each interval.

use std::ops::Range;
use std::time::{Duration, Instant};

use axum::Json;
use broker_admin_api::{StreamPoint, StreamSeries, StreamSeriesQuery};
use broker_core::state::streams::Item;
use broker_sql::{Context, Query};
use serde::Deserialize;
use serde_json::Value;

use super::scan::Scan;
use crate::api_error::ApiError;
use crate::paging::page_size;
use crate::record_edits::invalid;
use crate::route_definition::{Answer, Call};
use crate::rule_dry_run::with_rule;
use broker_kinds::integrations::with_sql_message;

/// The time budget for all intervals.
const TIME: Duration = Duration::from_secs(3);
/// Each interval reads at least one message, until the budget is exceeded by this much.
const OVERTIME: Duration = Duration::from_secs(2);

pub(super) async fn series(
    Call(context, actor, query): Call<StreamSeriesQuery>,
) -> Answer<StreamSeries> {
    let (limit, scan) = (page_size(query.limit)?, Scan::of(&context, &query.name, query.filter)?);
    let ids = scan.range(query.start.as_deref(), query.end.as_deref())?;
    let ids = ids.start.max(scan.stats.oldest_id.unwrap_or(ids.end))..ids.end;
    scan.audit(actor, "numbers");
    let sql = format!("SELECT float({}\n) AS number FROM \"#\"", query.value);
    let schemas = context.kinds.schemas.current();
    let series = with_rule(sql, move |rule| {
        let rule = rule.map_err(|error| {
            invalid(format!("value: must be an expression such as payload.temp: {}", error.message))
        })?;
        let now_ns = scan.time().date(scan.now).0.cast_signed().saturating_mul(1_000_000);
        let context =
            Context { rule: "series", now_ns, schemas: Some(&schemas), ..Context::default() };
        aggregate(&scan, &ids, limit, |item| numeric_value(&rule.query, &context, item))
    });
    series.await?.map(Json)
}

fn aggregate(
    scan: &Scan,
    ids: &Range<u64>,
    limit: usize,
    number: impl Fn(Item<'_>) -> Option<f64>,
) -> Result<StreamSeries, ApiError> {
    // Identifiers are microseconds.
    let span = ids.end.saturating_sub(ids.start);
    let step_ms = span.div_ceil(limit as u64 * 1_000).max(1);
    let (step, end) = (step_ms * 1_000, Instant::now() + TIME);
    let mut series = StreamSeries { step_ms, ..StreamSeries::default() };
    let intervals = span.div_ceil(step);
    for at in 0..intervals {
        let (first, now) = (ids.start + at * step, Instant::now());
        if now > end + OVERTIME {
            return Err(invalid(
                "the series takes too long: lower the limit, or simplify the value",
            ));
        }
        // Messages come in bursts, so allot time by the share of the remaining messages.
        let own = first..ids.end.min(first + step);
        let share =
            scan.estimate_count(&own) as f64 / scan.estimate_count(&(first..ids.end)).max(1) as f64;
        let share = share.clamp(1.0 / (intervals - at) as f64, 1.0);
        let deadline = now + end.saturating_duration_since(now).mul_f64(share);
        let at_ms = scan.time().date_of_id(first).0;
        let mut point = StreamPoint { at_ms, ..StreamPoint::default() };
        let mut has_time = true;
        let stop = scan.visit_messages(&own, Some(deadline), |item| {
            if !has_time {
                return false;
            }
            match number(item) {
                Some(value) => add(&mut point, value),
                None => series.skipped += 1,
            }
            has_time = Instant::now() < deadline;
            true
        })?;
        series.sampled |= stop.is_some();
        series.points.extend((point.count > 0).then_some(point));
    }
    Ok(series)
}

fn numeric_value(query: &Query, context: &Context<'_>, item: Item<'_>) -> Option<f64> {
    #[derive(Deserialize)]
    struct Selected {
        number: Value,
    }
    let run = |message: &broker_sql::Message<'_>| query.run(message, context);
    let rows = with_sql_message(&item.stamp(), &item.to_message(), "", run)?.ok()?;
    match serde_json::from_str::<Selected>(&rows.first()?.to_json()).ok()?.number {
        Value::Bool(is_set) => Some(u8::from(is_set).into()),
        Value::String(text) => text.parse().ok().filter(|it: &f64| it.is_finite()),
        other => other.as_f64(),
    }
}

fn add(point: &mut StreamPoint, value: f64) {
    if point.count == 0 {
        (point.min, point.max) = (value, value);
    }
    point.count += 1;
    (point.min, point.max) = (point.min.min(value), point.max.max(value));
    // A sum of large numbers would be infinite.
    point.mean += value / point.count as f64 - point.mean / point.count as f64;
}
