//! The ACL that an identity provider returns with a login, in EMQX's format. Pure.
//!
//! Its rules are part of the [stored username](crate::external_user), so every broker applies them to the
//! client's session, will and delayed messages. The first matching rule decides.

mod parse;
#[cfg(test)]
mod tests;

use mqtt_protocol::topic::{covers, has_wildcard, matches, overlaps};
use serde::{Deserialize, Serialize};

use crate::external_user::{ExternalUser, SOURCE_ROLE};
use crate::record::{ANY_FLAGS, Conditions, Flags, Share};
use crate::{Acl, AclType, Action, Because, Explanation, Role, Substitution};

pub use parse::{InvalidAcl, parse};

const USERNAME: &str = "${username}";
const CLIENT_ID: &str = "${clientid}";
/// Maximum length of a placeholder value. Bounds the memory that long client names can consume.
const VALUE_BYTES_MAX: usize = 256;

/// One topic of one entry of the ACL. Its JSON is stored with sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginRule {
    allow: bool,
    #[serde(rename = "pub")]
    publish: Flags,
    #[serde(rename = "sub")]
    subscribe: Flags,
    on: Topics,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Topics {
    /// A topic filter, with placeholders.
    Filter(String),
    /// Exactly this topic name or filter.
    Eq(String),
    /// Every topic, including those that begin with `$`.
    All,
}

impl LoginRule {
    const fn flags(&self, action: Action) -> Flags {
        match action {
            Action::Publish => self.publish,
            Action::Subscribe | Action::Receive => self.subscribe,
            Action::Unsubscribe | Action::Replay => 0,
        }
    }

    fn topic(&self) -> &str {
        match &self.on {
            Topics::Filter(topic) | Topics::Eq(topic) => topic,
            Topics::All => "#",
        }
    }

    /// As in EMQX, a deny rule's leading wildcard also matches a level that starts with `$`.
    fn comparable_topic<'a>(&self, topic: &'a str) -> &'a str {
        let is_open = !self.allow && self.topic().starts_with(['+', '#']);
        if is_open { topic.trim_start_matches('$') } else { topic }
    }

    fn matches(&self, action: Action, topic: &str) -> bool {
        match &self.on {
            Topics::Filter(filter) if self.allow => covers(filter, topic),
            Topics::Filter(filter) => matches(filter, self.comparable_topic(topic)),
            Topics::Eq(filter) if self.allow && action == Action::Receive => matches(filter, topic),
            Topics::Eq(text) => text == topic,
            Topics::All => true,
        }
    }

    /// Whether the rule applies to receiving any topic that `filter` matches.
    fn overlaps(&self, filter: &str) -> bool {
        (self.allow || !matches!(&self.on, Topics::Eq(text) if has_wildcard(text)))
            && overlaps(self.topic(), self.comparable_topic(filter))
    }

    /// Substitutes the placeholders. A value that is not a plain topic level never widens access:
    /// an allow rule is dropped, and a deny rule covers at least the topics that the value could
    /// match.
    fn bind_placeholders(&self, username: &str, client_id: &str) -> Option<Self> {
        let Topics::Filter(filter) = &self.on else { return Some(self.clone()) };
        let mut levels = Vec::new();
        for level in filter.split('/') {
            let any = |is: fn(&str) -> bool| {
                level.contains(USERNAME) && is(username)
                    || level.contains(CLIENT_ID) && is(client_id)
            };
            let is_long = any(|value| value.len() > VALUE_BYTES_MAX);
            let is_unusual = any(|value| value.is_empty() || value.contains(['/', '+', '#']))
                || levels.is_empty() && any(|value| value.starts_with('$'));
            if self.allow && (is_long || is_unusual) {
                return None;
            } else if is_long {
                levels.push("#".to_owned());
                break;
            } else if any(has_wildcard) {
                levels.push("+".to_owned());
            } else {
                let parts = level.split(USERNAME).map(|part| part.replace(CLIENT_ID, client_id));
                levels.push(parts.collect::<Vec<_>>().join(username));
            }
        }
        Some(Self { on: Topics::Filter(levels.join("/")), ..*self })
    }

    /// As in EMQX, a rule is relative to the mount point. An allow rule that begins with the mount
    /// point is absolute instead, and a deny rule applies both ways.
    fn mounted(self, mount_point: Option<&str>) -> [Option<Self>; 2] {
        let mount = mount_point.filter(|mount| !self.allow || !self.topic().starts_with(mount));
        let on = match (&self.on, mount) {
            (Topics::All, _) | (_, None) => return [Some(self), None],
            // A wildcard replaces the incomplete last level of a mount point such as `site-`.
            (Topics::Filter(filter), Some(mount)) if filter.starts_with(['+', '#']) => {
                Topics::Filter(format!("{}{filter}", mount.trim_end_matches(|c| c != '/')))
            }
            (Topics::Filter(filter), Some(mount)) => Topics::Filter(format!("{mount}{filter}")),
            (Topics::Eq(text), Some(mount)) => Topics::Eq(format!("{mount}{text}")),
        };
        [Some(Self { on, ..self }), (!self.allow).then_some(self)]
    }

    fn as_acl(&self, action: Action) -> Acl {
        let acl_type = match (action, &self.on) {
            (Action::Publish, _) => AclType::PublishClientSend,
            (Action::Receive, _) => AclType::PublishClientReceive,
            (_, Topics::Eq(_)) => AclType::SubscribeLiteral,
            _ => AclType::SubscribePattern,
        };
        let conditions = Conditions::new(self.flags(action), Share::Any);
        Acl { acl_type, topic: self.topic().to_owned(), priority: 0, allow: self.allow, conditions }
    }
}

