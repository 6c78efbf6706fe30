//! Tests of capacity plans, with round costs that are easy to verify.

use operator_api::MqttCluster;
use operator_api::admit::Admission;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

use super::quantity::{GIB, MIB};
use super::*;
use crate::cluster::{configuration, fixture, validate};
use crate::condition::ConditionStatus;

const FLEET: Fleet = Fleet {
    devices: 60_000,
    rate: 0.1,
    payload_bytes: 436,
    qos: 1,
    offline: 0.1,
    outage_seconds: 3600,
    stream_seconds: None,
    subscribers: 1,
    filters: 1,
    wills: false,
    tls: true,
    brokers: None,
    headroom: 0.5,
    broker_cores_max: 8.0,
    broker_memory_bytes_max: 32 * GIB,
    broker_connections_max: 100_000,
    broker_disk_bandwidth_max: 125 * MIB,
};

fn round_figures() -> Value {
    let live = json!([{"rate": 10_000, "cores": 0.2}]);
    let durable = json!([{"rate": 10_000, "cores": 0.6}, {"rate": 2000, "cores": 0.4}]);
    let cost = |own, other, leader| json!({"own": own, "other": other, "leader": leader});
    let device =
        |client| json!({"client": client, "filter": cost(300, 100, 0), "will": cost(200, 100, 0)});
    json!({
        "devices": {"plain_connection_bytes": 1000, "worker_bytes": 1_000_000,
            "live": device(cost(1500, 300, 100)), "durable": device(cost(2000, 800, 100))},
        "source": {"command": "", "hardware": "", "date": ""},
        "connection": {"memory_bytes": 10_000, "cpu_micros": 300},
        "traffic": {"payload_bytes": 436, "memory_bytes": 100_000_000, "log_micros": [10, 20],
            "live": [live, live, live], "durable": [durable, durable],
            "live_byte_nanos": 1, "durable_byte_nanos": 10},
        "queues": {"message_memory_bytes": 150,
            "message_disk_bytes": 164},
    })
}

fn planned(fleet: Fleet) -> Result<Plan, FleetError> {
    plan(&fleet, &MeasuredCosts::parse(&round_figures().to_string()).unwrap())
}

#[test]
fn two_of_three_brokers_carry_the_fleet_and_its_queues() {
    let plan = planned(FLEET).unwrap();
    assert_eq!((plan.clusters, plan.brokers, plan.queued_messages), (1, 3, 6000 * 360));
    assert_eq!((plan.steady_millicores, plan.is_extrapolated), (500, false));
    let expected = Size {
        connections: 30_000,
        // The log, half of the clients, and 10,000 handshakes in 30 seconds.
        millicores: 380 + 180 + 100,
        // The process, workers, buffers, own clients, TLS, other clients, claims, messages and their cache.
        memory_bytes: (100 + 1 + 3 + 60 + 270 + 24 + 6 + 351) * 1_000_000 + 32 * MIB,
        disk_bytes: 2_340_000 * 600 + 60_000 * 128,
        // The log with acknowledgements, the queues of offline devices, and a page per sync.
        disk_bytes_per_second: 6_000 * 532 + 600 * 500 + 250 * 4096,
    };
    assert_eq!(plan.expected, expected);
    let given = Size {
        connections: 45_000,
        millicores: 1000,
        memory_bytes: 2560 * MIB,
        disk_bytes: 5 * GIB,
        disk_bytes_per_second: 7 * MIB,
    };
    assert_eq!(plan.per_broker, given);
}

#[test]
fn filters_wills_and_tls_cost_memory() {
    let megabytes = |fleet| (planned(fleet).unwrap().expected.memory_bytes / 1_000_000) as i64;
    let more = |fleet| megabytes(fleet) - megabytes(FLEET);
    assert_eq!(more(Fleet { filters: 3, ..FLEET }), 2 * (9 + 3));
    assert_eq!(more(Fleet { wills: true, ..FLEET }), 6 + 3);
    assert_eq!(more(Fleet { tls: false, ..FLEET }), -270);
    assert_eq!(planned(Fleet { qos: 0, ..FLEET }).unwrap().memory.other_clients, 30_000 * 300);
}

#[test]
fn a_plan_counts_the_workers_that_the_operator_derives_from_its_manifest() {
    let busy = Fleet { devices: 100, rate: 6000.0, qos: 0, broker_cores_max: 64.0, ..FLEET };
    for (fleet, workers) in [(FLEET, 1), (Fleet { payload_bytes: 36, ..busy }, 27)] {
        let Plan { per_broker, memory, deliveries_per_second, .. } = planned(fleet).unwrap();
        assert_eq!(worker_count(per_broker.millicores, Some(per_broker.memory_bytes)), workers);
        let buffered = deliveries_per_second as u64 * fleet.packet_bytes();
        assert_eq!(memory.process - buffered, (100 + workers) * 1_000_000);
    }
}

