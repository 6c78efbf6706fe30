//! The role of `spec.policy.dynamicSecurityAdministrators`. Pure.

use broker_policy::{Acl, AclType, Record, Role};
use operator_api::cluster::PolicySettings;

use super::problem::Problem;
use super::subjects::{Directory, Subjects};

/// The role's name. It has one colon, so no MqttAcl has it.
pub(super) const ROLE: &str = "k8s:dynamic-security";
/// The field that names the administrators.
pub(super) const FIELD: &str = "spec.policy.dynamicSecurityAdministrators";
/// The role is evaluated before every MqttAcl.
pub(super) const PRIORITY: i32 = 1001;

/// The administrators; `None` if there is no such role.
pub(super) fn subjects(
    settings: &PolicySettings,
    directory: &Directory<'_>,
    problems: &mut Vec<Problem>,
) -> Option<Subjects> {
    let written = &settings.dynamic_security_administrators;
    if !settings.dynamic_security_api || written.is_empty() {
        return None;
    }
    let written = Vec::from_iter(written.iter().cloned().map(Into::into));
    let mut subjects = directory.resolve(None, FIELD, &written, problems, &mut Vec::new());
    // This holds also if the anonymous group is among the administrators.
    subjects.anonymous = false;
    Some(subjects)
}

/// The role. It allows commands and their responses, and no other topic.
pub(super) fn role() -> Record {
    let acls = [
        AclType::PublishClientSend,
        AclType::PublishClientReceive,
        AclType::SubscribePattern,
        AclType::UnsubscribePattern,
    ]
    .map(|acl_type| Acl::new(acl_type, "$CONTROL/#", true));
    Record::Role(Role { acls: acls.into(), ..Role::new(ROLE) })
}
