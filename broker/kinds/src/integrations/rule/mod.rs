//! A rule's thread: reads its queue, evaluates the SQL, delivers batches and acknowledges.

mod batch;
mod batch_limit;
mod crash_marker;
mod dead_letter_replay;
mod deliver;
mod evaluate;
mod memory_budget;
mod parsed_message_cache;
mod retry_queue;
mod schemas;
mod stream_source;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::IntegrationKind;
use broker_config::BatchSpec;
use broker_core::feed::{FeedError, FeedMember as _, Queued};
use broker_core::types::NodeId;
use broker_integration_spec::Action;
use broker_process::wall_clock;
use broker_schema::Schemas;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout_at};

use super::dead_letter_format::DeadLetterWriter;
use super::plan::RuleDefinition;
use super::sink::{PROBE_INTERVAL, SinkHandle};
use super::thread::{BACKOFF, Context, Interruption, Work};
use batch::Batch;
use broker_cluster::feeds::Member;
use broker_cluster::{Environment as _, Process};
use crash_marker::{CrashMarker, DEATHS_MAX};
use deliver::Target;
use evaluate::{EvalContext, Evaluator};
use stream_source::Filler;

pub use evaluate::with_sql_message;
pub(crate) use memory_budget::RuleMemory;
use memory_budget::{Charge, SMALL_BATCH_BYTES};
pub(crate) use parsed_message_cache::ParseCache;

/// Maximum concurrent batches of an unordered rule.
const BATCHES_MAX: usize = 4;
/// How often a rule that waits for its successor checks whether the edit was undone.
const SUCCESSOR_POLL: Duration = Duration::from_millis(100);

/// How long a rule evaluates messages before it lets a waiting rule use the memory.
const EVALUATION_SLICE: Duration = Duration::from_millis(2);

/// A rule and the sinks of its definition.
#[derive(Clone)]
pub(super) struct RuleWork {
    pub(super) definition: Arc<RuleDefinition>,
    pub(super) sinks: BTreeMap<String, SinkHandle>,
}

impl Work for RuleWork {
    async fn run(&mut self, context: &Context) -> Result<(), Interruption> {
        let (work, spec, mut seed) = (&*self, &self.definition.spec, [0; 16]);
        Process::fill_random(&mut seed).map_err(|error| error.to_string())?;
        let filler = Filler::for_rule(context, spec);
        if let Some(filler) = &filler {
            // A start such as `new` counts from now, even if the rule has to wait for its sink.
            context.unless_stopped(filler.position()).await.transpose()?;
        }
        let evaluator = Evaluator {
            rule: self.definition.compile()?,
            dead_letters: DeadLetterWriter {
                key: context.health.key.clone(),
                topic: spec.dead_letter_topic(),
            },
            seed: u128::from_le_bytes(seed),
        };
        let limits = Limits::of(&self.definition);
        let serve = async |member: &Member| {
            let running = Running {
                work,
                context,
                member,
                limits,
                targets: evaluator.rule.actions.iter().map(|_| Target::default()).collect(),
                evaluator,
                crash_marker: CrashMarker::open(&context.env.data_dir, &spec.name),
                nodes: RefCell::default(),
                dispatched_until: Cell::new(0),
            };
            let fill = async {
                context.unless_stopped(filler.as_ref()?.run(&running.evaluator.rule.query)).await
            };
            tokio::select! {
                result = running.serve() => result,
                Some(never) = fill => match never {},
                never = running.probe_sinks() => match never {},
            }
        };
        let takes_turns = spec.ordered || filler.is_some();
        context.run_as_member(takes_turns, serve).await
    }
}

/// The lowest limits among a rule's sinks. A rule without sinks doesn't linger.
#[derive(Clone, Copy)]
struct Limits {
    messages_max: usize,
    bytes_max: usize,
    linger: Duration,
    timeout: Duration,
    batches_max: usize,
}

