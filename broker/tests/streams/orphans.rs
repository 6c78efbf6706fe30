//! Streams and consumer groups whose definitions are removed.

use broker_admin_api::{Orphan, OrphanList, path};
use broker_integration_spec::StreamRecord;
use broker_policy::RecordKey;
use mqtt_client::Options;
use serde_json::Value;

use super::rig::{DURABLE, ROOMY, Reader, add_streams, publish, single, table};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::node::policy;

const FIRST: &str = "$stream/plant/@first/#";

#[test]
fn an_orphaned_stream_keeps_its_messages_and_positions_through_a_restart() {
    let plant =
        table("plant", &format!("{ROOMY}\ngroups = [{{ name = 'billing', start = 'new' }}]"));
    let (mut broker, durable) = (single(&plant), || Options::new("durable").session(DURABLE));
    drop(Reader::connect(&broker, durable()).subscribed("$stream/plant/plant/b", 1));
    publish(&broker, "plant/a", 0..3);
    broker.edit(&plant.replace("billing", "biling"));
    broker.edit("");
    publish(&broker, "plant/b", 90..92);
    broker.alone.kill();
    broker.start();
    broker.alone.log("the socket of the admin API is open");

    let OrphanList { orphans } = broker.call("GET", path::ORPHANS, "");
    let listed = orphans.iter().map(|it| (&*it.name, it.messages, it.expires_at - it.orphaned_at));
    assert_eq!(
        Vec::from_iter(listed),
        [("group/plant/billing", 3, 86_400), ("stream/plant", 3, 86_400)]
    );
    let overview = broker.call::<Value>("GET", path::OVERVIEW, "").to_string();
    assert!(overview.contains("The definition of stream/plant was removed"), "{overview}");
    assert_eq!(Reader::connect(&broker, Options::new("new")).subscribe(FIRST, 1).0, 0x83);
    drop(Reader::connect(&broker, durable()).subscribed("$stream/plant/plant/b", 1));

    broker.edit(&plant);
    publish(&broker, "plant/b", 3..5);
    Reader::connect(&broker, durable()).expect(3..5);
    Reader::of(&broker, "clerk", "$share/billing/$stream/plant/#").expect(0..5);
    let purge = |name| {
        broker.alone.call("POST", path::ORPHANS_PURGE, &format!(r#"{{"name": "{name}"}}"#)).0
    };
    assert_eq!(["stream/plant", "group/plant/biling"].map(purge), [404, 200]);
    broker.alone.log("purged the orphan group/plant/biling");
}

#[test]
fn a_connected_member_continues_when_its_orphaned_group_is_adopted() {
    let plant = table("plant", &format!("{ROOMY}\ngroups = [{{ name = 'billing' }}]"));
    let (broker, group) = (single(&plant), "$share/billing/$stream/plant/#");
    let mut member = Reader::of(&broker, "clerk", group);
    broker.edit(&table("plant", ROOMY));
    publish(&broker, "plant/a", 0..3);
    assert_eq!(Reader::connect(&broker, Options::new("new")).subscribe(group, 1).0, 0x83);
    broker.edit(&plant);
    member.expect(0..3);
}

#[test]
fn a_restored_orphan_gets_a_new_deadline_and_is_adopted() {
    let orphan = |broker: &Broker| -> Orphan {
        eventually("the stream is orphaned", || {
            let mut list: OrphanList =
                serde_json::from_str(&broker.call("GET", path::ORPHANS, "").1)?;
            list.orphans.pop().ok_or_else(|| anyhow::anyhow!("there is no orphan"))
        })
    };
    let (original, plant) = (Broker::cluster(1), table("plant", ROOMY));
    let with_stream = add_streams(&original, &plant);
    publish(&original[0], "plant/a", 0..300);
    let roles = policy(&["pump"]).records().records().map(|it| (**it).clone()).collect();
    let prune = with_stream.change(roles, vec![RecordKey::of::<StreamRecord>("plant")]).unwrap();
    let prune = serde_json::to_string(&prune).unwrap();
    assert_eq!(original[0].call("POST", path::POLICY_CHANGES, &prune).0, 200);
    let before = orphan(&original[0]);
    let (_, backup) = original[0].call_bytes("GET", path::BACKUP, b"");
    eventually("the backup has aged", || {
        jiff::Timestamp::now().as_second() > before.orphaned_at + 1
    });

    let restored = Broker::cluster_founded_by(2, |first| {
        assert_eq!(first.call_bytes("POST", path::RESTORE, &backup).0, 200);
    });
    assert!(orphan(&restored[1]).expires_at > before.expires_at);
    add_streams(&restored, &plant);
    Reader::of(&restored[1], "reader", FIRST).expect(0..300);
}
