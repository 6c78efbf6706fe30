//! Resolves a user's LDAP groups.

use std::collections::BTreeSet;

use broker_config::{GroupNames, LdapSource};
use broker_logins::Identity;
use broker_policy::external_user::Grant;
use ldap3::SearchEntry;

use super::account_status::values;
use super::dn::Dn;
use super::{Directory, render_filter};
use crate::user_entry;
use broker_remote::failure::{Failure, Result};

/// Maximum groups per parent search.
const GROUPS_PER_SEARCH: usize = 100;

impl Directory {
    pub(super) async fn add_groups(
        &self,
        user: &SearchEntry,
        identity: &mut Identity,
    ) -> Result<()> {
        let config = &self.config;
        let mut groups: BTreeSet<String> = if let Some(filter) = &config.group_filter {
            let base = config.group_base_dn.as_ref().unwrap_or(&self.domain_dn);
            let attributes = [&config.acl_topic_attribute, &config.acl_access_attribute];
            let attributes: Vec<&str> = attributes.into_iter().flatten().map(|a| &**a).collect();
            let found = self
                .search(base, render_filter(filter, &identity.name, &user.dn), &attributes)
                .await?;
            identity.grants.extend(found.iter().flat_map(|group| grants(config, group)));
            found.into_iter().map(|group| group.dn).collect()
        } else if user.attrs.keys().any(|name| name.contains(";range=")) {
            return Err(Failure::User("the directory truncates memberOf; set group_filter".into()));
        } else {
            values(user, "memberOf").iter().cloned().collect()
        };
        if config.nested_groups.unwrap_or(self.is_active_directory()) {
            self.add_parent_groups(&mut groups).await?;
        }
        let base = Dn::parse(config.group_base_dn.as_deref().unwrap_or_default());
        identity.groups.extend(groups.into_iter().filter_map(|text| {
            let dn = Some(Dn::parse(&text)).filter(|dn| dn.is_within(&base))?;
            match config.group_names {
                GroupNames::CommonName => dn.common_name(),
                GroupNames::Dn => Some(text),
                GroupNames::None => None,
            }
        }));
        Ok(())
    }

    /// Resolves nested groups. Each group is queried once, so cycles terminate.
    async fn add_parent_groups(&self, groups: &mut BTreeSet<String>) -> Result<()> {
        let mut open: Vec<String> = groups.iter().cloned().collect();
        while !open.is_empty() {
            user_entry::check_count(groups.len(), user_entry::ITEMS_MAX)?;
            let batch = open.split_off(open.len().saturating_sub(GROUPS_PER_SEARCH));
            let members: String =
                batch.iter().map(|dn| render_filter(self.parent_filter(), "", dn)).collect();
            for parent in self.search(&self.domain_dn, format!("(|{members})"), &[]).await? {
                if groups.insert(parent.dn.clone()) {
                    open.push(parent.dn);
                }
            }
        }
        Ok(())
    }

    fn parent_filter(&self) -> &'static str {
        if self.is_active_directory() {
            "(member={dn})"
        } else {
            "(member={dn})(uniqueMember={dn})"
        }
    }
}

/// A group's mosquitto-go-auth topics. A missing access value grants all; a malformed one, none.
fn grants(config: &LdapSource, group: &SearchEntry) -> Vec<Grant> {
    let of = |name: &Option<String>| name.as_ref().map_or(&[][..], |name| values(group, name));
    let access = of(&config.acl_access_attribute)
        .first()
        .map_or(u8::MAX, |n| n.parse::<i32>().unwrap_or(0) as u8);
    of(&config.acl_topic_attribute)
        .iter()
        .flat_map(|topic| user_entry::literal_grants(topic, access))
        .collect()
}
