//! Marks a single-use token as spent across the cluster. IO: one commit.

use broker_cluster::records::Records;
use broker_policy::{Edit, Policy, Record};
use broker_records::{Actor, Kind as _, Owner, Via};
use broker_revocation::SpentToken;

use super::refusal::Refusal;

const NOT_RECORDED: Refusal = Refusal::Unavailable("the token's use cannot be recorded");

/// A use of a token that has yet to be committed.
pub(super) struct TokenUse {
    records: Records,
    token: SpentToken,
}

impl TokenUse {
    /// Rejects a token already known to be spent, before any signing or commit.
    pub(super) fn begin(records: Option<&Records>, token: SpentToken) -> Result<Self, Refusal> {
        let used = Self { records: records.ok_or(NOT_RECORDED)?.clone(), token };
        used.plan(&used.records.current()).map(|_| used)
    }

    /// Commits the use. Only one of several concurrent uses succeeds, across all brokers.
    pub(super) async fn commit(self) -> Result<(), Refusal> {
        let plan = |policy: &Policy| match self.plan(policy) {
            Ok(edit) => (edit, Ok(())),
            Err(refusal) => (Edit::new(Owner::Console), Err(refusal)),
        };
        match self.records.edit(&Actor::new(Via::Broker, "enrolment"), plan).await {
            Ok(edited) => edited.value,
            Err(_) => Err(NOT_RECORDED),
        }
    }

    fn plan(&self, policy: &Policy) -> Result<Edit, Refusal> {
        let edit = Edit::new(Owner::Console);
        match policy.get::<SpentToken>(self.token.name()) {
            None => Ok(edit.put(Record::of(&self.token).map_err(|_| NOT_RECORDED)?)),
            Some(first) if self.token.is_retry_of(&first) => Ok(edit),
            Some(_) => Err(Refusal::SpentToken),
        }
    }
}
