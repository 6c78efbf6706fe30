//! Teams: the Kubernetes namespaces that share another namespace's cluster. Pure.
//!
//! A team's usernames, client IDs and share names start with its [prefix](prefix_of). ACLs cannot
//! match part of a level, so a reserved [`role`] restricts the share names.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_records::{Kind, RecordKey};
use mqtt_protocol::types::ClientId;
use serde::{Deserialize, Serialize};

use crate::record::{Acl, AclType, Record, Role};
use crate::record_set::Catalogue;
use crate::{realm, service_account};

const ROLE_PREFIX: &str = "k8s:team/";

/// The priority of the [`role`], which is above that of every other operator role.
pub const PRIORITY: i32 = 1002;

/// The prefix of a namespace's names. Namespace names contain no dot.
pub fn prefix_of(namespace: &str) -> String {
    format!("{namespace}.")
}

/// The name of a team's [`role`].
pub fn role_name(namespace: &str) -> String {
    format!("{ROLE_PREFIX}{namespace}")
}

/// The namespace, if this is the name of a team's [`role`].
pub fn namespace_of_role(name: &str) -> Option<&str> {
    name.strip_prefix(ROLE_PREFIX)
}

/// The role of all members of a team. It denies joining the shared subscriptions of others, which
/// would take their messages.
pub fn role(namespace: &str) -> Role {
    let (acl_type, topic) = (AclType::SubscribePattern, "$share/#".to_owned());
    let acls = vec![Acl::new(acl_type, topic, false)];
    Role { acls, ..Role::new(role_name(namespace)) }
}

/// A hash of a team's prefix. The default stands for no team. Persisted: never change the function.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TeamId(pub u32);

impl TeamId {
    fn of_namespace(namespace: &str) -> Self {
        Self(crc32fast::hash(namespace.as_bytes()))
    }

    /// The team that would own this client ID or username.
    pub fn of_name(name: &str) -> Self {
        name.split_once('.').map_or_else(Self::default, |it| Self::of_namespace(it.0))
    }

    /// A client's team. HTTP callers share one client ID, so their stored username decides.
    pub fn of(client_id: &str, username: Option<&str>) -> Self {
        match realm::login_name(username).filter(|_| client_id == ClientId::HTTP) {
            Some(name) => service_account::parse(name)
                .map_or_else(|| Self::of_name(name), |it| Self::of_namespace(it.0)),
            None => Self::of_name(client_id),
        }
    }
}

/// The record of a team's quota: the part of each shared limit that its clients may use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The team's namespace.
    pub namespace: String,
    /// The percentage of each limit.
    pub percent: u8,
}

impl Kind for Quota {
    const KIND: &'static str = "team-quota";

    fn name(&self) -> &str {
        &self.namespace
    }

    // The replicated state reads quotas, so all versions must accept the same ones.
    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

/// The quotas of a policy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Quotas(Arc<BTreeMap<TeamId, Quota>>);

impl Quotas {
    pub(crate) fn of(records: &Catalogue) -> Self {
        let all = records.of_kind(RecordKey::of::<Quota>("")).filter_map(Record::read::<Quota>);
        Self(Arc::new(all.map(|it| (TeamId::of_namespace(&it.namespace), it)).collect()))
    }

    /// The team's percentage, if it has a quota.
    pub fn percent(&self, team: TeamId) -> Option<u8> {
        self.0.get(&team).map(|it| it.percent)
    }

    /// The teams that have a quota.
    pub fn iter(&self) -> impl Iterator<Item = (TeamId, &Quota)> {
        self.0.iter().map(|(team, quota)| (*team, quota))
    }
}
