//! Runs a rule's SQL on a message, and renders its actions into a batch. Pure.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use broker_admin_api::IntegrationKind;
use broker_core::codec::UserProperties;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::feed::{Publication, Queued, Stamp};
use broker_core::router::Message;
use broker_core::types::{Millis, QoS};
use broker_integration_spec::{Action, PublishTemplate, Rule, TRACE_HEADERS, trace_context};
use broker_policy::external_user::displayed_username;
use broker_process::wall_clock;
use broker_redact::Sensitive;
use broker_schema::Schemas;
use broker_sql::{Context, Properties, Row, SharedInput};

use super::batch::{Batch, Origin, Outputs};
use super::dead_letter_replay::Replay;
use crate::integrations::dead_letter_format::DeadLetterWriter;
use crate::integrations::plan::Key;
use crate::queue_consumer::loop_guard;

/// A message that has passed this many rules and bridges is not published again.
const HOPS_MAX: u8 = 8;
/// The memory of a rendered row beside its content.
const ROW_OVERHEAD_BYTES: usize = 128;

/// The context in which a rule evaluates a message.
pub(super) struct EvalContext<'a> {
    /// The name of the broker that received it.
    pub(super) node: &'a str,
    pub(super) now_ns: i64,
    /// `Err`: the reason why it must not be evaluated.
    pub(super) input: Result<Arc<SharedInput>, String>,
    /// `None` if the SQL uses none.
    pub(super) schemas: Option<&'a Schemas>,
    pub(super) emqx_compatibility: bool,
}

/// A compiled rule.
pub(super) struct Evaluator {
    pub(super) rule: Rule,
    pub(super) dead_letters: DeadLetterWriter,
    /// For the random functions of SQL.
    pub(super) seed: u128,
}

impl Evaluator {
    /// Adds a message to the batch.
    pub(super) fn add_to_batch(
        &self,
        batch: &mut Batch,
        queued: Queued,
        occasion: EvalContext<'_>,
    ) {
        let origin = Origin::first_row(batch.messages.len(), &queued);
        let least = batch.bytes + queued.message.bytes();
        let reading = occasion.input.clone();
        let work = || {
            let rows = self.rows(&queued, occasion)?;
            self.render(batch, origin, &queued, &rows).map(|()| rows.len())
        };
        let evaluate = AssertUnwindSafe(|| match reading {
            Ok(reading) => reading.with_permit(work),
            Err(_) => work(),
        });
        // After a restart of the thread, the same message would panic again and block the queue.
        let panicked = |_| Err("the rule panicked: see the broker's log".into());
        let rows = catch_unwind(evaluate).unwrap_or_else(panicked).unwrap_or_else(|reason| {
            batch.record_rejection(origin, None, reason);
            0
        });
        batch.bytes = batch.bytes.max(least);
        batch.messages.push((queued, rows));
    }

    /// Whether the SQL applies to the message. Dead letters have a note, and match any topic.
    pub(super) fn applies_to(&self, queued: &Queued) -> bool {
        queued.stamp.note.is_some() || self.rule.query.matches_topic(queued.message.topic())
    }

    fn rows(&self, queued: &Queued, occasion: EvalContext<'_>) -> Result<Vec<Row>, Sensitive> {
        let EvalContext { node, now_ns, input, schemas, emqx_compatibility } = occasion;
        let Queued { stamp, message, .. } = queued;
        if self.dead_letters.is_own_announcement(stamp) {
            return Ok(Vec::new());
        }
        if !self.applies_to(queued) {
            return Err(
                "FROM no longer matches this topic: replay it to run the current SQL".into()
            );
        }
        let schemas = schemas.map(|schemas| schemas as _);
        let context = Context {
            rule: &self.dead_letters.key.name,
            now_ns,
            seed: self.seed,
            schemas,
            emqx_compatibility,
        };
        let (input, query) = (input?, &self.rule.query);
        let rows =
            with_sql_message(stamp, message, node, |it| query.run_shared(&input, it, &context));
        rows.ok_or("the queued message is damaged")?.map_err(Sensitive::from)
    }

    fn render(
        &self,
        batch: &mut Batch,
        first: Origin,
        queued: &Queued,
        rows: &[Row],
    ) -> Result<(), Sensitive> {
        let (actions, replay) = (&self.rule.actions, Replay::from_stamp(&queued.stamp));
        let only = replay.as_ref().map(|replay| replay.find_action(actions)).transpose()?;
        for at in (0..actions.len()).filter(|at| only.is_none_or(|only| only == *at)) {
            for (index, row) in (0..).zip(rows) {
                if replay.as_ref().is_some_and(|replay| !replay.includes_row(index, rows.len())) {
                    continue;
                }
                let (origin, outputs) =
                    (Origin { row: index, ..first }, batch.outputs.entry(at).or_default());
                let room =
                    row.charge_retained(ROW_OVERHEAD_BYTES).map_err(|error| error.to_string());
                let rendered =
                    room.and_then(|()| self.render_row(&actions[at], row, origin, queued, outputs));
                match rendered {
                    Ok(bytes) => batch.bytes += bytes + ROW_OVERHEAD_BYTES,
                    Err(reason) => batch.record_rejection(origin, Some(at), reason.into()),
                }
            }
        }
        Ok(())
    }

