//! Admin API requests that tests of several features make.

use broker_admin_api::{Role, path};
use broker_policy::{Policy, Record, RecordKey};
use broker_revocation::{Revocation, RevokeRequest, Revoked};
use serde_json::{Value, json};

use super::broker::Broker;
use super::eventually;

impl Broker {
    /// Sets and removes records, retrying while there is no leader. Returns the new policy.
    pub(crate) fn edit_policy(
        &self,
        before: &Policy,
        set: Vec<Record>,
        removed: Vec<RecordKey>,
    ) -> Policy {
        let change = before.change(set, removed).unwrap();
        let (body, revision) = (serde_json::to_string(&change).unwrap(), change.to.to_string());
        eventually("the policy is changed", || {
            let (code, answer) = self.call("POST", path::POLICY_CHANGES, &body);
            // A request that failed may still have been applied.
            anyhow::ensure!(
                code == 200 || self.status().policy.applied_revision == revision,
                answer
            );
            Ok(())
        });
        before.apply(&change).unwrap()
    }

    /// The same with one request, which must succeed. Waits until this broker enforces the change.
    pub(crate) fn edit_policy_once(
        &self,
        before: &Policy,
        set: Vec<Record>,
        removed: Vec<RecordKey>,
    ) -> Policy {
        let change = before.change(set, removed).unwrap();
        let (code, answer) = self.call("POST", path::POLICY_CHANGES, &json!(change).to_string());
        assert_eq!(code, 200, "{answer}");
        self.until_enforced(&change.to.to_string());
        before.apply(&change).unwrap()
    }

    /// Changes the policy from `before` to `wanted`, retrying while there is no leader.
    pub(crate) fn change_policy(&self, before: &Policy, wanted: &Policy) {
        let is_new = |record: &Record| {
            before.records().get(&record.key()).is_none_or(|known| **known != *record)
        };
        let records = wanted.records().records().map(|record| (**record).clone());
        self.upsert(before, records.filter(is_new).collect());
    }

    /// As [`Self::edit_policy`], without removals.
    pub(crate) fn upsert(&self, before: &Policy, records: Vec<Record>) -> Policy {
        self.edit_policy(before, records, Vec::new())
    }

    /// Revokes certificates, and waits until every broker enforces that.
    pub(crate) fn revoke(&self, certificates: Vec<Revocation>) {
        let body = json!(RevokeRequest { certificates, no_wait: false }).to_string();
        eventually("the revocation is enforced", || {
            let answer = self.call("POST", path::REVOCATIONS, &body).1;
            serde_json::from_str::<Revoked>(&answer).ok().filter(|revoked| revoked.enforced)
        });
    }

    /// Downloads a backup.
    pub(crate) fn backup(&self) -> Vec<u8> {
        let (code, backup) = self.call_bytes("GET", path::BACKUP, b"");
        assert_eq!(code, 200, "{}", String::from_utf8_lossy(&backup));
        backup
    }
}

/// Waits until a broker has this Raft role, and returns its index.
pub(crate) fn with_role(brokers: &[Broker], role: Role) -> usize {
    eventually("a broker has the role", || {
        brokers.iter().position(|it| it.status().raft.role == role)
    })
}

/// Erases a person's data page by page. `post` takes a path and a body.
pub(crate) fn until_erased(mut request: Value, post: impl Fn(&str, &str) -> (u16, String)) {
    eventually("the erasure is complete", || {
        let (code, page) = post(path::PERSON_FORGET, &request.to_string());
        request["after"] = serde_json::from_str::<Value>(&page).unwrap()["next"].take();
        code == 200 && request["after"].is_null()
    });
}
