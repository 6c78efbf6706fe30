//! Users and rights that hold for some listeners only. Pure.
//!
//! A broker that stands alone may give listeners their own: a realm. Its records lie beside those that
//! hold elsewhere, in one policy, which is put into force and enforced as one. What tells them apart
//! is the user's name: `NUL realm NUL name`, and `NUL realm` for a client without one. MQTT forbids
//! NUL in a user name, and so do password files and certificates, so nobody can write another realm's.
//! A session keeps the whole name, whereby it is held to the rights of the listener that its client
//! came in by last. Spec: MQTT 5.0 section 1.5.4 [MQTT-1.5.4-2].
//!
//! The name of an [outside user](crate::outside) has two more parts.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::record::{DefaultAccess, Record};

pub(crate) const MARK: char = '\0';

/// What a realm's name and its own names are put together with, in names of groups and roles.
const SEPARATOR: &str = "/";

/// A user's name, taken apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RealmUser<'a> {
    /// The realm; `None` for users who are in none.
    pub realm: Option<&'a str>,
    /// What the client calls itself; `None` for one without user name.
    pub name: Option<&'a str>,
    /// The source of identity that vouches for the user; `None` for the broker's own users.
    pub source: Option<&'a str>,
}

/// Takes a user's name apart.
pub fn split(username: Option<&str>) -> RealmUser<'_> {
    let Some(rest) = username.and_then(|username| username.strip_prefix(MARK)) else {
        return RealmUser { realm: None, name: username, source: None };
    };
    let mut parts = rest.split(MARK);
    let realm = parts.next().filter(|realm| !realm.is_empty());
    RealmUser { realm, name: parts.next(), source: parts.next() }
}

/// The name that this user's client record has. For an outside user: the name that it would have.
pub fn record_name(username: &str) -> &str {
    match split(Some(username)) {
        RealmUser { realm: None, name: Some(name), .. } => name,
        RealmUser { realm: Some(realm), name: Some(name), .. } => {
            &username[..realm.len() + name.len() + 2 * MARK.len_utf8()]
        }
        RealmUser { name: None, .. } => username,
    }
}

/// A name that is the same for all logins of one user, whatever groups its source gave each time.
pub fn without_attributes(username: &Arc<str>) -> Arc<str> {
    let outside = split(Some(username)).source.and_then(|_| username.rsplit_once(MARK));
    outside.map_or_else(|| Arc::clone(username), |(user, _)| user.into())
}

/// The name that a group or a role has in a realm.
pub(crate) fn name_in(realm: &str, name: &str) -> String {
    [realm, SEPARATOR, name].concat()
}

/// What the client calls itself.
pub fn name_of(username: Option<&str>) -> Option<&str> {
    split(username).name
}

/// The user with this name in a realm.
pub fn user_in(realm: &str, name: Option<&str>) -> Arc<str> {
    match name {
        Some(name) => format!("{MARK}{realm}{MARK}{name}").into(),
        None => format!("{MARK}{realm}").into(),
    }
}

/// Whether `user` may resume a session of `owner`. The listener and the groups make no difference, but
/// namesakes from two sources are two users.
///
/// An owner without a source may come from `mosquitto.db`. An outside user can't reach an own user's
/// session that way: it is refused while the record exists, and the session ends with the record.
pub fn may_resume(owner: Option<&str>, user: Option<&str>) -> bool {
    let (owner, user) = (split(owner), split(user));
    let is_imported = owner.source.is_none() && owner.realm == user.realm;
    owner.name == user.name && (owner.source == user.source || is_imported)
}

/// What holds for a realm in place of the settings' own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RealmSettings {
    /// What is allowed where no ACL matches.
    #[serde(default)]
    pub default_access: DefaultAccess,
    /// The group of clients without user name; `None`: they are refused.
    #[serde(default)]
    pub anonymous_group: Option<String>,
    /// The group of clients whose user name no record holds; `None`: they are refused.
    #[serde(default)]
    pub guest_group: Option<String>,
}

/// Puts records into a realm: users, groups and roles are named as its own, and what the settings
/// say is given apart.
pub fn enter(realm: &str, records: Vec<Record>) -> (Vec<Record>, RealmSettings) {
    let own = |name: &mut String| *name = name_in(realm, name);
    let mut settings = RealmSettings::default();
    let mut entered = Vec::with_capacity(records.len());
    for record in records {
        entered.push(match record {
            Record::Client(mut client) => {
                client.username = user_in(realm, Some(&client.username)).to_string();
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
