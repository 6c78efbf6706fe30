//! Dynamic security in a cluster: its records are in the log, with the owner `dynsec`.

use std::path::Path;
use std::time::Duration;

use broker_control::{
    Batch, Context, Failure, OPERATOR_PREFIX, Outcome, Sender, State, first_import,
};
use broker_policy::document::import;
use broker_policy::{Edit, Policy};
use broker_records::{Actor, Owner, Via};

use super::{Store, unconfirmed};
use crate::records::Records;
use crate::telemetry::Chain;
use crate::text_file::read_text;

/// Between two looks whether the cluster is ready for the import.
const READY_POLL: Duration = Duration::from_millis(100);
/// After an import that failed.
const IMPORT_RETRY: Duration = Duration::from_secs(5);

impl Store for Records {
    async fn run(
        &self,
        batch: &Batch,
        sender: Sender<'_>,
        actor: &Actor,
    ) -> Result<Option<Outcome>, Failure> {
        let (owner, reserved) = (Owner::Dynsec, &[OPERATOR_PREFIX.to_owned()]);
        let plan = |policy: &Policy| {
            if !sender.may_command(policy) {
                return (Edit::new(owner), Err(Failure::NotAuthorized));
            }
            let (edited, outcome) = batch.run(policy, Context { sender, owner, reserved });
            let edit = edited.edit_since(policy, owner);
            let is_change = !edit.is_empty();
            (edit, Ok((outcome, is_change)))
        };
        let edited = self.edit(actor, plan).await.map_err(unconfirmed)?;
        let (mut outcome, is_change) = edited.value?;
        if is_change {
            let brokers = self.enforced(edited.serial).await;
            if !brokers.is_empty() {
                tracing::warn!(?brokers, "these brokers did not confirm a $CONTROL change");
            }
            outcome.responses.unconfirmed_brokers = brokers;
        }
        Ok(Some(outcome))
    }
}

/// Ends when this broker or another one has imported the initial document.
pub(crate) async fn import_once(records: &Records, path: &Path) {
    while !State::of(&records.current()).is_imported {
        if !records.is_writable() {
            tokio::time::sleep(READY_POLL).await;
        } else if let Err(error) = import_file(records, path).await {
            let path = path.display();
            tracing::warn!(%path, error, "control.initial_document is not imported yet");
            tokio::time::sleep(IMPORT_RETRY).await;
        }
    }
}

async fn import_file(records: &Records, path: &Path) -> Result<(), String> {
    let document = import(&read_text(path)?).map_err(|error| Chain(&error).to_string())?;
    // The import happens once, so a mistake in the file could not be corrected afterwards.
    if let Some(first) = document.skipped.first() {
        return Err(format!("{}: {}; correct the file", first.entry, first.reason));
    }
    let actor = Actor::new(Via::File, path.to_string_lossy());
    let edited = records.edit(&actor, |policy| first_import(policy, &document.records)).await;
    for key in edited.map_err(|error| Chain(&error).to_string())?.value {
        let record = key.as_str();
        tracing::warn!(
            record,
            "the cluster keeps its own record in place of the initial document's"
        );
    }
    Ok(())
}
