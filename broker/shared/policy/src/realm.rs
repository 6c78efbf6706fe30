//! Realms: users and ACLs that apply only to specific listeners. Pure.
//!
//! A stand-alone broker can assign listeners their own realm. The records of all realms form one
//! policy, which is applied and enforced as a whole. The stored username identifies the realm: `NUL
//! realm NUL name`, or `NUL realm` for an anonymous client. MQTT, password files and certificates
//! all forbid NUL in usernames, so a client cannot forge a realm. A session stores the full name,
//! and so has the permissions of the listener that its client last connected to. Spec: MQTT 5.0
//! section 1.5.4 [MQTT-1.5.4-2].
//!
//! The name of an [external user](crate::external_user) has two more parts.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::record::{DefaultAccess, Record};

pub(crate) const MARK: char = '\0';

/// Separates the realm from the rest of a group or role name.
const SEPARATOR: &str = "/";

/// The parts of a stored username.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RealmUser<'a> {
    /// The realm, if any.
    pub realm: Option<&'a str>,
    /// The username that the client presented; `None` if anonymous.
    pub name: Option<&'a str>,
    /// The user's identity provider; `None` for built-in users.
    pub provider: Option<&'a str>,
}

/// Splits a stored username into its parts.
pub fn split(username: Option<&str>) -> RealmUser<'_> {
    let Some(rest) = username.and_then(|username| username.strip_prefix(MARK)) else {
        return RealmUser { realm: None, name: username, provider: None };
    };
    let mut parts = rest.split(MARK);
    let realm = parts.next().filter(|realm| !realm.is_empty());
    RealmUser { realm, name: parts.next(), provider: parts.next() }
}

/// The name of this user's client record, or the name that an external user's record would have.
pub fn record_name(username: &str) -> &str {
    match split(Some(username)) {
        RealmUser { realm: None, name: Some(name), .. } => name,
        RealmUser { realm: Some(realm), name: Some(name), .. } => {
            &username[..realm.len() + name.len() + 2 * MARK.len_utf8()]
        }
        RealmUser { name: None, .. } => username,
    }
}

/// Strips provider attributes such as groups, giving a name that is stable across logins.
pub fn without_attributes(username: &Arc<str>) -> Arc<str> {
    let outside = split(Some(username)).provider.and_then(|_| username.rsplit_once(MARK));
    outside.map_or_else(|| Arc::clone(username), |(user, _)| user.into())
}

/// Qualifies a group or role name with a realm.
pub(crate) fn qualify_name(realm: &str, name: &str) -> String {
    [realm, SEPARATOR, name].concat()
}

/// The username that the client presented.
pub fn login_name(username: Option<&str>) -> Option<&str> {
    split(username).name
}

/// Qualifies a username with a realm.
pub fn qualify_username(realm: &str, name: Option<&str>) -> Arc<str> {
    match name {
        Some(name) => format!("{MARK}{realm}{MARK}{name}").into(),
        None => format!("{MARK}{realm}").into(),
    }
}

/// Whether `user` may resume a session of `owner`. Listener and groups are ignored, but equal names
/// from different providers are different users.
///
/// An owner without a provider may come from `mosquitto.db`. This does not expose a built-in user's
/// session: an external user of that name is rejected while the record exists, and the session is
/// deleted with the record.
pub fn may_resume(owner: Option<&str>, user: Option<&str>) -> bool {
    let (owner, user) = (split(owner), split(user));
    let is_imported = owner.provider.is_none() && owner.realm == user.realm;
    owner.name == user.name && (owner.provider == user.provider || is_imported)
}

/// A realm's replacements for the global policy settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RealmSettings {
    /// The actions allowed when no ACL matches.
    #[serde(default)]
    pub default_access: DefaultAccess,
    /// The group for anonymous clients; `null` rejects them.
    #[serde(default)]
    pub anonymous_group: Option<String>,
    /// The group for usernames without a record; `null` rejects them.
    #[serde(default)]
    pub guest_group: Option<String>,
}

/// Moves records into a realm by qualifying user, group and role names. Returns the settings
/// separately.
pub fn move_into_realm(realm: &str, records: Vec<Record>) -> (Vec<Record>, RealmSettings) {
    let own = |name: &mut String| *name = qualify_name(realm, name);
    let mut settings = RealmSettings::default();
    let mut entered = Vec::with_capacity(records.len());
    for record in records {
        entered.push(match record {
            Record::Client(mut client) => {
                client.username = qualify_username(realm, Some(&client.username)).to_string();
                client.roles.iter_mut().for_each(|role| own(&mut role.name));
                client.groups.iter_mut().for_each(|group| own(&mut group.name));
                Record::Client(client)
            }
            Record::Group(mut group) => {
                own(&mut group.name);
                group.roles.iter_mut().for_each(|role| own(&mut role.name));
                Record::Group(group)
            }
            Record::Role(mut role) => {
                own(&mut role.name);
                Record::Role(role)
            }
            other @ Record::Other(_) => other,
            Record::Settings(all) => {
                settings = RealmSettings {
                    default_access: all.default_access,
                    anonymous_group: all.anonymous_group,
                    guest_group: all.guest_group,
                };
                settings.anonymous_group.iter_mut().for_each(&own);
                settings.guest_group.iter_mut().for_each(&own);
                continue;
            }
        });
    }
    (entered, settings)
}
