//! Tests the total queue limit against a count of what is stored, and across replicas.

use std::collections::BTreeMap;

use broker_policy::records::{Opaque, Owner};
use broker_policy::team::Quota;
use broker_policy::{Edit, Policy, Record};
use proptest::prelude::*;

use crate::state::testing::*;
use crate::state::{Operation, SHARDS};
use crate::types::QoS;

/// The size of the messages in all queues, each counted once.
fn stored_bytes(machine: &Machine) -> u64 {
    let mut messages = BTreeMap::new();
    for shard in (0..SHARDS).map(|number| machine.store.sessions.shard_at(number)) {
        let entries = shard.iter().flat_map(|record| record.queue.iter());
        messages.extend(entries.filter_map(|it| Some((it.stored()?.key(), it.bytes()))));
    }
    messages.values().sum()
}

fn quota() -> Policy {
    let quota = Opaque::of(&Quota { namespace: "paint".into(), percent: 50 }).unwrap();
    let edit = Edit::new(Owner::Console).put(Record::Other(quota));
    Machine::new().policy.edited(&edit).unwrap()
}

fn fleet(devices: usize) -> Machine {
    let mut machine = Machine::with_fleet(0);
    (0..devices).for_each(|it| _ = machine.connect_device(&format!("paint.d{it:04}"), false));
    machine
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn each_payload_counts_once_and_a_replica_that_restarts_admits_the_same_messages(
        has_quota in any::<bool>(),
        devices in prop_oneof![Just(6_usize), Just(130)],
        steps in proptest::collection::vec((0..8_u8, 0..6_usize, 1..3_000_usize), 1..80),
    ) {
        let (mut leader, mut replica) = (fleet(devices), fleet(devices));
        leader.limits.bytes_total_max = 20_000;
        for machine in [&leader, &replica].into_iter().filter(|_| has_quota) {
            machine.store.update_quotas(quota().team_quotas());
        }
        for (kind, device, size) in steps {
            let client_id = format!("paint.d{device:04}");
            let attachment = leader.store.sessions().attachment_of(&client_id).map_or(0, |it| it.1);
            let own = session(&client_id, attachment);
            let topic = if kind < 2 { "all/x".to_owned() } else { format!("own/{client_id}/x") };
            let message = message(&topic, &"x".repeat(size), QoS::AtLeastOnce);
            let operation = match kind {
                0..=2 => Operation::Publish {
                    publisher: None,
                    shards: u16::MAX,
                    groups: Vec::new(),
                    is_retained: false,
                    message: crate::state::MessageForm::of(&message),
                },
                3 => Operation::Acknowledge { session: own, seqs: Vec::from_iter(1..size as u64 % 20) },
                4 => detach(own, 0),
                5 => Operation::Discard { client_id: &client_id },
                6 => Operation::Expire { sessions_max: 1_000 },
                _ => {
                    replica.restore();
                    continue;
                }
            };
            let batch = leader.batch(&[operation]);
            prop_assert_eq!(leader.apply(&batch).outcomes, replica.apply(&batch).outcomes);
            for machine in [&leader, &replica] {
                let counted = machine.store.bookkeeping().queues.payload_bytes();
                prop_assert_eq!(counted, stored_bytes(machine));
                let of_team = machine.store.team_uses().into_values().next().map(|it| it.load());
                let all = super::queue_ledger::cost(machine.store.queued_messages(), counted);
                prop_assert_eq!(of_team, has_quota.then_some(all));
            }
        }
        for client_id in (0..devices).map(|device| format!("paint.d{device:04}")) {
            prop_assert_eq!(leader.queued(&client_id), replica.queued(&client_id));
        }
    }
}

#[test]
fn a_user_with_ever_more_sessions_leaves_capacity_for_the_sessions_of_others() {
    let mut machine = Machine::with_fleet(256);
    machine.limits.sessions_max = 256;
    let mut attach = |username| {
        let form = crate::state::AttachForm { username, ..attach_form("new") };
        machine.run_one(Operation::Attach(form)) != crate::state::OperationOutcome::Full
    };
    assert_eq!([attach(Some("fleet")), attach(None)], [false, true]);
    let replaced = machine.connect_device("d0000", true).outcomes;
    assert_ne!(replaced, [crate::state::OperationOutcome::Full], "it needs no more room");
}

#[test]
fn a_batch_carries_the_proposers_measurement() {
    let mut machine = fleet(1);
    machine.store.update_quotas(quota().team_quotas());
    machine.publish("all/x", "x", QoS::AtLeastOnce);
    (machine.limits.messages_total_max, machine.limits.refuses) = (7, true);
    let batch = machine.batch(&[Operation::Expire { sessions_max: 1 }]);
    assert_eq!(batch.limits.payload_bytes, Some(stored_bytes(&machine)));
    let encoded = [&batch.header().unwrap()[..], &batch.operations].concat();
    assert_eq!(crate::state::SessionBatch::decode(&encoded.into()), Some(batch));
}

#[test]
fn a_pending_broadcast_counts_once_before_and_after_a_session_has_it() {
    let mut machine = Machine::with_fleet(130);
    machine.publish("all/x", &"x".repeat(10_000), QoS::AtLeastOnce);
    let before = machine.store.queued_bytes();
    machine.publish("own/d0001/x", "", QoS::AtLeastOnce);
    assert_eq!([before / 1_000, machine.store.queued_bytes() / 1_000], [10; 2]);
}

#[test]
fn refusing_queues_take_no_broadcast_beyond_their_teams_quota() {
    let mut machine = fleet(130);
    (0..130).for_each(|it| _ = machine.connect_device(&format!("weld.d{it:04}"), false));
    (machine.limits.bytes_total_max, machine.limits.refuses) = (300_000, true);
    machine.policy = quota();
    machine.store.update_quotas(quota().team_quotas());
    for _ in 0..20 {
        machine.publish("all/x", &"x".repeat(10_000), QoS::AtLeastOnce);
        machine.run_until_idle(|it| it.messages);
    }
    assert_eq!(machine.queued("paint.d0000").len(), 8);
}
