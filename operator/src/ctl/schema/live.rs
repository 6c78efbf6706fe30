//! Sampling of live messages, and `schema test --live`.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{WatchRequest, WatchedMessage, path};
use broker_schema::{PublishHistory, Schemas};
use broker_sql::{Message, Properties};
use futures::future::select_all;
use mqtt_protocol::topic::{covers, matches, validate_filter};
use operator_api::MqttCluster;
use serde::Serialize;
use serde_json::json;

use super::dry_run::{Chosen, TestArgs, serialized_name, transform_context, warning_lines};
use crate::ctl::command_context::Session;
use crate::ctl::failover_client::FailoverClient;
use crate::ctl::live_view::View;
use crate::ctl::output::{CommandOutput, columns, join_sections};

/// A broker allows eight live views per caller.
const FILTERS_MAX: usize = 8;
/// Maximum failure reasons in the table.
const REASONS_SHOWN: usize = 20;

/// The filters and limits of a sampling run.
pub(super) struct Watch<'a> {
    pub(super) filters: &'a [String],
    pub(super) count: u64,
    pub(super) time: Duration,
}

impl Watch<'_> {
    /// Passes each complete message to `take` until the count, the timeout or an interrupt. Fails
    /// if none arrived. Returns the number of truncated messages.
    pub(super) async fn run(
        &self,
        session: &Session,
        cluster: &MqttCluster,
        take: impl FnMut(&WatchedMessage, Vec<u8>),
    ) -> Result<u64> {
        let filters = self.widest_filters()?;
        let brokers = &FailoverClient::open(session, cluster).await?;
        session.progress.stop();
        let (take, taken, cut) = (&RefCell::new(take), &Cell::new(0), &Cell::new(0));
        let views = filters.iter().enumerate().map(|(at, filter)| {
            let request = |id, cursor| WatchRequest { id, filter: (*filter).to_owned(), cursor };
            let start_message = format!("watching {filter}");
            let view =
                View { path: path::MESSAGES_WATCH, start_message, entry_noun: "messages", request };
            let earlier = &filters[..at];
            let each = move |message: WatchedMessage| {
                let payload = STANDARD.decode(&message.payload.base64)?;
                if earlier.iter().any(|filter| matches(filter, &message.topic)) {
                    // Duplicate: the other filter's view also reports it.
                } else if (payload.len() as u64) < message.payload.bytes {
                    cut.set(cut.get() + 1);
                } else {
                    take.borrow_mut()(&message, payload);
                    taken.set(taken.get() + 1);
                }
                Ok(taken.get() < self.count)
            };
            Box::pin(async move { view.stream_entries(session, brokers, each).await })
        });
        tokio::select! {
            (ended, ..) = select_all(views) => ended?,
            () = tokio::time::sleep(self.time) => {}
            _ = tokio::signal::ctrl_c() => {}
        }
        let (filters, cut) = (filters.join(" or "), cut.get());
        ensure!(taken.get() + cut > 0, "no messages received on {filters}: increase --timeout");
        ensure!(taken.get() > 0, "the messages on {filters} are too long for a live view");
        Ok(cut)
    }

    /// The filters that no other one covers.
    fn widest_filters(&self) -> Result<Vec<&str>> {
        let mut widest: Vec<&str> = Vec::new();
        for filter in self.filters {
            ensure!(validate_filter(filter).is_ok(), "{filter:?} is not a valid topic filter");
            if !widest.iter().any(|wider| covers(wider, filter)) {
                widest.retain(|narrower| !covers(filter, narrower));
                widest.push(filter);
            }
        }
        ensure!(
            (1..=FILTERS_MAX).contains(&widest.len()),
            "1 to {FILTERS_MAX} filters can be watched at once: specify one with --topic"
        );
        Ok(widest)
    }
}

/// The messages that would fail for one reason, with the first of them.
#[derive(Serialize)]
struct Group {
    schema: String,
    reason: String,
    outcome: String,
    messages: u64,
    topic: String,
    client_id: String,
}

#[derive(Default)]
struct Tally {
    tried: u64,
    failed: u64,
    /// By schema and version.
    passed: BTreeMap<(String, u32), u64>,
    groups: BTreeMap<(String, String), Group>,
    /// Keyed by client, because a live view does not distinguish connections.
    histories: BTreeMap<String, PublishHistory>,
}

