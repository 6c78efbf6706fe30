//! Publishes extensions' messages to the cluster in order, in batches from one queue.

use std::sync::Arc;
use std::time::Duration;

use broker_cluster::feeds::Feeds;
use broker_core::feed::{FeedError, Publication, PublishOutcome};
use broker_extension::{Hook, Setup};
use broker_process::blocking::spawn_blocking;
use broker_redact::Sensitive;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// The queue's limits in calls and bytes. Further calls wait.
const PARCELS_MAX: usize = 1_024;
const BYTES_MAX: usize = 8 << 20;
/// The retry interval while schemas or extensions are changing.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Why a message is not published.
pub(super) struct PublishError {
    pub(super) why: Sensitive,
    /// Whether another attempt may succeed.
    pub(super) is_transient: bool,
}

/// The messages of one call.
struct CallMessages {
    setup: Arc<Setup>,
    publications: Vec<Publication>,
    done: oneshot::Sender<Result<(), PublishError>>,
    _permit: OwnedSemaphorePermit,
}

pub(super) struct PublishQueue {
    sender: mpsc::Sender<CallMessages>,
    capacity: Arc<Semaphore>,
}

impl PublishQueue {
    pub(super) fn start(threads: &Handle, feeds: Feeds) -> Self {
        let (sender, queue) = mpsc::channel(PARCELS_MAX);
        threads.spawn(run(feeds, queue));
        Self { sender, capacity: Arc::new(Semaphore::new(BYTES_MAX)) }
    }

    /// Queues the messages of a call. It waits for their commit if one has QoS 1 or 2, or if they
    /// must precede a client's next messages.
    pub(super) async fn publish(
        &self,
        setup: &Arc<Setup>,
        publications: Vec<Publication>,
        hook: Hook,
    ) -> Result<(), PublishError> {
        let ended = || PublishError { why: "the broker is stopping".into(), is_transient: true };
        let bytes: usize = publications.iter().map(|it| it.message.bytes()).sum();
        let is_awaited = matches!(hook, Hook::Connect | Hook::Disconnect)
            || publications.iter().any(|it| it.message.qos().as_u8() > 0);
        let permit =
            Arc::clone(&self.capacity).acquire_many_owned(bytes.min(BYTES_MAX) as u32).await;
        let (setup, (done, result)) = (Arc::clone(setup), oneshot::channel());
        let parcel =
            CallMessages { setup, publications, done, _permit: permit.map_err(|_| ended())? };
        self.sender.send(parcel).await.map_err(|_| ended())?;
        if is_awaited { result.await.map_err(|_| ended())? } else { Ok(()) }
    }
}

async fn run(feeds: Feeds, mut queue: mpsc::Receiver<CallMessages>) {
    let mut parcels = Vec::new();
    while queue.recv_many(&mut parcels, PARCELS_MAX).await > 0 {
        let all: Arc<[_]> = parcels.iter().flat_map(|it| it.publications.iter().cloned()).collect();
        let mut answers = publish(&feeds, &all).await.map(Vec::into_iter);
        for CallMessages { setup, publications, done, .. } in parcels.drain(..) {
            let refusals = publications.iter().filter_map(|publication| {
                let (why, is_transient) = match answers.as_mut().map(Iterator::next) {
                    Ok(Some(PublishOutcome::Yes | PublishOutcome::Marked(_))) => return None,
                    Ok(Some(PublishOutcome::Refused(reason))) => (reason, false),
                    Ok(Some(PublishOutcome::StreamFull)) => {
                        (PublishOutcome::STREAM_FULL.into(), false)
                    }
                    Ok(Some(PublishOutcome::Retry(reason))) => (reason, true),
                    Ok(Some(PublishOutcome::Full | PublishOutcome::QueueFull)) => {
                        ("the queues or the retained message store are full".into(), true)
                    }
                    Ok(_) => ("it is too large, or its topic is reserved".into(), false),
                    Err(error) => (error.to_string().into(), true),
                };
                let topic = publication.message.topic();
                let why = why.prefixed_with(format_args!("cannot publish to {topic:?}"));
                Some(PublishError { why, is_transient })
            });
            if let Err(Err(unheard)) = done.send(refusals.last().map_or(Ok(()), Err)) {
                setup.log_hint(unheard.why);
            }
        }
    }
}

async fn publish(
    feeds: &Feeds,
    all: &Arc<[Publication]>,
) -> Result<Vec<PublishOutcome>, FeedError> {
    loop {
        let (feeds, all) = (feeds.clone(), Arc::clone(all));
        // Validation may block on other extensions.
        let evaluating = spawn_blocking(move || feeds.publish(all.iter()));
        match evaluating.await.map_err(|_| FeedError::Unavailable)?.await {
            Err(FeedError::Compiling) => tokio::time::sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
}
