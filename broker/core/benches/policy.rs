//! Measures how long one ACL edit blocks an engine with many sessions, and how long its preview takes.
//! Run `cargo bench --workspace --bench policy`, with the session count after `--` (default 20,000).
//!
//! With `-- conditions RULES MESSAGES`, one client with that many conditional rules publishes that many
//! messages. Count its instructions with Valgrind.

#![expect(clippy::unwrap_used, reason = "a benchmark may panic if its setup fails")]
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark prints its timings"
)]

mod fleet;

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::codec::{Packet, encode};
use broker_core::engine::{Engine, EngineConfig};
use broker_core::policy_preview::PolicyPreview;
use broker_core::types::{ProtocolVersion, QoS};
use broker_policy::client_selector::ClientSelector;
use broker_policy::preview::PreviewRequest;
use broker_policy::record::{Conditions, Share, flags_matching};
use broker_policy::{Acl, AclType, Client, Group, Policy, Record, Role, RoleAssignment};

use fleet::{NOW, NothingRetained, connect};

/// Number of timed edits. The maximum of each phase is reported.
const EDITS: u32 = 20;

fn main() {
    let numbers = Vec::from_iter(std::env::args().filter_map(|it| it.parse().ok()));
    if let ([rules, messages], true) = (&numbers[..], std::env::args().any(|it| it == "conditions"))
    {
        return publish_with_conditions(*rules, *messages);
    }
    let count = numbers.first().copied().unwrap_or(20_000);
    let policy = policy(count);
    let mut engine =
        Engine::new(EngineConfig::default(), policy.clone(), Arc::new(NothingRetained));
    for number in 0..count {
        connect(&mut engine, number, &mut |_, _| {});
    }
    assert_eq!(engine.counters().subscriptions, 2 * count as u64);
    preview(&engine, &policy);
    let [mut permissions, mut portion, mut all] = [Duration::ZERO; 3];
    let mut policy = policy;
    for edit in 0..EDITS {
        let change = policy.change(vec![role(edit)], vec![]).unwrap();
        policy = Arc::new(policy.apply(&change).unwrap());
        let began = Instant::now();
        engine.begin_policy_update(NOW, policy.clone());
        permissions = permissions.max(began.elapsed());
        loop {
            let next = Instant::now();
            let is_going_on = engine.continue_policy_update(NOW);
            portion = portion.max(next.elapsed());
            if !is_going_on {
                break;
            }
        }
        all = all.max(began.elapsed());
    }
    println!(
        "{count} sessions, one ACL edit: enforced after {permissions:.1?}, longest batch {portion:.1?}, \
         total {all:.1?}"
    );
}

/// Previews an edit that makes a subscription of every session dormant.
fn preview(engine: &Engine, current: &Policy) {
    let (began, mut longest) = (Instant::now(), Duration::ZERO);
    let mut edited = current.role("device").unwrap().clone();
    edited.acls.retain(|acl| acl.topic != "fleet/%u/#");
    let request =
        PreviewRequest { upserts: vec![Record::Role(edited)], ..PreviewRequest::default() };
    let mut preview = PolicyPreview::new(current.clone(), request.apply_to(current).unwrap());
    let mut next = Some(0);
    while let Some(from) = next {
        let (batch, mut copies) = (Instant::now(), Vec::new());
        next = engine.inspect().copy_sessions(from, &mut copies);
        longest = longest.max(batch.elapsed());
        preview.add_sessions(&copies);
    }
    preview.add_users();
    let found = preview.finish();
    assert_eq!(
        (found.dormant.count, found.permissions[0].users.count),
        (found.sessions, found.sessions)
    );
    println!(
        "{} sessions, preview: {:.1?}, longest batch on the worker {longest:.1?}",
        found.sessions,
        began.elapsed()
    );
}

/// Half of the rules are the client's own, and the others each select another client ID.
fn publish_with_conditions(rules: usize, messages: usize) {
    let acl = |number: usize| Acl {
        acl_type: AclType::PublishClientSend,
        topic: format!("plant/{number}/#"),
        priority: 0,
        allow: true,
        conditions: Conditions::new(flags_matching([0, 1], Some(false)), Share::Any),
    };
    let selected = |id: String, acls: Vec<Acl>| {
        let name = ClientSelector { client_id: Some(id.clone()), ..ClientSelector::default() }
            .group_name();
        let group = Group { name, roles: vec![RoleAssignment::new(&id)], ..Group::default() };
        [Record::Group(group), Record::Role(Role { acls, ..Role::new(id) })]
    };
    let others = (1..=rules / 2).flat_map(|it| selected(format!("pump-{it}"), vec![acl(it)]));
    let user = Record::Client(Client { username: "pump-0".into(), ..Client::default() });
    let records =
        others.chain(selected("pump-0".into(), (0..rules / 2).map(acl).collect())).chain([user]);
    let policy = Arc::new(Policy::from_records(records).unwrap());
    let mut engine = Engine::new(EngineConfig::default(), policy, Arc::new(NothingRetained));
    let (connection, mut bytes) = (connect(&mut engine, 0, &mut |_, _| {}), Vec::new());
    let (qos, properties, payload) = (QoS::AtMostOnce, PublishProperties::default(), &[0; 64]);
    let publish = Publish {
        dup: false,
        qos,
        retain: false,
        topic: "plant/3/rpm",
        packet_id: None,
        properties,
        payload,
    };
    encode(&Packet::Publish(publish), ProtocolVersion::V5, &mut bytes).unwrap();
    (0..messages).for_each(|_| _ = engine.receive(NOW, connection, &bytes));
    assert_eq!(engine.counters().dropped.publish_denied, 0);
}

/// The role of all devices, with one rule that each edit changes.
fn role(edit: u32) -> Record {
    let acl = |acl_type, topic: &str| Acl {
        acl_type,
        topic: topic.into(),
        priority: 0,
        allow: true,
        conditions: None,
    };
    let mut role = Role::new("device");
    role.acls = vec![
        acl(AclType::SubscribePattern, "fleet/%u/#"),
        acl(AclType::SubscribePattern, "news/+"),
        acl(AclType::PublishClientReceive, "#"),
        acl(AclType::PublishClientSend, &format!("edit/{edit}")),
    ];
    Record::Role(role)
}

fn policy(count: usize) -> Arc<Policy> {
    let clients = (0..count).map(|number| {
        let roles = vec![RoleAssignment::new("device")];
        Record::Client(Client { username: format!("pump-{number}"), roles, ..Client::default() })
    });
    Arc::new(Policy::from_records(clients.chain([role(u32::MAX)])).unwrap())
}
