//! Translates authentication and authorisation.

mod acl_files;
mod acl_rule;
mod acl_subject;
mod acl_translation;
mod api_keys;
mod authentication;
mod authorization;
mod database;
mod http;
mod providers;
mod user_file;
mod users;

use operator_migration::Difference::{Different, LostAccess, Wider};
use operator_migration::{Error, Plan};

pub(crate) use providers::report_username_rules;
pub(crate) use user_file::is_user_file;

use crate::Source;
use crate::listeners::Listeners;

/// Whether the text has a rule of `acl.conf`.
pub(crate) fn is_acl_file(text: &str) -> bool {
    let mut rules = text.lines().filter_map(|line| line.trim_start().strip_prefix('{'));
    rules.any(|rule| ["allow", "deny"].contains(&rule.split(',').next().unwrap_or_default().trim()))
}

pub(crate) fn import_access(
    source: &Source<'_>,
    user_files: &[String],
    listeners: &Listeners,
    plan: &mut Plan<'_>,
) -> Result<(), Error> {
    let mut superusers =
        authentication::import_authentication(source, user_files, listeners, plan)?;
    // MqttUsers can log in on an open listener too, where EMQX does not look them up.
    if !listeners.open.is_empty() && !listeners.accepts_password_alone {
        let restriction = "client certificates for superusers on open listeners";
        for names in superusers.iter_mut() {
            names
                .retain(|name| plan.may_omit_limit(restriction, "their superuser access is", name));
        }
    }
    // A client that chooses its ID could take over another's session, or its `%c` topics.
    match users::replaces_client_id(source)? {
        Some((setting, true))
            if plan.spec["authentication"].is_null() && !plan.accepts(users::OTHERS_CLIENT_ID) =>
        {
            plan.remark(Different, "Dunlin does not replace client IDs, so each user must send its username as its client ID. Set clientIDs on each MqttUser that you add. To allow any, add --accept-wider", &setting);
            let text =
                "Clients whose client ID is not their username cannot connect. See Different";
            plan.report.entry_for(LostAccess, text, setting.describe());
        }
        Some((setting, _)) => plan.remark(Wider, users::OTHERS_CLIENT_ID, &setting),
        None => {}
    }
    let publishers = api_keys::import_api_keys(source, listeners, plan)?;
    authorization::import_authorization(source, superusers.as_deref(), &publishers, plan)
}