#[test]
fn the_wills_of_clean_sessions_fit_their_share_of_the_budget() {
    let fleet = Fleet {
        devices: 5_000_000,
        rate: 0.0,
        qos: 0,
        wills: true,
        tls: false,
        brokers: Some(15),
        ..FLEET
    };
    let budget = queue_limits::default_budget(planned(fleet).unwrap().per_broker.memory_bytes);
    assert!(budget / 10 >= 5_000_000 * 384, "{budget}");
}

#[test]
fn a_given_number_of_brokers_is_sized_beyond_the_limits_of_a_broker() {
    let plan =
        planned(Fleet { devices: 5_000_000, rate: 0.01, brokers: Some(3), ..FLEET }).unwrap();
    assert_eq!((plan.clusters, plan.brokers, plan.expected.connections), (1, 3, 2_500_000));
    assert!(plan.per_broker.memory_bytes > FLEET.broker_memory_bytes_max);
    assert!(plan.manifest("a", "0.1.0")["spec"]["rollout"]["progressDeadline"].is_string());
}

#[test]
fn a_backend_that_is_offline_for_an_hour_gets_a_queue_of_millions() {
    let plan = planned(Fleet { devices: 1, rate: 2000.0, offline: 1.0, ..FLEET }).unwrap();
    assert_eq!(plan.manifest("a", "0.1.0")["spec"]["sessions"]["queuedMessagesMax"], 10_800_000);
}

#[test]
fn benchmark_figures_without_per_device_costs_still_give_a_plan() {
    let mut old = round_figures();
    old.as_object_mut().unwrap().remove("devices");
    let plan = plan(&FLEET, &MeasuredCosts::parse(&old.to_string()).unwrap()).unwrap();
    assert!(plan.steady_millicores == 500 && plan.memory.own_clients > 0, "{plan:?}");
}

#[test]
fn payloads_subscribers_and_pings_cost_cpu() {
    let steady = |fleet| planned(fleet).map(|plan| (plan.steady_millicores, plan.is_extrapolated));
    assert_eq!(steady(Fleet { payload_bytes: 1436, ..FLEET }), Ok((560, false)));
    assert_eq!(steady(Fleet { subscribers: 5, ..FLEET }), Ok((1800, true)));
    assert_eq!(steady(Fleet { rate: 0.0, ..FLEET }), Ok((20, false)));
}

#[test]
fn qos_0_needs_neither_queues_nor_the_leader() {
    let plan = planned(Fleet { qos: 0, rate: 5.0, ..FLEET }).unwrap();
    assert_eq!((plan.clusters, plan.brokers, plan.expected.disk_bytes), (1, 5, 0));
}

#[test]
fn a_fleet_beyond_one_cluster_is_split_and_the_limit_is_named() {
    let split =
        |fleet| planned(fleet).map(|plan| (plan.clusters, plan.brokers, plan.bottleneck)).unwrap();
    assert_eq!(split(Fleet { devices: 933_324, rate: 0.01, ..FLEET }), (1, 15, None));
    assert_eq!(
        split(Fleet { devices: 1_120_000, rate: 0.01, ..FLEET }),
        (2, 10, Some(Bottleneck::Connections(120_000)))
    );
    assert_eq!(split(Fleet { rate: 5.0, ..FLEET }), (5, 3, Some(Bottleneck::Leader(66_666))));
    let small = split(Fleet { broker_memory_bytes_max: GIB, ..FLEET });
    assert!(matches!(small, (2.., _, Some(Bottleneck::Memory(_)))), "{small:?}");
    let slow = split(Fleet { broker_cores_max: 0.5, ..FLEET });
    assert!(matches!(slow, (2.., _, Some(Bottleneck::Cpu(_)))), "{slow:?}");
}

#[test]
fn a_stream_of_large_messages_is_limited_by_disk_bandwidth() {
    let live = Fleet {
        devices: 1_000,
        rate: 1.0,
        payload_bytes: 64 << 10,
        qos: 0,
        headroom: 0.0,
        ..FLEET
    };
    let kept = Fleet { stream_seconds: Some(60), ..live };
    let faster = Fleet { broker_disk_bandwidth_max: 250 * MIB, ..kept };
    let [live, kept, faster] = [live, kept, faster].map(|fleet| planned(fleet).unwrap());
    assert_eq!((kept.clusters, kept.bottleneck), (2, Some(Bottleneck::DiskBandwidth(127 * MIB))));
    assert_eq!((live.per_broker.disk_bytes_per_second, faster.clusters), (0, 1));
}

