//! Predicts how rules, bridges and streams would handle a client's message.

use broker_admin_api::{IntegrationKind, WayIntegration, WayIntegrationOutcome as Outcome};
use broker_core::feed::Stamp;
use broker_core::router::Message;
use broker_integration_spec::RuleRecord;
use broker_process::wall_clock;
use broker_records::Opaque;
use broker_sql::{Context, Query};

use super::plan::Key;
use super::{Integrations, with_sql_message};

impl Integrations {
    /// Explains the matching streams. A full one rejects the publish if the publisher can be
    /// notified (`can_be_told`), and then no other stream stores the message.
    pub fn explain_streams(
        &self,
        stamp: &Stamp,
        message: &Message,
        can_be_told: bool,
    ) -> Vec<WayIntegration> {
        let state = self.env.raft.state();
        let without_room = if can_be_told { Outcome::Refused } else { Outcome::Dropped };
        let one = |(name, takes): (String, bool)| {
            let (outcome, why) = match takes {
                _ if state.is_disk_low() => (without_room, "the disk is nearly full"),
                false => (without_room, "the stream is full"),
                true => (Outcome::Stored, "stored for replay"),
            };
            WayIntegration { kind: IntegrationKind::Stream, name, outcome, why: why.into() }
        };
        let all = state.dry_run_streams(stamp, message).into_iter().map(one);
        let (refusing, others): (Vec<_>, _) = all.partition(|it| it.outcome == Outcome::Refused);
        if refusing.is_empty() { others } else { refusing }
    }

    /// Explains the matching integrations, ordered by kind and name. May be slow with `runs_sql`.
    pub fn explain(&self, stamp: &Stamp, message: &Message, runs_sql: bool) -> Vec<WayIntegration> {
        let state = self.env.raft.state();
        let wanting = state.feeds().dry_run_offer(stamp, message);
        let streams = state.dry_run_streams(stamp, message);
        let by_stream = |record: &Opaque| {
            let RuleRecord(spec) = (!streams.is_empty()).then(|| record.read())??;
            let is_kept = streams.get(&spec.stream?.name).filter(|takes| **takes)?;
            Query::parse(&spec.sql).ok()?.matches_topic(message.topic()).then_some(is_kept)
        };
        let policy = self.env.raft.policy().borrow().policy.clone();
        let explained = (self.env.records_in)(&policy).into_iter().filter_map(|(kind, record)| {
            let has_room = wanting.get(&Key::new(kind, &record.name).feed());
            let (outcome, why) = match (has_room.or_else(|| by_stream(record))?, kind) {
                (false, _) => (Outcome::Dropped, "its queue is full".to_owned()),
                (true, IntegrationKind::Rule) if runs_sql => {
                    self.explain_rule(record, stamp, message)
                }
                (true, IntegrationKind::Rule) => {
                    (Outcome::Queued, "FROM matches; provide a payload to test the SQL".to_owned())
                }
                (true, _) => (Outcome::Queued, "queued for the remote broker".to_owned()),
            };
            Some(WayIntegration { kind, name: record.name.clone(), outcome, why })
        });
        let mut all: Vec<_> = explained.collect();
        all.sort_by(|one, other| (one.kind, &one.name).cmp(&(other.kind, &other.name)));
        all
    }

    fn explain_rule(&self, record: &Opaque, stamp: &Stamp, message: &Message) -> (Outcome, String) {
        let query = record.read().and_then(|RuleRecord(spec)| Query::parse(&spec.sql).ok());
        let unknown =
            || (Outcome::Queued, "FROM matches, but this version cannot run the SQL".to_owned());
        let Some(query) = query else { return unknown() };
        let now_ns =
            wall_clock::to_unix_ms(stamp.received_at.0).cast_signed().saturating_mul(1_000_000);
        let schemas = self.env.schemas.current();
        let mut named = query.schemas().into_iter().flatten();
        if let Some(name) = named.find(|name| schemas.get(name).is_none()) {
            return (Outcome::Queued, format!("queued until schema {name:?} exists"));
        }
        let context = Context {
            rule: &record.name,
            now_ns,
            seed: 0,
            schemas: Some(&schemas),
            emqx_compatibility: self.env.emqx_compatibility,
        };
        let node = self.env.name_of(stamp.node);
        match with_sql_message(stamp, message, &node, |message| query.run(message, &context)) {
            None => unknown(),
            Some(Ok(rows)) => match rows.len() {
                0 => (Outcome::NotMatched, "FROM matches, but the SQL returns no rows".to_owned()),
                1 => (Outcome::Matched, "the SQL returns a row, so the actions run".to_owned()),
                n => (Outcome::Matched, format!("the SQL returns {n} rows, so the actions run")),
            },
            Some(Err(error)) => (Outcome::Failed, format!("it becomes a dead letter: {error}")),
        }
    }
}
