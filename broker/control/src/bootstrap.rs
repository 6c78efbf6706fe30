//! Initial dynamic security records: stand-alone defaults, and a cluster's one-time import.

use broker_policy::AclType::{
    PublishClientReceive, PublishClientSend, SubscribePattern, UnsubscribePattern,
};
use broker_policy::{
    Acl, AclType, Client, Edit, Group, PasswordHash, Policy, Record, RecordKey, Role,
    RoleAssignment, Settings,
};
use broker_records::Owner;

use crate::OPERATOR_PREFIX;
use crate::change_index::State;

const ALL: &[AclType] =
    &[PublishClientSend, PublishClientReceive, SubscribePattern, UnsubscribePattern];

const ROLES: [(&str, &str, &[AclType]); 7] = [
    ("client", "#", ALL),
    ("broker-admin", "$CONTROL/broker/#", ALL),
    ("dynsec-admin", "$CONTROL/dynamic-security/#", ALL),
    ("super-admin", "$CONTROL/#", ALL),
    ("sys-notify", "$SYS/broker/connection/%c/state", &[PublishClientSend]),
    ("sys-observe", "$SYS/#", &[PublishClientReceive, SubscribePattern]),
    ("topic-observe", "#", &[PublishClientReceive, SubscribePattern, UnsubscribePattern]),
];

/// The users of a new document, with their roles.
pub const FIRST_USERS: [(&str, &[&str]); 2] =
    [("admin", &["super-admin", "sys-observe", "topic-observe"]), ("democlient", &["client"])];

/// The default records that Mosquitto 2.1 creates if its file is missing, including one of
/// [`FIRST_USERS`] per password.
pub fn default_records(passwords: Vec<PasswordHash>) -> Policy {
    let roles = ROLES.map(|(name, topic, types)| {
        let allow = |&acl_type| Acl::new(acl_type, topic, true);
        Record::Role(Role { acls: types.iter().map(allow).collect(), ..Role::new(name) })
    });
    let clients = FIRST_USERS.into_iter().zip(passwords).map(|((username, roles), password)| {
        let roles = roles.iter().copied().map(RoleAssignment::new).collect();
        let (username, password) = (username.into(), Some(password));
        Record::Client(Client { username, password, roles, ..Client::default() })
    });
    let group = Group { name: "unauthenticated".into(), ..Group::default() };
    let settings = Settings { anonymous_group: Some(group.name.clone()), ..Settings::default() };
    let others = [Record::Group(group), Record::Settings(settings)];
    Policy::from_records(clients.chain(roles).chain(others))
        .expect("invariant: the first records are valid")
}

/// Returns the edit that imports a document into a cluster, and the skipped conflicting records.
/// Existing records and settings are kept. Both results are empty after the first import, so a
/// deleted client is not recreated.
pub fn plan_initial_import(policy: &Policy, document: &[Record]) -> (Edit, Vec<RecordKey>) {
    let (state, mut edit, mut left_out) =
        (State::from_policy(policy), Edit::new(Owner::Dynsec), Vec::new());
    if state.is_imported {
        return (edit, left_out);
    }
    for record in document {
        let key = record.key();
        let differs = match (record, policy.records().get(&key)) {
            (Record::Settings(settings), _) => settings != policy.settings(),
            (_, Some(existing)) => **existing != *record,
            _ if key.name().starts_with(OPERATOR_PREFIX) => true,
            _ => {
                edit.upserts.push(record.clone());
                false
            }
        };
        left_out.extend(differs.then_some(key));
    }
    (edit.put(State { is_imported: true, ..state }.to_record()), left_out)
}
