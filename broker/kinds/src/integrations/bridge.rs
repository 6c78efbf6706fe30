//! A bridge's thread, which runs `broker-bridge` while this broker is the active member.

use std::sync::Arc;
use std::time::Duration;

use broker_bridge::{Bridge, OUT, Report, Status};
use broker_config::BridgeSpec;
use broker_core::feed::{FeedError, Queued, Stamp};
use broker_redact::Sensitive;

use super::dead_letter_format::{Cause, DeadLetterWriter, is_announcement};
use super::health::{Health, Problem};
use super::thread::{Context, Interruption, Work};
use broker_cluster::feeds::Member;

/// How often the bridge's report is copied to the status.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// Whether `deliver` hooks apply: not to a rule's output, or to the replay of an inbound message.
fn is_hooked(stamp: &Stamp) -> bool {
    matches!(stamp.note.as_deref(), None | Some(OUT)) || is_announcement(stamp)
}

pub(super) struct BridgeWork(pub(super) Arc<BridgeSpec>);

impl Work for BridgeWork {
    async fn run(&mut self, context: &Context) -> Result<(), Interruption> {
        let serve = async |member: &Member| self.serve(context, member).await;
        context.run_as_member(true, serve).await
    }
}

impl BridgeWork {
    async fn serve(&self, context: &Context, member: &Member) -> Result<(), FeedError> {
        let Context { env, health, .. } = context;
        let letters =
            DeadLetterWriter { key: health.key.clone(), topic: self.0.dead_letter_topic() };
        let status = health.new_bridge_status();
        let member = env.extensions.for_bridge(member, &env.raft, health.key.feed(), is_hooked);
        let bridge = Bridge {
            spec: &self.0,
            host: &env.cluster_name.clone().unwrap_or_else(host_name),
            feed: &health.key.feed(),
            site: env.feeds.site_id(),
            status: &status,
            now: &|| env.raft.now(),
            dead_letter: &|queued: &Queued, action: &str, reason: &Sensitive| {
                let cause = Cause::new(reason, None, Some(action.to_owned()));
                health.record_error(cause.redacted(), "a message became a dead letter");
                let mut written = letters.write(queued, &cause);
                // A replay passes the hooks again. The announcement keeps what they have masked.
                if let Some(original) = member.original(queued.number).filter(|_| action == OUT) {
                    written[0].message = original;
                }
                written
            },
        };
        let (status, problem) = (bridge.status, health.new_problem_slot());
        let mut reporter = Reporter { status, health, problem, last: Report::default() };
        let mut run = std::pin::pin!(broker_bridge::run(bridge, &member, context.stopped()));
        loop {
            match tokio::time::timeout(REPORT_INTERVAL, &mut run).await {
                Ok(result) => return result,
                Err(_) => reporter.sync_health(),
            }
        }
    }
}

fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname");
    name.as_deref().unwrap_or("localhost").trim().to_owned()
}

/// Copies a bridge's reports to its health status, including a final one on drop.
struct Reporter<'a> {
    status: &'a Status,
    health: &'a Health,
    problem: Problem<'a>,
    last: Report,
}

impl Reporter<'_> {
    fn sync_health(&mut self) {
        let (report, last) = (self.status.report(), &self.last);
        self.health.update_counts(|counts| {
            counts.received += report.received - last.received;
            counts.delivered += report.sent - last.sent;
            counts.skipped += report.skipped - last.skipped;
            counts.failed += report.dead_letters - last.dead_letters;
            counts.retries += report.retries - last.retries;
        });
        match &report.error {
            _ if report.error == last.error => {}
            Some(error) => self.problem.set(error),
            None => self.problem.clear(),
        }
        if report.connected {
            self.health.mark_probed();
        }
        self.last = report;
    }
}

impl Drop for Reporter<'_> {
    fn drop(&mut self) {
        self.sync_health();
    }
}