impl Limits {
    fn of(rule: &RuleDefinition) -> Self {
        let default = BatchSpec { linger_milliseconds: 0, ..BatchSpec::default() };
        let lowest = |limit: fn(BatchSpec) -> u32| {
            rule.sinks.iter().map(|sink| limit(sink.batch)).min().unwrap_or(limit(default))
        };
        let timeout = rule.sinks.iter().map(|sink| sink.timeout_milliseconds).min();
        Self {
            messages_max: lowest(|batch| batch.messages_max) as usize,
            bytes_max: lowest(|batch| batch.bytes_max) as usize,
            linger: Duration::from_millis(lowest(|batch| batch.linger_milliseconds).into()),
            timeout: timeout.map_or(Duration::MAX, |it| Duration::from_millis(it.into())),
            batches_max: if rule.spec.ordered { 1 } else { BATCHES_MAX },
        }
    }
}

/// The batch being assembled.
#[derive(Default)]
struct PendingBatch<'a> {
    batch: Batch,
    /// The memory of the batch and of the unread messages.
    charge: Option<Charge<'a>>,
    /// When the batch has lingered long enough; `None` while it is empty.
    due: Option<Instant>,
    /// Messages that were read, but not evaluated.
    unread: VecDeque<Queued>,
}

/// A rule that is a member of its feed.
struct Running<'a> {
    work: &'a RuleWork,
    context: &'a Context,
    member: &'a Member,
    evaluator: Evaluator,
    limits: Limits,
    /// One for each action.
    targets: Vec<Target>,
    crash_marker: CrashMarker,
    /// The names of the brokers that messages came from.
    nodes: RefCell<BTreeMap<NodeId, String>>,
    /// The highest message number in any dispatched batch.
    dispatched_until: Cell<u64>,
}

