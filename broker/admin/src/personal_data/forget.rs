//! Erases a user's data: first its identity, so it cannot create more, and last its name. Every
//! step is idempotent.

use std::sync::Arc;
use std::time::Instant;

use axum::Json;
use broker_admin_api::{Forgotten, PersonCursor, PersonRequest, PersonStep};
use broker_core::cluster_state::Command;
use broker_core::retained::RetainedChange;
use broker_core::state::{Operation, OperationOutcome};
use broker_policy::{Edit, Policy, RecordKey};
use broker_process::blocking::spawn_blocking;
use broker_records::Owner;
use broker_records::audit::{Erasure, PendingAuditEntry, truncate};
use futures::future::try_join_all;

use super::{AdminContext, Answer, ApiError, Call, search, validate_request};
use crate::worker_queries::command;
use broker_services::audit;

pub(crate) async fn forget(Call(context, actor, body): Call<PersonRequest>) -> Answer<Forgotten> {
    let (request, started) = (validate_request(body)?, Instant::now());
    let name = &request.username;
    let (shown, broker) = (truncate(name), context.links.name());
    audit::record_action(PendingAuditEntry::action(
        actor.clone(),
        format!("{} {shown} on {broker}", Erasure::NOTE),
    ));
    if request.after.is_none() {
        let edited =
            context.records.edit(&actor, |policy| (removal_edit(policy, name), ())).await?;
        context.records.wait_enforced(edited.serial).await;
        context.logins.evict_user(name);
    }
    let mut step = search::initial_cursor(&request).step;
    while let Some(next) = erase_step(&context, &request, step).await? {
        step = next;
        if started.elapsed() > search::PAGE_TIME {
            return Ok(Json(Forgotten { next: Some(PersonCursor { step, skip: 0 }) }));
        }
    }
    let term = request.audit_term_seconds.unwrap_or(PersonRequest::AUDIT_TERM_SECONDS);
    let erasure = Erasure { name: shown, term_millis: term.saturating_mul(1_000) };
    audit::erase(&context.records, erasure).await?;
    context.raft.await_erasure_snapshot().await;
    Ok(Json(Forgotten { next: None }))
}

/// Records from a resource or file are kept, because their owner would recreate them.
fn removal_edit(policy: &Policy, name: &str) -> Edit {
    let key = RecordKey::client(name);
    match policy.records().ownership(&key).map(|ownership| ownership.owner) {
        Some(owner @ (Owner::Dynsec | Owner::Console)) => Edit::new(owner).remove(key),
        Some(Owner::Operator | Owner::File) | None => Edit::new(Owner::Console),
    }
}

/// Erases the data of one step, and returns the next step.
async fn erase_step(
    context: &AdminContext,
    request: &Arc<PersonRequest>,
    step: PersonStep,
) -> Result<Option<PersonStep>, ApiError> {
    match step {
        PersonStep::Memory(number, from) => {
            let Some(worker) = context.workers.get(number) else {
                return Ok((!request.local_only).then_some(PersonStep::Pending));
            };
            let person = Arc::clone(request);
            let next = command(worker, move |it, now, _| it.erase_user(now, &person, from)).await?;
            Ok(Some(search::next_in_memory(number, next)))
        }
        PersonStep::Pending => {
            let (store, person) = (context.raft.state(), Arc::clone(request));
            let find = move || {
                let entries = [store.wills().erasures(&person), store.device_erasures(&person)];
                (entries.concat(), store.delayed_erasures(&person))
            };
            let ((entries, delayed), mut is_done) = (spawn_blocking(find).await?, true);
            for erasures in entries {
                commit(context, erasures).await?;
            }
            for erasures in delayed {
                // A message that has fallen due meanwhile may return, because a queue refuses it.
                is_done &= commit(context, erasures).await?;
            }
            let topics = request.topics.iter().map(String::as_str).collect();
            let mut operation = Vec::new();
            let _ =
                Operation::Forget { username: &request.username, topics }.encode(&mut operation);
            Ok(Some(if commit(context, operation).await? && is_done {
                search::FIRST_QUEUE
            } else {
                step
            }))
        }
        PersonStep::Queues(shard, ref client_id, seq) => {
            let search =
                search::search_queues(context, request, shard, client_id.clone(), seq).await?;
            // A client that connected meanwhile has its queue searched again.
            Ok(if commit(context, search.removals).await? { search.next } else { Some(step) })
        }
        PersonStep::Retained(..) => {
            let (found, next) = search::search_step(context, request, step).await?;
            let mut removals = Vec::new();
            for (_, message) in found {
                let change = RetainedChange { topic: message.topic().into(), message: None };
                removals.push(context.raft.propose(&Command::Retain(change)));
            }
            try_join_all(removals).await?;
            Ok(next)
        }
    }
}

/// Whether no operation was stale.
async fn commit(context: &AdminContext, operations: Vec<u8>) -> Result<bool, ApiError> {
    if operations.is_empty() {
        return Ok(true);
    }
    let proposed = context.raft.propose_sessions(context.raft.now(), operations.into()).await?;
    context.raft.wait_applied(proposed.log_index).await;
    Ok(!proposed.outcomes.contains(&OperationOutcome::Stale))
}
