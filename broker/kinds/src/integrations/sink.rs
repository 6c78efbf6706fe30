//! The thread of a sink. All rules of a broker share its connections.

use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::IntegrationState;
use broker_config::SinkSpec;
use broker_integration_spec::Request;
use broker_sinks::{Fault, Item, Outcome, Sink};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::{Instant, sleep};

use super::health::Health;
use super::thread::{BACKOFF, Context, Interruption, Work};

/// The health check interval for a working target.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum queued jobs, and maximum concurrent jobs. Further rules wait.
const JOBS_MAX: usize = 256;

/// Requests with their message ID and row index. The sink's thread borrows them.
pub(super) type Requests = Vec<(u64, u32, Arc<Request>)>;

enum Job {
    Probe {
        statement: Option<String>,
        reply: oneshot::Sender<Result<(), Fault>>,
    },
    Write {
        action: String,
        requests: Requests,
        is_ordered: bool,
        reply: oneshot::Sender<Vec<Outcome>>,
    },
}

/// A rule's handle of a sink. The thread ends with the last handle, so rules can finish a batch.
#[derive(Clone)]
pub(super) struct SinkHandle(mpsc::Sender<Job>);

impl SinkHandle {
    /// Checks the connection, and lets the server check a statement.
    pub(super) async fn probe(&self, statement: Option<&str>) -> Result<(), Fault> {
        let statement = statement.map(str::to_owned);
        self.submit_job(|reply| Job::Probe { statement, reply }).await?
    }

    /// Writes the requests, and returns one outcome for each.
    pub(super) async fn write(
        &self,
        action: &str,
        requests: Requests,
        is_ordered: bool,
    ) -> Vec<Outcome> {
        let (action, count) = (action.to_owned(), requests.len());
        let outcomes =
            self.submit_job(|reply| Job::Write { action, requests, is_ordered, reply }).await;
        outcomes.unwrap_or_else(|fault| vec![Outcome::Retry(fault); count])
    }

    async fn submit_job<T>(&self, job: impl FnOnce(oneshot::Sender<T>) -> Job) -> Result<T, Fault> {
        let (reply, answer) = oneshot::channel();
        // A sink that has failed drops the job, and `reply` with it.
        let _ = self.0.send(job(reply)).await;
        answer.await.map_err(|_| Fault::Unavailable("the sink cannot run: see its status".into()))
    }
}

/// The receiving side of the sink handles. A clone can restart the thread.
#[derive(Clone)]
pub(super) struct SinkWork {
    spec: Arc<SinkSpec>,
    jobs: Arc<Mutex<mpsc::Receiver<Job>>>,
}

impl SinkWork {
    pub(super) fn new(spec: Arc<SinkSpec>) -> (Self, SinkHandle) {
        let (sender, jobs) = mpsc::channel(JOBS_MAX);
        (Self { spec, jobs: Arc::new(Mutex::new(jobs)) }, SinkHandle(sender))
    }
}

impl Work for SinkWork {
    async fn run(&mut self, context: &Context) -> Result<(), Interruption> {
        let (mut jobs, health) = (self.jobs.lock().await, &*context.health);
        let sink = match Sink::new(&self.spec) {
            Ok(sink) => sink,
            Err(fault) => {
                health.set_failed(fault.to_string());
                while jobs.recv().await.is_some() {}
                return Ok(());
            }
        };
        health.set_state(IntegrationState::Running);
        let probe_after = async |pause| {
            sleep(pause).await;
            sink.probe(&[]).await
        };
        let mut probe = Box::pin(probe_after(Duration::ZERO));
        let (mut problem, mut backoff) = (health.new_problem_slot(), BACKOFF);
        let (mut running, mut written_at) = (FuturesUnordered::new(), None::<Instant>);
        loop {
            let result = tokio::select! {
                job = jobs.recv(), if running.len() < JOBS_MAX => {
                    let Some(job) = job else { return Ok(()) };
                    running.push(job.run(&sink, health));
                    continue;
                }
                Some(written) = running.next() => {
                    let Some(result) = written else { continue };
                    written_at = Some(Instant::now());
                    result
                }
                result = &mut probe => {
                    let pause = if result.is_ok() { PROBE_INTERVAL } else { backoff.next_delay() };
                    probe.set(probe_after(pause));
                    // A server may respond to pings but still reject writes.
                    if written_at.is_some_and(|at| at.elapsed() < PROBE_INTERVAL) {
                        continue;
                    }
                    result
                }
            };
            match result {
                Ok(()) => problem.clear(),
                Err(fault) => problem.set(fault),
            }
            health.mark_probed();
        }
    }
}

impl Job {
    /// Runs the job unless its rule cancels it. A write reports whether the server was available.
    async fn run(self, sink: &Sink, health: &Health) -> Option<Result<(), Fault>> {
        match self {
            Self::Probe { statement, reply } => {
                let _ = reply.send(sink.probe(statement.as_deref().as_slice()).await);
                None
            }
            Self::Write { ref action, requests, is_ordered, mut reply } => {
                let items = requests.iter().map(|&(id, row, ref request)| Item {
                    id,
                    row,
                    action,
                    request,
                });
                let items: Vec<_> = items.collect();
                let outcomes = tokio::select! {
                    biased;
                    () = reply.closed() => return None,
                    outcomes = sink.write(&items, is_ordered) => outcomes,
                };
                let result = count_outcomes(&outcomes, health);
                let _ = reply.send(outcomes);
                Some(result)
            }
        }
    }
}

/// Counts the outcomes. A missing table is the fault of a rule, so it is no error here.
fn count_outcomes(outcomes: &[Outcome], health: &Health) -> Result<(), Fault> {
    let mut retry = None;
    health.update_counts(|counts| {
        for outcome in outcomes {
            match outcome {
                Outcome::Delivered => counts.delivered += 1,
                Outcome::Refused(_) => counts.failed += 1,
                Outcome::Doubted(uncertainty) if uncertainty.is_isolated => counts.failed += 1,
                Outcome::Retry(fault) => retry = retry.or(Some(fault)),
                Outcome::Doubted(_) | Outcome::Untried => {}
            }
        }
        counts.retries += u64::from(retry.is_some());
    });
    retry.filter(|fault| matches!(fault, Fault::Unavailable(_))).cloned().map_or(Ok(()), Err)
}
