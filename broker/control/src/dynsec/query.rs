//! Read-only dynamic security commands and their JSON views, which omit password hashes.

use broker_policy::dynsec_json::fields::{field, flag};
use broker_policy::dynsec_json::{Assignment, DocumentForm, RoleEntry, assignments, role_entry};
use broker_policy::record::{AccessKind, PRIORITY_UNSET};
use broker_policy::{Client, ClientIdPattern, Group, Policy};
use serde::Serialize;
use serde_json::{Value, json};

use crate::batch::Command;
use crate::change_index::State;
use crate::failure::Failure;
use crate::response::Connections;

type Read = fn(&Command) -> Result<Query, Failure>;

pub(super) const QUERIES: &[(&str, Read)] = &[
    ("getClient", |command| Ok(Query::Client(command.username()?.into()))),
    ("getGroup", |command| Ok(Query::Group(command.groupname()?.into()))),
    ("getRole", |command| Ok(Query::Role(command.rolename()?.into()))),
    ("listClients", |command| Ok(Query::Clients(Page::of(command)))),
    ("listGroups", |command| Ok(Query::Groups(Page::of(command)))),
    ("listRoles", |command| Ok(Query::Roles(Page::of(command)))),
    ("getAnonymousGroup", |_| Ok(Query::AnonymousGroup)),
    ("getDefaultACLAccess", |_| Ok(Query::DefaultAccess)),
    ("getDetails", |_| Ok(Query::Details)),
];

/// A read-only query against the policy.
#[derive(Debug, Clone)]
pub(crate) enum Query {
    Client(String),
    Group(String),
    Role(String),
    Clients(Page),
    Groups(Page),
    Roles(Page),
    AnonymousGroup,
    DefaultAccess,
    Details,
}

impl Query {
    /// The users whose connections the view lists.
    pub(crate) fn described_users<'a>(&'a self, policy: &'a Policy) -> Vec<&'a str> {
        match self {
            Self::Client(username) => vec![username],
            Self::Clients(page) if page.is_verbose => {
                page.paginate(policy.clients()).map(|client| client.username.as_str()).collect()
            }
            _ => Vec::new(),
        }
    }

    pub(crate) fn view<'a>(
        &self,
        policy: &'a Policy,
        connections: &Connections,
    ) -> Result<View<'a>, Failure> {
        let client = |client| ClientView::of(client, connections);
        let group = |group| GroupView::of(group, policy);
        let role = |role| role_entry(role, DocumentForm::V2_1);
        let (counts, settings) = (policy.counts(), policy.settings());
        Ok(match self {
            Self::Client(name) => View::Client {
                client: client(policy.client(name).ok_or(Failure::NotFound("Client"))?),
            },
            Self::Group(name) => {
                View::Group { group: group(policy.group(name).ok_or(Failure::NotFound("Group"))?) }
            }
            Self::Role(name) => {
                View::Role { role: role(policy.role(name).ok_or(Failure::NotFound("Role"))?) }
            }
            Self::Clients(page) => View::Clients {
                total_count: counts.clients,
                clients: page.list(policy.clients(), |client| &client.username, client),
            },
            Self::Groups(page) => View::Groups {
                total_count: counts.groups,
                groups: page.list(policy.groups(), |group| &group.name, group),
            },
            Self::Roles(page) => View::Roles {
                total_count: counts.roles,
                roles: page.list(policy.roles(), |role| &role.name, role),
            },
            Self::AnonymousGroup => {
                let name = settings.anonymous_group.as_deref().unwrap_or_default();
                View::Other(json!({"group": {"groupname": name}}))
            }
            Self::DefaultAccess => {
                let access = settings.default_access;
                let acls = AccessKind::ALL
                    .map(|kind| json!({"acltype": kind.as_str(), "allow": access.allows(kind)}));
                View::Other(json!({"acls": acls}))
            }
            Self::Details => View::Other(json!({
                "clientCount": counts.clients,
                "groupCount": counts.groups,
                "roleCount": counts.roles,
                "changeIndex": State::from_policy(policy).change_index,
            })),
        })
    }
}

