//! Builds the current statuses of a cluster's users, ACLs and declared objects. Pure.

use jiff::Timestamp;
use operator_api::user::CertificateReport;
use operator_api::{AccessObject as _, MqttAcl, MqttAclStatus, MqttUser, MqttUserStatus};

use crate::acl_status::{self, AclStatusInput};
use crate::kinds::{Object, Reports, Status};
use crate::policy::{CompiledPolicy, Problem, Progress};
use crate::user::status::{self as user_status, UserStatusInput};

/// Builds statuses one at a time, so that a platform keeps only one batch in memory.
#[derive(Debug)]
pub struct Report<'a> {
    pub(super) compiled: &'a CompiledPolicy,
    pub(super) reports: &'a Reports,
    pub(super) progress: Progress,
    pub(super) now: Timestamp,
    pub(super) skips_waiting: bool,
}

impl Report<'_> {
    /// Skips objects that only await enforcement, which saves a write while a change propagates.
    pub fn skip_waiting(&mut self) {
        self.skips_waiting = true;
    }

    /// A user's new status; `None` if unchanged. `credentials` is its credential error, if any.
    #[must_use]
    pub fn user_status(
        &self,
        user: &MqttUser,
        before: Option<&MqttUserStatus>,
        credentials: Option<&Problem>,
        certificate: Option<&CertificateReport>,
    ) -> Option<MqttUserStatus> {
        let facts = self.compiled.users.get(&*user.key());
        let enforcement = &self.progress.user_enforcement(before, user.metadata.generation, facts);
        let now = self.now;
        let input =
            UserStatusInput { user, before, credentials, certificate, facts, enforcement, now };
        if self.skips_waiting && user_status::waits_for_brokers(&input) {
            return None;
        }
        user_status::changed_status(&input)
    }

    /// An MqttAcl's new status; `None` if unchanged.
    #[must_use]
    pub fn acl_status(
        &self,
        acl: &MqttAcl,
        before: Option<&MqttAclStatus>,
    ) -> Option<MqttAclStatus> {
        let facts = self.compiled.acls.get(&*acl.key());
        let enforcement = &self.progress.acl_enforcement(before, acl.metadata.generation, facts);
        let input = AclStatusInput { acl, before, facts, enforcement, now: self.now };
        if self.skips_waiting && acl_status::waits_for_brokers(&input) {
            return None;
        }
        acl_status::changed_status(&input)
    }

    /// The status of a declared object; `None` if it is too early to tell.
    #[must_use]
    pub fn integration_status(&self, object: &Object, before: Option<&Status>) -> Option<Status> {
        if self.skips_waiting {
            return None;
        }
        self.reports.status(object, before, self.compiled, &self.progress, self.now)
    }

    /// Whether every serving broker has dropped a user that the policy no longer holds.
    #[must_use]
    pub fn is_removal_enforced(&self, username: &str) -> bool {
        self.progress.is_removal_enforced(username)
    }
}