impl Running<'_> {
    /// Fills the next batch while the targets work on the ones before it.
    async fn serve(&self) -> Result<(), FeedError> {
        let (mut intake, mut under_way) = (PendingBatch::default(), FuturesUnordered::new());
        let mut stopped = std::pin::pin!(self.context.stopped());
        loop {
            let is_spent = self.context.env.rule_memory.is_exhausted();
            let has_room = under_way.len() < if is_spent { 1 } else { self.limits.batches_max };
            tokio::select! {
                biased;
                () = &mut stopped => break,
                Some(()) = under_way.next() => {}
                batch = self.fill_batch(&mut intake, has_room) => under_way.push(self.deliver(batch?)),
            }
            // Yield, or a long run of messages that produce no rows would starve the timers.
            tokio::task::coop::consume_budget().await;
        }
        under_way.count().await;
        Ok(())
    }

    /// Returns the batch when it is full or due, but only if `may_leave` is set. Cancel-safe.
    async fn fill_batch<'a>(
        &'a self,
        intake: &mut PendingBatch<'a>,
        may_leave: bool,
    ) -> Result<Batch, FeedError> {
        let Limits { messages_max, bytes_max, linger, .. } = self.limits;
        let PendingBatch { batch, charge, due, unread } = intake;
        let (mut schemas, memory) = (None, &self.context.env.rule_memory);
        let bytes_max =
            || if memory.is_exhausted() { bytes_max.min(SMALL_BATCH_BYTES) } else { bytes_max };
        let has_room =
            |batch: &Batch| batch.messages.len() < messages_max && batch.bytes < bytes_max();
        let mut recharge = |batch_bytes: usize, unread: &VecDeque<Queued>| {
            *charge =
                Some(memory.charge(
                    batch_bytes + unread.iter().map(|it| it.message.bytes()).sum::<usize>(),
                ));
        };
        while has_room(batch) {
            while unread.front().is_some_and(|queued| self.is_for_newer_version(queued)) {
                self.crash_marker.clear();
                sleep(SUCCESSOR_POLL).await;
            }
            if !unread.is_empty() && schemas.is_none() {
                schemas = self.wait_for_schemas().await;
            }
            if let Some(first) = unread.pop_front() {
                self.crash_marker.clear();
                let (_permit, end) =
                    (memory.evaluation_permit(), Instant::now() + EVALUATION_SLICE);
                self.evaluate(batch, first, schemas.as_ref());
                while has_room(batch)
                    && Instant::now() < end
                    && let Some(queued) = unread.pop_front_if(|it| !self.is_for_newer_version(it))
                {
                    self.evaluate(batch, queued, schemas.as_ref());
                }
                recharge(batch.bytes, unread);
                due.get_or_insert_with(|| Instant::now() + linger);
                continue;
            }
            self.crash_marker.clear();
            let read = self.member.read(messages_max - batch.messages.len(), bytes_max());
            let read = match due.filter(|_| may_leave) {
                Some(_) if linger.is_zero() => break,
                Some(due) => timeout_at(due, read).await,
                None => Ok(read.await),
            };
            let Ok(read) = read else { break };
            // These messages may need a newer schema version.
            (*unread, schemas) = (read?.into(), None);
            recharge(batch.bytes, unread);
        }
        self.crash_marker.clear();
        if !may_leave {
            std::future::pending::<()>().await;
        }
        *due = None;
        recharge(0, unread);
        let numbers = batch.messages.iter().map(|(queued, _)| queued.number);
        self.dispatched_until.set(numbers.fold(self.dispatched_until.get(), u64::max));
        Ok(std::mem::take(batch))
    }

    /// Adds a message to a batch. The caller must clear the crash marker before it waits.
    fn evaluate(&self, batch: &mut Batch, queued: Queued, schemas: Option<&Schemas>) {
        let (site, mut nodes) = (&self.context.env, self.nodes.borrow_mut());
        let node = nodes.entry(queued.stamp.node).or_insert_with_key(|node| site.name_of(*node));
        let now_ns = i64::try_from(wall_clock::now().as_nanos()).unwrap_or(i64::MAX);
        let input = if self.crash_marker.try_mark(queued.number) {
            let (kind, topic) = (IntegrationKind::Rule.as_str(), queued.message.topic());
            let readers = site.feeds.count_matching(kind, topic);
            Ok(site.parse_cache.shared_input(queued.number, queued.message.bytes(), readers))
        } else {
            Err(format!(
                "the broker crashed {DEATHS_MAX} times while the rule evaluated this message: give \
                 the broker more memory, or simplify the rule"
            ))
        };
        let emqx_compatibility = site.emqx_compatibility;
        self.evaluator.add_to_batch(
            batch,
            queued,
            EvalContext { node, now_ns, input, schemas, emqx_compatibility },
        );
    }

    /// Whether the message belongs to a new `FROM` that another broker has declared first.
    fn is_for_newer_version(&self, queued: &Queued) -> bool {
        if self.evaluator.applies_to(queued) {
            return false;
        }
        let (declared, own) = (self.context.env.feeds.specs(), self.context.health.key.feed());
        let mut filters = declared.iter().filter(|it| it.name == own).flat_map(|it| &it.filters);
        filters.any(|filter| mqtt_protocol::topic::matches(filter, queued.message.topic()))
    }

    /// Checks the sinks and statements, so that the status reports faults before messages fail.
    async fn probe_sinks(&self) -> Infallible {
        let (mut problem, mut backoff) = (self.context.health.new_problem_slot(), BACKOFF);
        loop {
            let pause = if let Some(fault) = self.first_fault().await {
                problem.set(fault);
                backoff.next_delay()
            } else {
                problem.clear();
                backoff = BACKOFF;
                PROBE_INTERVAL
            };
            self.context.health.mark_probed();
            sleep(pause).await;
        }
    }

    async fn first_fault(&self) -> Option<String> {
        if let Err(fault) = self.applied_schemas().await {
            return Some(fault);
        }
        for action in &self.evaluator.rule.actions {
            if let (Action::Sink { template, .. }, Some(sink)) = (action, self.sink_of(action))
                && let Err(fault) = sink.probe(template.statement()).await
            {
                return Some(format!("{action}: {fault}"));
            }
        }
        None
    }

    fn sink_of(&self, action: &Action) -> Option<&SinkHandle> {
        match action {
            // The rule compiles only if its definition has the sink.
            Action::Sink { name, .. } => Some(&self.work.sinks[name]),
            _ => None,
        }
    }
}
