//! Finds the clients that the imported cluster locks out, from its compiled policy.

use broker_policy::external_user::{EVERYONE, ExternalUser};
use broker_policy::{AclType, Policy};

use super::Plan;
use crate::Difference::LostAccess;

impl Plan<'_> {
    pub(super) fn report_lost_access(&mut self, policy: &Policy) {
        let providers =
            Vec::from_iter(self.spec["authentication"].as_array().into_iter().flatten().cloned());
        if policy.clients().next().is_none()
            && providers.is_empty()
            && policy.settings().anonymous_group.is_none()
        {
            self.report.add(
                LostAccess,
                "**No client can connect**: the result has no users and no identity providers",
            );
        } else if self.has_omitted_users {
            self.report
                .add(LostAccess, "Some users are omitted, and can't connect. See Unsupported");
        }
        // These providers can bring their own permissions.
        let has_acls = |it: &serde_json::Value| {
            ["jwt", "httpTemplate", "redis", "authorization"].iter().any(|key| it[key].is_object())
                || ["postgresql", "mysql"].iter().any(|key| it[key]["aclQuery"].is_string())
        };
        let has_selectors = policy.groups().any(|it| it.name != EVERYONE && it.name.contains('$'));
        let external = providers.iter().filter(|it| !has_acls(it) && !has_selectors).map(|it| {
            let source = it["name"].as_str().unwrap_or_default().to_owned();
            (
                format!("all users of the identity provider {source}"),
                ExternalUser { source, ..ExternalUser::default() }.stored_name("").to_string(),
            )
        });
        let users = policy.clients().map(|it| (it.username.clone(), it.username.clone()));
        let defaults = policy.settings().default_access;
        for (who, stored) in
            users.chain(external).filter(|_| !defaults.publish_client_send && !defaults.subscribe)
        {
            let roles = policy.roles_of(&stored, &who);
            let mut acls = roles.iter().flat_map(|role| &role.acls);
            if !acls.any(|acl| acl.allow && acl.acl_type != AclType::PublishClientReceive) {
                let text =
                    "These can connect, but no rule for their name lets them publish or subscribe";
                self.report.entry_for(LostAccess, text, who);
            }
        }
        if self.report.bullets(LostAccess, 0).is_empty() {
            self.report.add(LostAccess, "Nobody, as far as the input shows. Check your devices with `kubectl mqtt validate --expect`");
        }
    }
}