/// Pagination parameters.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Page {
    is_verbose: bool,
    offset: usize,
    count: usize,
}

impl Page {
    /// As in Mosquitto, a negative count means all, and 0 means one.
    fn of(command: &Command) -> Self {
        let number = |key| {
            let number = field(&command.fields, key).and_then(Value::as_f64);
            number.filter(|number| *number >= 0.0).map(|number| number as usize)
        };
        Self {
            is_verbose: flag(&command.fields, "verbose").unwrap_or(false),
            offset: number("offset").unwrap_or(0),
            count: number("count").unwrap_or(usize::MAX).max(1),
        }
    }

    fn paginate<T>(self, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        all.skip(self.offset).take(self.count)
    }

    fn list<'a, T: 'a, V>(
        self,
        all: impl Iterator<Item = &'a T>,
        name: impl Fn(&'a T) -> &'a str,
        view: impl Fn(&'a T) -> V,
    ) -> List<'a, V> {
        match self.is_verbose {
            true => List::Views(self.paginate(all).map(view).collect()),
            false => List::Names(self.paginate(all).map(name).collect()),
        }
    }
}

/// The `data` field of a response.
#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
pub(crate) enum View<'a> {
    Client { client: ClientView<'a> },
    Group { group: GroupView<'a> },
    Role { role: RoleEntry<'a> },
    Clients { total_count: usize, clients: List<'a, ClientView<'a>> },
    Groups { total_count: usize, groups: List<'a, GroupView<'a>> },
    Roles { total_count: usize, roles: List<'a, RoleEntry<'a>> },
    Other(Value),
}

#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum List<'a, V> {
    Names(Vec<&'a str>),
    Views(Vec<V>),
}

#[derive(Serialize)]
pub(crate) struct ClientView<'a> {
    username: &'a str,
    #[serde(skip_serializing_if = "String::is_empty")]
    clientid: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    textname: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textdescription: &'a str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    disabled: bool,
    roles: Vec<Assignment<'a>>,
    groups: Vec<Membership<'a>>,
    connections: Vec<Connection>,
}

#[derive(Serialize)]
struct Membership<'a> {
    groupname: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<i32>,
}

#[derive(Serialize)]
struct Connection {
    address: String,
}

impl<'a> ClientView<'a> {
    fn of(client: &'a Client, connections: &Connections) -> Self {
        // An MqttUser may have several client IDs.
        let client_ids: Vec<_> = client.client_ids.iter().map(ClientIdPattern::to_string).collect();
        let groups = client.groups.iter().map(|group| Membership {
            groupname: &group.name,
            priority: Some(group.priority).filter(|priority| *priority != PRIORITY_UNSET),
        });
        let addresses = connections.get(&client.username).into_iter().flatten();
        let addresses = addresses.map(|ip| ip.map(|ip| ip.to_string()).unwrap_or_default());
        Self {
            username: &client.username,
            clientid: client_ids.join(", "),
            textname: &client.text_name,
            textdescription: &client.text_description,
            disabled: client.disabled,
            roles: assignments(&client.roles),
            groups: groups.collect(),
            connections: addresses.map(|address| Connection { address }).collect(),
        }
    }
}

#[derive(Serialize)]
pub(crate) struct GroupView<'a> {
    groupname: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textname: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textdescription: &'a str,
    clients: Vec<Member<'a>>,
    roles: Vec<Assignment<'a>>,
}

#[derive(Serialize)]
struct Member<'a> {
    username: &'a str,
}

impl<'a> GroupView<'a> {
    fn of(group: &'a Group, policy: &'a Policy) -> Self {
        let members = policy.members_of(&group.name);
        Self {
            groupname: &group.name,
            textname: &group.text_name,
            textdescription: &group.text_description,
            clients: members.map(|client| Member { username: &client.username }).collect(),
            roles: assignments(&group.roles),
        }
    }
}