    /// Appends the row to `outputs`, and returns its size.
    fn render_row(
        &self,
        action: &Action,
        row: &Row,
        origin: Origin,
        queued: &Queued,
        outputs: &mut Outputs,
    ) -> Result<usize, String> {
        let cause = &queued.stamp;
        let (template, feed) = match action {
            Action::Sink { template, .. } => {
                let mut request =
                    template.render(row, &cause.client_id).map_err(|e| e.to_string())?;
                request.add_trace_context(&trace_of(&queued.message));
                let bytes = request.bytes();
                outputs.requests.push((origin, Arc::new(request)));
                return Ok(bytes);
            }
            Action::Republish(template) => (template, None),
            Action::Bridge { name, template } => {
                (template, Some(Key::new(IntegrationKind::Bridge, name).feed()))
            }
        };
        // A replayed message has a note, and restarts its hop count.
        let publish = queued.message.as_publish().filter(|_| cause.note.is_none());
        let carried = publish.as_ref().map_or(0, broker_bridge::carried_hops);
        let hops = cause.hops.max(carried);
        if hops >= HOPS_MAX {
            return Err(format!(
                "the message has made {HOPS_MAX} hops, so the rules form a loop: publish to a topic \
                 that FROM doesn't match"
            ));
        }
        let note = feed.as_ref().map(|_| broker_bridge::DIRECT.to_owned());
        let stamp = Stamp { note, hops: hops + 1, ..self.dead_letters.key.derived_stamp(cause) };
        let message =
            message_of(template, row, &queued.message, (carried > 0).then_some(stamp.hops))?;
        let bytes = message.bytes();
        row.charge_retained(size_of::<Publication>()).map_err(|error| error.to_string())?;
        outputs.publications.push((origin, Publication { feed, stamp, message }));
        Ok(bytes)
    }
}

/// Calls `run` with the SQL view of a message from broker `node`. `None` if it is corrupt.
pub fn with_sql_message<T>(
    stamp: &Stamp,
    message: &Message,
    node: &str,
    run: impl FnOnce(&broker_sql::Message<'_>) -> T,
) -> Option<T> {
    let Publish { topic, payload, properties, .. } = message.as_publish()?;
    let user: Vec<_> = properties.user_properties.iter().collect();
    let lifetime = message.expires_at().0.saturating_sub(stamp.received_at.0).div_ceil(1_000);
    let message = broker_sql::Message {
        id: stamp.id.cast_signed(),
        is_replay: stamp.is_replay(),
        topic,
        payload,
        qos: message.qos() as u8,
        retain: message.retain(),
        client_id: &stamp.client_id,
        username: displayed_username(stamp.username.as_deref()),
        peer: stamp.address,
        received_ms: wall_clock::to_unix_ms(stamp.received_at.0).cast_signed(),
        node,
        node_id: stamp.node.0,
        properties: Properties {
            user: &user,
            content_type: properties.content_type,
            response_topic: properties.response_topic,
            correlation_data: properties.correlation_data,
            // The lifetime of a message that never expires doesn't fit.
            message_expiry: u32::try_from(lifetime).ok(),
            payload_format: properties.payload_is_utf8.map(u8::from),
        },
    };
    Some(run(&message))
}

fn trace_of(message: &Message) -> Vec<(&str, &str)> {
    let Some(publish) = message.as_publish() else { return Vec::new() };
    let all = publish.properties.user_properties;
    trace_context(|wanted| all.iter().find_map(|(name, value)| (name == wanted).then_some(value)))
}

/// `hops` goes into the path, since another broker's bridge may fetch the message without its stamp.
fn message_of(
    template: &PublishTemplate,
    row: &Row,
    cause: &Message,
    hops: Option<u8>,
) -> Result<Message, String> {
    let rendered = template.render(row).map_err(|error| error.to_string())?;
    let pairs = rendered.user_properties.iter().map(|(name, value)| (&**name, value.as_str()));
    let path = hops.map(|hops| broker_bridge::with_hops(&rendered.payload, None, hops));
    let pairs = path.iter().map(|path| (broker_bridge::PATH, path.as_str())).chain(pairs);
    let mut pairs: Vec<_> = pairs.chain(cause.as_publish().as_ref().and_then(loop_guard)).collect();
    if !pairs.iter().any(|(name, _)| TRACE_HEADERS.contains(name)) {
        pairs.extend(trace_of(cause));
    }
    let user_properties = UserProperties::from_pairs(&pairs);
    let publish = Publish {
        dup: false,
        qos: QoS::from_u8(rendered.qos).ok_or("the QoS must be 0, 1 or 2")?,
        retain: rendered.retain,
        topic: &rendered.topic,
        packet_id: None,
        properties: PublishProperties { user_properties, ..PublishProperties::default() },
        payload: &rendered.payload,
    };
    Message::new(&publish, Millis::NEVER).map_err(|error| error.to_string())
}