impl Tally {
    fn evaluate(
        &mut self,
        schemas: &Schemas,
        seen: &WatchedMessage,
        payload: &[u8],
        username: &str,
    ) {
        let Some(checks) = schemas.for_topic(&seen.topic) else { return };
        let given = &seen.properties;
        let user: Vec<_> = given.user_properties.iter().map(|[a, b]| (&**a, &**b)).collect();
        let message = Message {
            topic: &seen.topic,
            payload,
            qos: seen.qos,
            retain: seen.retain,
            client_id: seen.client_id.as_deref().unwrap_or_default(),
            username: Some(username).filter(|name| !name.is_empty()),
            received_ms: seen.at_ms.cast_signed(),
            node: &seen.broker,
            properties: Properties {
                user: &user,
                content_type: given.content_type.as_deref(),
                response_topic: given.response_topic.as_deref(),
                message_expiry: given.message_expiry_seconds,
                ..Properties::default()
            },
            ..Message::default()
        };
        let client = seen.client_id.clone().filter(|_| checks.needs_publish_history());
        let history =
            client.map(|id| self.histories.entry(id).or_insert_with(|| PublishHistory::new(0)));
        let verdict = checks.evaluate(&message, &transform_context(), history);
        self.tried += 1;
        self.failed += u64::from(!verdict.failures.is_empty());
        for passed in verdict.passed {
            let name = schemas.all()[passed.schema].name().to_owned();
            passed.version.into_iter().for_each(|version| {
                *self.passed.entry((name.clone(), version)).or_default() += 1;
            });
        }
        for failure in verdict.failures {
            let reason = failure.reason.reveal().to_owned();
            let group = self.groups.entry((failure.name.clone(), reason.clone()));
            let first = || Group {
                outcome: serialized_name(failure.outcome),
                schema: failure.name,
                reason,
                messages: 0,
                topic: seen.topic.clone(),
                client_id: message.client_id.to_owned(),
            };
            group.or_insert_with(first).messages += 1;
        }
    }
}

pub(super) async fn test_live(
    session: &Session,
    cluster: &MqttCluster,
    chosen: &Chosen,
    args: &TestArgs,
) -> Result<CommandOutput> {
    let filters = args.topic.as_ref().map_or(&*chosen.filters, std::slice::from_ref);
    let (watch, mut tally) =
        (Watch { filters, count: args.count, time: args.timeout }, Tally::default());
    let evaluate = |seen: &WatchedMessage, payload: Vec<u8>| {
        tally.evaluate(&chosen.schemas, seen, &payload, &args.username);
    };
    let too_long = watch.run(session, cluster, evaluate).await?;
    let Tally { tried, failed, passed, groups, .. } = tally;
    ensure!(tried > 0, "no schema covers the received messages: choose another --topic");
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| Reverse(group.messages));
    let reasons = groups.iter().take(REASONS_SHOWN).map(|it| {
        let count = it.messages.to_string();
        [&count, &it.outcome, &it.schema, &it.topic, &it.client_id, &it.reason].map(String::clone)
    });
    let versions = passed.iter().map(|((name, version), count)| (name, version, count));
    let rows = versions.clone().map(|(name, at, n)| [name.clone(), at.to_string(), n.to_string()]);
    let mut summary = format!("{failed} of {tried} messages would fail\n");
    if too_long > 0 {
        summary += &format!("{too_long} more were too long for a live view, and were not tested\n");
    }
    if let more @ 1.. = groups.len().saturating_sub(REASONS_SHOWN) {
        summary += &format!("{more} less frequent reasons omitted: use -o json for all\n");
    }
    let text = join_sections([
        summary,
        columns(
            ["MESSAGES", "WOULD BE", "SCHEMA", "FIRST TOPIC", "FIRST CLIENT", "REASON"],
            reasons,
        ),
        columns(["SCHEMA", "VERSION", "PASSED"], rows),
        warning_lines(&chosen.warnings),
    ]);
    let passed =
        versions.map(|(name, at, n)| json!({"schema": name, "version": at, "messages": n}));
    let json = json!({
        "tried": tried, "failed": failed, "too_long": too_long, "failures": groups,
        "passed": Vec::from_iter(passed), "warnings": chosen.warnings,
    });
    Ok(CommandOutput { text, json, is_success: failed == 0 })
}