#[test]
fn devices_that_no_cluster_can_serve_have_no_plan() {
    let long = planned(Fleet { rate: 2000.0, outage_seconds: 86_400, ..FLEET }).unwrap_err();
    assert_eq!(long, FleetError::QueueTooLong { messages: 172_800_000, seconds_max: 50_000 });
    let fast = planned(Fleet { rate: 1e6, qos: 2, offline: 0.0, ..FLEET }).unwrap_err();
    assert_eq!(fast, FleetError::DeviceTooLarge(Bottleneck::Leader(33_333)));
}

#[test]
fn impossible_figures_are_refused() {
    for (path, value) in [
        ("/traffic/live/0", json!([])),
        ("/traffic/live/0/0/rate", json!(0)),
        ("/traffic/log_micros/1", json!(-1)),
        ("/queues", json!({})),
    ] {
        let mut figures = round_figures();
        *figures.pointer_mut(path).unwrap() = value;
        assert!(MeasuredCosts::parse(&figures.to_string()).is_err(), "{path}");
    }
}

#[test]
fn a_stream_takes_twice_its_retention_of_disk_and_puts_qos_0_into_the_log() {
    let live = Fleet { qos: 0, ..FLEET };
    let kept = Fleet { stream_seconds: Some(86_400), ..live };
    let [without, with] = [live, kept].map(|fleet| planned(fleet).unwrap());
    let bytes: u64 = 6_000 * 86_400 * 600;
    assert_eq!(with.expected.disk_bytes - without.expected.disk_bytes, bytes);
    assert_eq!(with.stream_bytes, Some((bytes * 3 / 2).next_multiple_of(MIB)));
    assert!(with.per_broker.disk_bytes > 3 * bytes && with.memory.stream > 0);
    assert_eq!(with.steady_millicores - without.steady_millicores, 380);
    let busy = |fleet| planned(Fleet { rate: 2.0, ..fleet }).unwrap().bottleneck;
    assert_eq!([live, kept].map(busy), [None, Some(Bottleneck::Leader(66_666))]);
}

prop_compose! {
    fn fleets()(
        devices in select(vec![1, 900, 50_000, 3_000_000, 1_000_000_000]),
        rate in select(vec![0.0, 0.001, 0.05, 15.0]),
        payload_bytes in select(vec![0, 512, 100_000, 7 * MIB - 64]),
        qos in 0..3_u8,
        offline in select(vec![0.0, 0.1, 1.0]),
        outage_seconds in select(vec![1, 3600, 1_000_000]),
        headroom in select(vec![0.0, 0.3, 10.0]),
        broker_connections_max in select(vec![100_000, 10_000_000]),
    ) -> Fleet {
        Fleet { devices, rate, payload_bytes, qos, offline, outage_seconds, headroom,
            broker_connections_max, ..FLEET }
    }
}

#[test]
fn every_manifest_is_admitted_raises_no_warning_and_has_limits_that_hold_the_fleet() {
    let admission = Admission::of::<MqttCluster>();
    let plans = fleets().prop_filter_map("no plan", |fleet| planned(fleet).ok());
    proptest!(ProptestConfig::with_cases(128), |(plan in plans)| {
        let cluster: MqttCluster = admission.admit(&plan.manifest("fleet", "0.1.0"), None).unwrap();
        let cluster = validate(&cluster, &fixture::facts()).unwrap();
        let finding = queues_fit(&cluster).unwrap();
        prop_assert_eq!(finding.status, ConditionStatus::True, "{}", finding.message);
        let config = configuration::effective_config(&cluster).unwrap();
        let budget = Some(queue_limits::default_budget(plan.per_broker.memory_bytes));
        let (fleet, sessions) = (plan.fleet, config.sessions.with_budget(budget));
        let (length, packet) = (fleet.queue_length(), fleet.packet_bytes());
        let connections = u64::from(config.listeners[0].limits.with_budget(budget).connections);
        prop_assert!(connections * (plan.brokers - 1) >= fleet.devices);
        prop_assert!(u64::from(config.mqtt.packet_bytes_max) >= packet);
        prop_assert!(u64::from(sessions.queued_messages_max) >= length);
        prop_assert!(sessions.queued_bytes_max >= length * packet);
        prop_assert!(u64::from(sessions.expiry_max_seconds) >= fleet.outage_seconds);
        prop_assert!(sessions.durable_max >= fleet.devices);
        prop_assert!(sessions.durable_bytes_max >= plan.queued_messages * packet);
        prop_assert!(sessions.queued_messages_total_max >= plan.queued_messages);
    });
}
