//! The simulation's access policy, and its changes during a run.

use std::sync::Arc;
use std::time::Duration;

use broker_cluster::records::Records;
use broker_core::types::NodeId;
use broker_policy::records::{Actor, Owner, Via};
use broker_policy::{
    Acl, AclType, Client, DefaultAccess, Edit, Group, Policy, Record, Revision, Role,
    RoleAssignment, Settings,
};

use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::event::Event;
use crate::random::Random;

/// Topics that the intruder may never publish to.
pub(crate) const DENIED_PREFIX: &str = "denied/";

/// Topics that the revoked client may publish to from time to time.
pub(crate) const REVOKED_PREFIX: &str = "revoked/";

/// The client that may not publish to [`DENIED_PREFIX`].
pub(crate) const INTRUDER: &str = "intruder";

/// The client that may publish to [`REVOKED_PREFIX`] from time to time.
pub(crate) const REVOKED: &str = "revoked";

/// The client that may not receive [`PRIVATE_TOPIC`].
pub(crate) const LIMITED: &str = "limited";

/// A topic that [`LIMITED`] subscribes to but may not receive.
pub(crate) const PRIVATE_TOPIC: &str = "t/0/1";

/// The client that loses permission to subscribe to [`SLEEPER_PREFIX`].
pub(crate) const SLEEPER: &str = "sleeper";

/// The prefix that [`SLEEPER`] subscribes to.
pub(crate) const SLEEPER_PREFIX: &str = "t/1/";

/// The polling interval.
const POLL: Duration = Duration::from_millis(50);

/// The time for a node that has stopped serving to disconnect its clients.
const CLOSED: Duration = Duration::from_secs(1);

/// Whether the policy allows a client to receive this topic.
pub(crate) fn may_receive(client: &str, topic: &str) -> bool {
    !(client == LIMITED && topic == PRIVATE_TOPIC)
}

fn role(name: &str, acl_type: AclType, topic: &str, allow: bool) -> Record {
    let mut role = Role::new(name);
    role.acls =
        vec![Acl { acl_type, topic: topic.to_owned(), priority: 0, allow, conditions: None }];
    Record::Role(role)
}

fn client(username: &str) -> Record {
    let roles = vec![RoleAssignment::new(username)];
    Record::Client(Client { username: username.to_owned(), roles, ..Client::default() })
}

fn revoking(is_revoked: bool) -> Record {
    let topic = format!("{REVOKED_PREFIX}#");
    role(REVOKED, AclType::PublishClientSend, &topic, !is_revoked)
}

fn subscribing(is_allowed: bool) -> Record {
    role(SLEEPER, AclType::SubscribePattern, &format!("{SLEEPER_PREFIX}#"), is_allowed)
}

/// A policy that allows everything, with the exceptions in this module's constants.
fn records() -> Vec<Record> {
    let default_access = DefaultAccess {
        publish_client_send: true,
        publish_client_receive: true,
        subscribe: true,
        unsubscribe: true,
    };
    let guest_group = Some("everybody".to_owned());
    vec![
        Record::Group(Group { name: "everybody".to_owned(), ..Group::default() }),
        Record::Settings(Settings { default_access, guest_group, ..Settings::default() }),
        role(INTRUDER, AclType::PublishClientSend, &format!("{DENIED_PREFIX}#"), false),
        role(LIMITED, AclType::PublishClientReceive, PRIVATE_TOPIC, false),
        revoking(false),
        subscribing(true),
        client(SLEEPER),
        client(INTRUDER),
        client(LIMITED),
        client(REVOKED),
    ]
}

/// Commits records as the operator does, through any node and at any feature level.
async fn sync(cluster: &Cluster, upserts: &[Record]) -> Revision {
    loop {
        for node in cluster.nodes() {
            let records = Records::new(node.raft.clone());
            let Ok(change) = records.current().change(upserts.to_vec(), Vec::new()) else {
                continue;
            };
            if records.sync(&Actor::new(Via::AdminApi, "operator"), &change).await.is_ok() {
                return change.to;
            }
        }
        sleep(POLL).await;
    }
}

async fn change(cluster: &Cluster, record: Record) {
    commit(cluster, &Edit::new(Owner::Operator).put(record)).await;
}

/// Commits an edit and trusts the members' confirmations, which the invariants verify.
pub(crate) async fn commit(cluster: &Cluster, edit: &Edit) {
    // Otherwise a node could skip the awaited revision.
    let _turn = cluster.editing.lock().await;
    loop {
        for node in cluster.nodes() {
            let records = Records::new(node.raft.clone());
            let plan = |_: &Policy| (edit.clone(), ());
            let actor = Actor::new(Via::Object, "editor");
            let Ok(edited) = records.edit(&actor, plan).await else { continue };
            let mut members = node.raft.status().members;
            let silent = records.wait_enforced(edited.serial).await;
            members.retain(|member| !silent.contains(&member.name));
            let confirmed: Vec<_> = members.iter().map(|member| member.node).collect();
            return enforced(cluster, edited.policy.revision(), &confirmed).await;
        }
        sleep(POLL).await;
    }
}

/// Waits until every serving node enforces the revision.
async fn enforced(cluster: &Cluster, revision: Revision, confirmed: &[NodeId]) {
    let mut since = std::collections::BTreeMap::new();
    loop {
        let now = crate::environment::elapsed();
        let nodes = cluster.nodes();
        let holds =
            |node: &Arc<crate::node::Node>| *node.hub.watch_enforced().borrow() == Some(revision);
        since.retain(|id, _| nodes.iter().any(|node| node.id == *id && !node.gate.is_open()));
        let are_all = nodes.iter().all(|node| {
            let closed = (!node.gate.is_open())
                .then(|| now.saturating_sub(*since.entry(node.id).or_insert(now)));
            confirmed.contains(&node.id) || holds(node) || closed.is_some_and(|time| time > CLOSED)
        });
        if are_all {
            return;
        }
        sleep(POLL).await;
    }
}

/// Applies the access policy.
pub(crate) async fn establish(cluster: &Cluster) {
    let revision = sync(cluster, &records()).await;
    enforced(cluster, revision, &[]).await;
}

/// Allows all clients to replay streams.
pub(crate) async fn allow_replay(cluster: &Cluster) {
    let roles = vec![RoleAssignment::new("replay")];
    let group = Record::Group(Group { name: "everybody".to_owned(), roles, ..Group::default() });
    let revision = sync(cluster, &[role("replay", AclType::Replay, "#", true), group]).await;
    enforced(cluster, revision, &[]).await;
}

/// Removes one permission permanently, then repeatedly revokes and grants another.
pub(crate) async fn keep_changing(cluster: Cluster, mut random: Random) {
    sleep(random.millis(1500, 5000)).await;
    change(&cluster, subscribing(false)).await;
    cluster.history.note(Event::RightRemoved);
    loop {
        sleep(random.millis(1000, 6000)).await;
        change(&cluster, revoking(true)).await;
        cluster.history.note(Event::Revoked);
        sleep(random.millis(1000, 4000)).await;
        cluster.history.note(Event::Granting);
        change(&cluster, revoking(false)).await;
    }
}
