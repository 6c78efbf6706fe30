//! The revocation list of the fake brokers.

use broker_admin_api::{ErrorBody, Reason};
use broker_policy::records::Owner;
use broker_policy::{Edit, Policy, Record, RecordKey, RecordSet};
use broker_revocation::{DECLARED, List, Revocation, Revoked, Shard};

use super::FakeBrokers;

/// The records of the list, and a complete copy of it.
#[derive(Clone, Debug, Default)]
pub(super) struct RevokedList {
    pub(super) records: Policy,
    pub(super) list: List,
    pub(super) is_unavailable: bool,
}

impl RevokedList {
    fn edit(&mut self, edit: &Edit) {
        if let Ok(records) = self.records.edited(edit) {
            self.records = records;
        }
        while !self.list.apply(self.list.query().missing_changes(&self.records)) {}
    }

    /// Takes over the operator's shard.
    pub(super) fn declare(&mut self, policy: &RecordSet) {
        let (key, edit) = (RecordKey::of::<Shard>(DECLARED), Edit::new(Owner::Operator));
        match policy.get(&key) {
            record if record == self.records.records().get(&key) => {}
            Some(record) => self.edit(&edit.put(Record::clone(record))),
            None => self.edit(&edit.remove(key)),
        }
    }

    pub(super) fn revoke(
        &mut self,
        certificates: &[Revocation],
        now: i64,
    ) -> Result<Revoked, ErrorBody> {
        if self.is_unavailable {
            return Err(ErrorBody::new(Reason::Unavailable, "no quorum; try again"));
        }
        let planned = broker_revocation::revoke(&self.records, certificates, now, true);
        let (edit, added) = planned.map_err(|why| ErrorBody::new(Reason::InvalidField, why))?;
        self.edit(&edit);
        Ok(Revoked { added, enforced: true })
    }
}

impl FakeBrokers {
    /// Simulates an earlier `kubectl mqtt revoke`. Returns whether the brokers accepted it.
    pub fn revoke_by_hand(&self, certificates: &[Revocation]) -> bool {
        self.lock().revoked.revoke(certificates, 0).is_ok()
    }

    /// Empties the list, as the restore of an older archive does.
    pub fn forget_revocations(&self) {
        self.lock().revoked = RevokedList::default();
    }

    /// Sets whether revocations fail.
    pub fn fail_revocations(&self, fail: bool) {
        self.lock().revoked.is_unavailable = fail;
    }

    /// The revoked certificates.
    #[must_use]
    pub fn revoked(&self) -> List {
        self.lock().revoked.list.clone()
    }
}