fn role_name(user: &ExternalUser) -> String {
    format!("{SOURCE_ROLE}{}:acl", user.source)
}

/// The user's ACL as a role, for display only.
pub(crate) fn as_role(user: &ExternalUser) -> Role {
    let acls = user.acl.iter().flat_map(|rule| {
        let actions = [Action::Publish, Action::Subscribe].into_iter();
        actions.filter(|action| rule.flags(*action) != 0).map(|action| rule.as_acl(action))
    });
    let (acls, substitution) = (acls.collect(), Substitution::Nowhere);
    Role { acls, substitution, ..Role::new(role_name(user)) }
}

/// A client's login ACL, with placeholders substituted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LoginAcl {
    role: String,
    rules: Vec<LoginRule>,
    /// Whether a rule depends on QoS or RETAIN.
    pub(crate) depends_on_flags: bool,
}

impl LoginAcl {
    /// `None` if the login came without an ACL.
    pub(crate) fn of(stored_name: &str, client_id: &str) -> Option<Self> {
        let user = &ExternalUser::parse_if_has_acl(stored_name)?;
        let username = crate::realm::login_name(Some(stored_name)).unwrap_or_default();
        let mut flags = user.acl.iter().flat_map(|rule| [rule.publish, rule.subscribe]);
        // Mounted first, so that a client can't make a rule absolute by its choice of client ID.
        let rules =
            user.acl.iter().flat_map(|rule| rule.clone().mounted(user.mount_point.as_deref()));
        Some(Self {
            role: role_name(user),
            rules: rules.filter_map(|rule| rule?.bind_placeholders(username, client_id)).collect(),
            depends_on_flags: flags.any(|flags| !matches!(flags, 0 | ANY_FLAGS)),
        })
    }

    /// Finds the rule that allows any of `flags` or denies the last remaining one, and its
    /// decision.
    pub(crate) fn decide(&self, action: Action, topic: &str, flags: Flags) -> Option<(u32, bool)> {
        let checks_overlap = action == Action::Subscribe && flags != ANY_FLAGS;
        let mut undecided = flags;
        for (at, rule) in (0_u32..).zip(&self.rules) {
            if rule.flags(action) & undecided != 0
                && (rule.matches(action, topic)
                    || checks_overlap && self.is_bypassed_by(at as usize, topic, flags))
            {
                undecided &= !rule.flags(action);
                if rule.allow || undecided == 0 {
                    return Some((at, rule.allow));
                }
            }
        }
        None
    }

    /// Whether a wider filter would bypass this deny rule. Deliveries are checked by topic only, so
    /// they pass if the topic is allowed at another QoS.
    fn is_bypassed_by(&self, at: usize, filter: &str, flags: Flags) -> bool {
        let denial = &self.rules[at];
        let allows_other_qos = |rule: &LoginRule| {
            let is_other_qos = rule.subscribe != 0 && rule.subscribe & flags == 0;
            rule.allow && is_other_qos && rule.overlaps(filter) && rule.overlaps(denial.topic())
        };
        !denial.allow
            && denial.overlaps(filter)
            && (denial.subscribe != ANY_FLAGS || self.rules[..at].iter().any(allows_other_qos))
    }

    /// The rules for an action.
    pub(crate) fn acls(&self, action: Action) -> impl Iterator<Item = Acl> {
        self.rules.iter().filter(move |it| it.flags(action) != 0).map(move |it| it.as_acl(action))
    }

    pub(crate) fn explain(&self, action: Action, at: usize) -> Explanation {
        let (role, acl) = (self.role.clone(), self.rules[at].as_acl(action));
        Explanation { is_allowed: acl.allow, because: Because::Acl { role, acl } }
    }
}
