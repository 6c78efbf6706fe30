//! Incremental search for a user's messages.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::{MessagePlace, PersonCursor, PersonRequest, PersonStep, Reason};
use broker_core::personal_data::{Found, STEP_WORK};
use broker_core::retained::{RetainedMessage, RetainedSearch, RetainedSource as _};
use broker_core::state::QueueSearch;
use broker_core::state::streams::STREAMS_SHARD;
use broker_core::types::Millis;
use broker_process::blocking::spawn_blocking;

use super::{AdminContext, ApiError};
use crate::worker_queries::inspect;

/// After this time a request stops searching and returns a cursor.
pub(super) const PAGE_TIME: Duration = Duration::from_secs(1);

/// The request's initial cursor.
pub(super) fn initial_cursor(request: &PersonRequest) -> PersonCursor {
    request.after.clone().unwrap_or(PersonCursor { step: PersonStep::Memory(0, 0), skip: 0 })
}

/// The messages of a step, and the next step.
pub(super) async fn search_step(
    context: &AdminContext,
    request: &Arc<PersonRequest>,
    step: PersonStep,
) -> Result<(Found, Option<PersonStep>), ApiError> {
    let (person, store) = (Arc::clone(request), context.raft.state());
    Ok(match step {
        PersonStep::Memory(number, from) => match context.workers.get(number) {
            Some(worker) => {
                let (found, next) =
                    inspect(worker, move |it, _, _| it.messages_of(&person, from)).await?;
                (found, Some(next_in_memory(number, next)))
            }
            None => (Found::new(), (!request.local_only).then_some(PersonStep::Pending)),
        },
        PersonStep::Pending => {
            (spawn_blocking(move || store.deferred_messages_of(&person)).await?, Some(FIRST_QUEUE))
        }
        PersonStep::Queues(shard, client_id, seq) => {
            let search = search_queues(context, request, shard, client_id, seq).await?;
            (search.found, search.next)
        }
        PersonStep::Retained(position, after) => {
            // Nothing else in this step lets other tasks run.
            tokio::task::yield_now().await;
            search_retained(context, request, position, after.as_deref())
        }
    })
}

/// The step after [`PersonStep::Pending`].
pub(super) const FIRST_QUEUE: PersonStep = PersonStep::Queues(STREAMS_SHARD, String::new(), 0);

pub(super) const fn next_in_memory(worker: usize, next: Option<usize>) -> PersonStep {
    match next {
        Some(from) => PersonStep::Memory(worker, from),
        None => PersonStep::Memory(worker + 1, 0),
    }
}

pub(super) async fn search_queues(
    context: &AdminContext,
    request: &Arc<PersonRequest>,
    shard: usize,
    client_id: String,
    seq: u64,
) -> Result<QueueSearch, ApiError> {
    let (person, store) = (Arc::clone(request), context.raft.state());
    let search = spawn_blocking(move || store.search_queues(&person, shard, &client_id, seq));
    let mut search = search.await?.map_err(|lost| match shard == STREAMS_SHARD {
        true => ApiError::new(Reason::Unavailable, "a stream is being repaired: try again"),
        false => ApiError::new(Reason::Internal, lost.to_string()),
    })?;
    search.next.get_or_insert(PersonStep::Retained(0, None));
    Ok(search)
}

fn search_retained(
    context: &AdminContext,
    request: &PersonRequest,
    position: usize,
    after: Option<&str>,
) -> (Found, Option<PersonStep>) {
    let Some(filter) = request.topics.iter().nth(position) else { return (Found::new(), None) };
    let (store, mut topics, mut budget) = (context.raft.retained(), Vec::new(), STEP_WORK / 4);
    let mut visit = |message: &RetainedMessage| {
        topics.push(message.topic().to_owned());
        ControlFlow::Continue(())
    };
    // An expired message is still data until it is dropped.
    let next = match store.for_each_match(filter, after, Millis(0), &mut budget, &mut visit) {
        RetainedSearch::Done => PersonStep::Retained(position + 1, None),
        RetainedSearch::Stopped { after } => PersonStep::Retained(position, after.map(Into::into)),
    };
    let earlier = || request.topics.iter().take(position);
    topics.retain(|topic| !earlier().any(|filter| mqtt_protocol::topic::matches(filter, topic)));
    let found =
        topics.iter().filter_map(|topic| Some((MessagePlace::Retained, store.message(topic)?)));
    (found.collect(), Some(next))
}
