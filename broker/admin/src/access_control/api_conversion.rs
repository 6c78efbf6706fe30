//! Converts between access control records and admin API types. Pure.

use broker_admin_api::{
    AclAction, AclSpec, GroupSpec, RankedName, Reason, RightsKind, RoleSpec, UserCredential,
    UserSpec,
};
use broker_policy::record::PRIORITY_UNSET;
use broker_policy::{
    Acl, AclType, Client, ClientIdPattern, Digest, Group, GroupMembership, Record, RecordKey,
    RecordKind, Role, RoleAssignment,
};

use crate::api_error::ApiError;

pub(super) fn key(kind: RightsKind, name: &str) -> RecordKey {
    match kind {
        RightsKind::User => RecordKey::client(name),
        RightsKind::Group => RecordKey::group(name),
        RightsKind::Role => RecordKey::role(name),
    }
}

/// Formats a key for messages, such as `user "pump"`.
pub(super) fn key_name(key: &RecordKey) -> String {
    let kind = if key.kind() == RecordKind::Client { "user" } else { key.kind_name() };
    format!("{kind} {:?}", key.name())
}

pub(super) fn not_found(key: &RecordKey) -> ApiError {
    ApiError::new(Reason::NotFound, format!("there is no {}", key_name(key)))
}

/// Converts the record to a user, group or role spec.
pub(super) fn record_specs(
    record: &Record,
) -> (Option<UserSpec>, Option<GroupSpec>, Option<RoleSpec>) {
    match record {
        Record::Client(client) => (Some(user_spec(client)), None, None),
        Record::Group(group) => (None, Some(group_spec(group)), None),
        Record::Role(role) => (None, None, Some(role_spec(role))),
        Record::Settings(_) | Record::Other(_) => (None, None, None),
    }
}

/// Excludes credentials, so it cannot be used to test password guesses.
pub(super) fn version(record: &Record) -> String {
    Digest::of(&serde_json::to_vec(&record_specs(record)).unwrap_or_default()).to_string()
}

pub(super) fn credential_kinds(record: &Record) -> Vec<UserCredential> {
    let Record::Client(client) = record else { return Vec::new() };
    let all = [
        client.password.is_some().then_some(UserCredential::Password),
        client.scram.is_some().then_some(UserCredential::Scram),
        client.certificate.then_some(UserCredential::Certificate),
    ];
    all.into_iter().flatten().collect()
}

fn ranked_name(name: &str, priority: i32) -> RankedName {
    RankedName { name: name.to_owned(), priority: Some(priority).filter(|p| *p != PRIORITY_UNSET) }
}

fn to_ranked_names(roles: &[RoleAssignment]) -> Vec<RankedName> {
    roles.iter().map(|role| ranked_name(&role.name, role.priority)).collect()
}

fn to_assignments(roles: &[RankedName]) -> Vec<RoleAssignment> {
    let priority = |role: &RankedName| role.priority.unwrap_or(PRIORITY_UNSET);
    roles.iter().map(|role| RoleAssignment::with_priority(&role.name, priority(role))).collect()
}

fn user_spec(client: &Client) -> UserSpec {
    UserSpec {
        name: client.username.clone(),
        title: client.text_name.clone(),
        description: client.text_description.clone(),
        disabled: client.disabled,
        client_ids: client.client_ids.iter().map(ToString::to_string).collect(),
        roles: to_ranked_names(&client.roles),
        groups: client
            .groups
            .iter()
            .map(|group| ranked_name(&group.name, group.priority))
            .collect(),
    }
}

/// Fields that the spec omits keep their values from `old`.
pub(super) fn client_from_spec(spec: &UserSpec, old: Client) -> Client {
    // Dynamic security can bind a user to an identifier that ends in `*`. That must not become a prefix.
    let pattern = |text: &String| {
        let literal = ClientIdPattern::Literal(text.clone());
        let is_kept = old.client_ids.binary_search(&literal).is_ok();
        if is_kept { literal } else { ClientIdPattern::parse(text) }
    };
    let groups = to_assignments(&spec.groups).into_iter();
    Client {
        username: spec.name.clone(),
        text_name: spec.title.clone(),
        text_description: spec.description.clone(),
        disabled: spec.disabled,
        client_ids: spec.client_ids.iter().map(pattern).collect(),
        roles: to_assignments(&spec.roles),
        groups: groups.map(|of| GroupMembership { name: of.name, priority: of.priority }).collect(),
        ..old
    }
}

fn group_spec(group: &Group) -> GroupSpec {
    GroupSpec {
        name: group.name.clone(),
        title: group.text_name.clone(),
        description: group.text_description.clone(),
        roles: to_ranked_names(&group.roles),
    }
}

pub(super) fn group_from_spec(spec: &GroupSpec) -> Group {
    Group {
        name: spec.name.clone(),
        text_name: spec.title.clone(),
        text_description: spec.description.clone(),
        roles: to_assignments(&spec.roles),
    }
}

fn role_spec(role: &Role) -> RoleSpec {
    RoleSpec {
        name: role.name.clone(),
        title: role.text_name.clone(),
        description: role.text_description.clone(),
        denies_wildcards: !role.allow_wildcard_subscriptions,
        acls: role.acls.iter().map(acl_spec).collect(),
    }
}

/// Fields that the spec omits keep their values from `old`.
pub(super) fn role_from_spec(spec: &RoleSpec, old: Role) -> Role {
    Role {
        name: spec.name.clone(),
        text_name: spec.title.clone(),
        text_description: spec.description.clone(),
        allow_wildcard_subscriptions: !spec.denies_wildcards,
        acls: spec.acls.iter().map(acl_from_spec).collect(),
        ..old
    }
}

pub(super) fn acl_spec(acl: &Acl) -> AclSpec {
    let action = match acl.acl_type {
        AclType::PublishClientSend => AclAction::Publish,
        AclType::PublishClientReceive => AclAction::Receive,
        AclType::SubscribePattern => AclAction::Subscribe,
        AclType::SubscribeLiteral => AclAction::SubscribeLiteral,
        AclType::UnsubscribePattern => AclAction::Unsubscribe,
        AclType::UnsubscribeLiteral => AclAction::UnsubscribeLiteral,
        AclType::Replay => AclAction::Replay,
    };
    AclSpec { action, topic: acl.described_topic(), allow: acl.allow, priority: acl.priority }
}

fn acl_from_spec(spec: &AclSpec) -> Acl {
    let acl_type = match spec.action {
        AclAction::Publish => AclType::PublishClientSend,
        AclAction::Receive => AclType::PublishClientReceive,
        AclAction::Subscribe => AclType::SubscribePattern,
        AclAction::SubscribeLiteral => AclType::SubscribeLiteral,
        AclAction::Unsubscribe => AclType::UnsubscribePattern,
        AclAction::UnsubscribeLiteral => AclType::UnsubscribeLiteral,
        AclAction::Replay => AclType::Replay,
    };
    Acl {
        acl_type,
        topic: spec.topic.clone(),
        allow: spec.allow,
        priority: spec.priority,
        conditions: None,
    }
}

/// The groups and roles that a record references.
pub(super) fn references(record: &Record) -> (&[GroupMembership], &[RoleAssignment]) {
    match record {
        Record::Client(client) => (&client.groups, &client.roles),
        Record::Group(group) => (&[], &group.roles),
        _ => (&[], &[]),
    }
}
