//! Dynamic security commands that set the default access and the anonymous group.

use broker_policy::Record;
use broker_policy::dynsec_json::fields::{flag, objects, text};
use broker_policy::record::AccessKind;

use super::Draft;
use crate::batch::Command;
use crate::failure::Failure;

pub(super) fn set_anonymous_group(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let mut settings = draft.policy.settings().clone();
    settings.anonymous_group = Some(draft.group(command.groupname()?)?.name.clone());
    draft.apply([Record::Settings(settings)], None, vec![String::new()])
}

pub(super) fn set_default_access(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    if !command.has_list("acls") {
        return Err("Missing/invalid actions array".into());
    }
    let mut settings = draft.policy.settings().clone();
    for (_, entry) in objects(&command.fields, "acls") {
        let name = text(entry, "acltype").unwrap_or_default();
        let kind =
            AccessKind::ALL.into_iter().find(|kind| kind.as_str().eq_ignore_ascii_case(name));
        if let (Some(kind), Some(allow)) = (kind, flag(entry, "allow")) {
            settings.default_access.set(kind, allow);
        }
    }
    draft.apply([Record::Settings(settings)], None, Vec::new())
}
