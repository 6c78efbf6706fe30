//! Dynamic security store for clusters: records in the Raft log, owned by `dynsec`.

use std::path::Path;
use std::time::Duration;

use broker_control::{
    Batch, Context, Failure, OPERATOR_PREFIX, Outcome, Sender, State, plan_initial_import,
};
use broker_policy::dynsec_json::import;
use broker_policy::{Edit, Policy, Record};
use broker_records::{Actor, Owner, Via};

use super::{Store, unconfirmed_failure};
use broker_cluster::records::Records;
use broker_process::logging::ErrorChain;
use broker_process::text_file::read_text;

const IMPORT_RETRY: Duration = Duration::from_secs(5);
/// Interval between checks for a leader.
const LEADER_POLL: Duration = Duration::from_millis(100);

/// The result of one edit for a command batch.
enum Step {
    /// Removed these clients, which the batch deletes and recreates.
    Removed(Vec<Record>),
    /// Completed the batch; the flag is set if anything changed.
    Done(Outcome, bool),
}

impl Store for Records {
    async fn run(
        &self,
        batch: &Batch,
        sender: Sender<'_>,
        actor: &Actor,
    ) -> Result<Option<Outcome>, Failure> {
        let (owner, reserved) = (Owner::Dynsec, &[OPERATOR_PREFIX.to_owned()]);
        // Puts back the clients whose removal is committed, so that the batch finds them.
        let mut undo = Edit::new(owner);
        let (serial, mut outcome, is_change) = loop {
            let is_first = undo.is_empty();
            let plan = |policy: &Policy| {
                let mut undo = undo.clone();
                undo.upserts.retain(|record| policy.records().get(&record.key()).is_none());
                let before = policy.edited(&undo).unwrap_or_else(|_| policy.clone());
                if !sender.can_send_commands(&before) {
                    return (Edit::new(owner), Err(Failure::NotAuthorized));
                }
                let (after, outcome) = batch.run(&before, Context { sender, owner, reserved });
                if is_first && !outcome.replaced.is_empty() {
                    let old = outcome.replaced.iter().filter_map(|key| policy.client(key.name()));
                    let old = old.cloned().map(Record::Client).collect();
                    return (
                        Edit { removals: outcome.replaced, ..Edit::new(owner) },
                        Ok(Step::Removed(old)),
                    );
                }
                let edit = after.edit_since(policy, owner);
                let is_change = !edit.is_empty();
                (edit, Ok(Step::Done(outcome, is_change)))
            };
            let edited = self.edit(actor, plan).await.map_err(unconfirmed_failure)?;
            match edited.value? {
                Step::Removed(old) => undo.upserts = old,
                Step::Done(outcome, is_change) => break (edited.serial, outcome, is_change),
            }
            self.wait_enforced(edited.serial).await;
        };
        if is_change {
            let brokers = self.wait_enforced(serial).await;
            if !brokers.is_empty() {
                tracing::warn!(?brokers, "these brokers did not confirm a $CONTROL change");
            }
            outcome.responses.unconfirmed_brokers = brokers;
        }
        Ok(Some(outcome))
    }
}

/// Returns once any broker has imported the initial document.
pub(crate) async fn import_once(records: &Records, path: &Path) {
    // A new cluster has no leader yet.
    while records.read_latest().await.is_err() {
        tokio::time::sleep(LEADER_POLL).await;
    }
    while !State::from_policy(&records.current()).is_imported {
        if let Err(error) = import_file(records, path).await {
            let path = path.display();
            tracing::warn!(%path, error, "control.initial_document is not imported yet");
            tokio::time::sleep(IMPORT_RETRY).await;
        }
    }
}

async fn import_file(records: &Records, path: &Path) -> Result<(), String> {
    let document = import(&read_text(path)?).map_err(|error| ErrorChain(&error).to_string())?;
    // The import happens once, so a mistake in the file could not be corrected afterwards.
    if let Some(first) = document.skipped.first().or(document.bad_placeholders.first()) {
        return Err(format!("{}: {}; correct the file", first.entry, first.reason));
    }
    let actor = Actor::new(Via::File, path.to_string_lossy());
    let edited =
        records.edit(&actor, |policy| plan_initial_import(policy, &document.records)).await;
    for key in edited.map_err(|error| ErrorChain(&error).to_string())?.value {
        let record = key.as_str();
        tracing::warn!(
            record,
            "skipped a record of the initial document: the cluster already has it"
        );
    }
    Ok(())
}
