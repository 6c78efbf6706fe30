//! Brokers that have lost acknowledged Raft log entries.

use std::fs;

use broker_admin_api::{RepairState, Role};
use mqtt_client::{Options, Session};
use serde_json::json;

use super::damage_matrix::{Damage, Files, erase, paths, queue, read_all, roll_back, until_healed};
use super::queues_on_disk::backend;
use crate::streams::rig::{ROOMY, cluster, publish, replay, table};
use crate::support::admin::{until_erased, with_role};
use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, connect_with, packet};
use crate::support::disk::SmallDisk;
use crate::support::eventually;
use crate::support::node::policy;

pub(super) const COPIES: &str = "queues/entries";

fn damage_log(broker: &mut Broker, damage: Damage) {
    broker.process.kill();
    paths(&broker.raw.data_dir.join("log")).iter().for_each(|it| damage.apply(it, &Files::new()));
}

/// Three stopped brokers, of which the last lacks messages 5 to 9, and the second's files from
/// before those.
fn with_a_lagging_broker() -> (Vec<Broker>, Files) {
    let mut brokers = cluster(3, &table("plant", ROOMY));
    let leader = with_role(&brokers, Role::Leader);
    brokers.swap(0, leader);
    publish(&brokers[0], "plant/a", 0..5);
    brokers[1..].iter().for_each(|broker| replay(broker).expect(0..5));
    brokers[1].process.stop();
    let earlier = read_all(paths(&brokers[1].raw.data_dir));
    // No random step after a rollback can repeat this start counter.
    fs::write(brokers[1].raw.data_dir.join("starts"), "1000").unwrap();
    brokers[1].restart();
    until_healed(&brokers);
    // The commit index of that start becomes durable with later entries.
    (0..2).for_each(|_| drop(backend(&brokers[2])));
    brokers[2].process.kill();
    (5..10).for_each(|number| publish(&brokers[0], "plant/a", number..number + 1));
    brokers.iter_mut().rev().for_each(|broker| broker.process.kill());
    (brokers, earlier)
}

fn waits_for_the_whole_log(mut brokers: Vec<Broker>) {
    // The second start finds files that look intact.
    brokers[1].restart();
    brokers[1..].iter_mut().for_each(Broker::restart);
    eventually("it waits", || {
        assert!(!brokers[2].status().ready, "a leader without the acknowledged messages");
        !brokers[1].process.lines_with("waiting for a leader to catch up with").is_empty()
    });
    brokers[0].restart();
    until_healed(&brokers);
    brokers.iter().for_each(|broker| replay(broker).expect(0..10));
    assert!(brokers[1].status().health.repairs.iter().any(|it| it.part == "log"));
    // It votes again.
    brokers.remove(0);
    with_role(&brokers, Role::Leader);
}

#[test]
fn a_broker_with_a_truncated_log_does_not_elect_a_lagging_peer() {
    let (mut brokers, _) = with_a_lagging_broker();
    damage_log(&mut brokers[1], Damage::Truncated);
    waits_for_the_whole_log(brokers);
}

#[test]
fn a_broker_restored_from_a_copy_does_not_elect_a_lagging_peer() {
    let (brokers, earlier) = with_a_lagging_broker();
    let directory = &brokers[1].raw.data_dir;
    if directory.metadata().unwrap().created().is_err() {
        return test_kit::left_out("a file system with creation times");
    }
    fs::remove_dir_all(directory).unwrap();
    roll_back(directory, &earlier);
    waits_for_the_whole_log(brokers);
}

#[test]
fn a_rolled_back_volume_does_not_elect_a_lagging_peer_that_knows_of_a_later_start() {
    let (mut brokers, earlier) = with_a_lagging_broker();
    roll_back(&brokers[1].raw.data_dir, &earlier);
    brokers[1..].iter_mut().for_each(Broker::restart);
    brokers[1].process.log_with(&["waiting for a leader to catch up with"]);
    waits_for_the_whole_log(brokers);
}

#[test]
fn a_rolled_back_volume_catches_up_and_its_proposals_are_not_taken_for_duplicates() {
    let mut brokers = cluster(3, &table("plant", ROOMY));
    let victim = with_role(&brokers, Role::Follower);
    let broker = &mut brokers[victim];
    broker.process.stop();
    let earlier = read_all(paths(&broker.raw.data_dir));
    // As after many restarts.
    fs::write(broker.raw.data_dir.join("starts"), "100000").unwrap();
    broker.restart();
    publish(broker, "plant/a", 0..5);
    broker.process.kill();
    roll_back(&broker.raw.data_dir, &earlier);
    broker.restart();
    until_restarted(broker, "the start counter is stale");
    publish(broker, "plant/a", 5..10);
    replay(broker).expect(0..10);
}

/// Waits until the process has restarted itself.
fn until_restarted(broker: &Broker, reason: &str) {
    broker.process.log_with(&[reason]);
    eventually("it starts again", || broker.process.lines_with(r#""started""#).len() == 2);
    until_healed(std::slice::from_ref(broker));
}

/// The first broker is stopped, and the others have continued without its messages 5 to 9: the
/// second was rolled back to when the third, which had this role, went down.
fn after_an_undetectable_rollback(role: Role) -> Vec<Broker> {
    let mut brokers = cluster(3, &table("plant", ROOMY));
    publish(&brokers[0], "plant/a", 0..5);
    brokers.iter().for_each(|broker| replay(broker).expect(0..5));
    let lagging = with_role(&brokers, role);
    brokers.swap(2, lagging);
    brokers[1].process.signal("STOP");
    brokers[2].process.kill();
    let earlier = read_all(paths(&brokers[1].raw.data_dir));
    brokers[1].process.signal("CONT");
    with_role(&brokers[..2], Role::Leader);
    (5..10).for_each(|number| publish(&brokers[0], "plant/a", number..number + 1));
    brokers[..2].iter_mut().for_each(|broker| broker.process.kill());
    roll_back(&brokers[1].raw.data_dir, &earlier);
    brokers[1..].iter_mut().for_each(Broker::restart);
    until_healed(&brokers[1..]);
    publish(&brokers[2], "plant/a", 100..101);
    brokers
}

/// Restarts the first broker, and returns one that has quarantined committed entries.
fn until_a_loss_is_reported(brokers: &mut [Broker]) -> &Broker {
    brokers[0].restart();
    let brokers = &*brokers;
    let has_lost = |it: &&Broker| !it.process.lines_with("lacks committed entries").is_empty();
    let broker = eventually("a loss is logged", || brokers.iter().find(has_lost));
    eventually("it starts again", || broker.process.lines_with(r#""started""#).len() == 2);
    eventually("it is rebuilt", || broker.status().ready);
    assert!(broker.status().health.repairs.iter().any(|it| it.state == RepairState::Lost));
    assert!(broker.raw.data_dir.join("damaged-1/diverged").exists());
    broker
}

#[test]
fn different_entries_with_the_same_term_and_index_are_noticed() {
    until_a_loss_is_reported(&mut after_an_undetectable_rollback(Role::Leader));
}

#[test]
fn a_broker_that_contradicts_the_leader_rebuilds_itself_and_keeps_its_files_until_an_erasure() {
    let mut brokers = after_an_undetectable_rollback(Role::Follower);
    let broker = until_a_loss_is_reported(&mut brokers);
    replay(broker).expect(0..5);
    let directory = &broker.raw.data_dir;
    assert!(directory.join("damaged-1/log/0000000000000001.log").exists());
    erase(directory, |path, body| broker.call("POST", path, body));
    eventually("the quarantine is deleted", || !directory.join("damaged-1").exists());
}

#[test]
fn a_volume_from_before_the_cluster_grew_does_not_stay_a_cluster_of_its_own() {
    let mut earlier = Files::new();
    let mut brokers = Broker::cluster_founded_by(3, |first| {
        first.found();
        earlier = read_all(paths(&first.raw.data_dir));
    });
    brokers[0].set_policy(&policy(&["pump"]));
    brokers[0].process.kill();
    with_role(&brokers[1..], Role::Leader);
    roll_back(&brokers[0].raw.data_dir, &earlier);
    brokers[0].restart();
    brokers[0].process.log_with(&["predates the cluster's other voters"]);
    eventually("it has the cluster's users", || brokers[0].try_log_in("pump", "pump"));
}

#[test]
fn one_of_two_voters_is_repaired_by_the_other() {
    let mut brokers = cluster(2, &table("plant", ROOMY));
    publish(&brokers[0], "plant/a", 0..5);
    let leader = with_role(&brokers, Role::Leader);
    damage_log(&mut brokers[leader], Damage::Missing);
    brokers[leader].restart();
    until_healed(&brokers);
    replay(&brokers[leader]).expect(0..5);
}

pub(super) fn find(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|window| window == text.as_bytes())
}

/// Zeroes the first occurrence of a text in the log.
pub(super) fn lose_entry_with(broker: &Broker, text: &str) {
    let (path, mut bytes) = read_all(paths(&broker.raw.data_dir.join("log"))).pop_first().unwrap();
    let at = find(&bytes, text).unwrap();
    bytes[at..at + text.len()].fill(0);
    fs::write(path, bytes).unwrap();
}

#[test]
fn the_only_voter_keeps_the_entries_after_a_hole_and_names_the_lost_one() {
    let mut broker = cluster(1, &table("plant", ROOMY)).remove(0);
    let mut consumer = queue(&broker).subscribed("plant/#", 1);
    (70..74).for_each(|it| publish(&broker, &format!("plant/{it}"), it..it + 1));
    consumer.expect(70..74);
    // The SUBACK follows the commit of the acknowledgements.
    consumer.subscribe("other", 1);
    publish(&broker, "plant/74", 74..75);
    let copies = broker.raw.data_dir.join(COPIES);
    eventually("the summaries are written", || find(&fs::read(&copies).ok()?, "plant/74"));
    broker.process.kill();
    lose_entry_with(&broker, "72    ");
    broker.restart();
    assert_eq!(replay(&broker).numbers(4), [70, 71, 73, 74]);
    let losses = broker.status().health.repairs;
    assert!(losses.iter().all(|it| it.state == RepairState::Lost), "{losses:?}");
    for part in ["1 Raft log entries", " ms and ", "(queue: 1)", "(plant: 1)", "(plant/72: 1)"] {
        assert!(losses.iter().any(|it| it.detail.contains(part)), "{part}: {losses:?}");
    }
    broker.process.kill();
    broker.restart();
    let mut consumer = queue(&broker);
    while consumer.read().number != 74 {}
}

#[test]
fn the_only_voter_keeps_a_session_that_a_damaged_disconnect_entry_extended() {
    let mut broker = cluster(1, &table("plant", ROOMY)).remove(0);
    let mut client = Client::plain(broker.process.listener("plain"));
    let options = Options::new("sleeper").session(Session::Resumed { seconds: 1 });
    client.send(&connect_with(options.login(Some("pump"), Some(&b"secret"[..]))));
    client.expect(CONNACK);
    let log = broker.raw.data_dir.join("log/0000000000000001.log");
    client.subscribe("plant/#", 1);
    // DISCONNECT with a Session Expiry Interval whose encoding in the log is valid UTF-8.
    client.send(&packet(0xe0, &[0, 5, 0x11, 0, 0, 0x54, 0xc3]));
    let encoded = "\x01\x01é\x01";
    eventually("it is in the log", || find(&fs::read(&log).ok()?[..1 << 16], encoded));
    publish(&broker, "plant/70", 70..71);
    let copies = broker.raw.data_dir.join(COPIES);
    eventually("the copies are written", || find(&fs::read(&copies).ok()?, "plant/70"));
    broker.process.kill();
    lose_entry_with(&broker, encoded);
    broker.restart();
    let (mut client, _) = broker.durable("sleeper");
    assert!(client.acknowledged_message().starts_with(b"70 "));
    let repairs = broker.status().health.repairs;
    assert!(repairs.iter().all(|it| it.state == RepairState::Repaired), "{repairs:?}");
}

#[test]
fn the_only_voter_repairs_a_log_without_space_for_a_second_copy_even_if_interrupted() {
    let (mut broker, data) = (Broker::founded(), tempfile::tempdir().unwrap());
    let Some(disk) = SmallDisk::under(&mut broker, data.path()) else { return };
    backend(&broker).subscribe("kept", 1);
    let mut publisher = broker.plain("publisher");
    let payload = |number| format!("<message {number}>{}", " ".repeat(900_000)).into_bytes();
    (0..11).for_each(|it| assert_eq!(publisher.publish_acknowledged("kept", &payload(it)), 0));
    broker.process.kill();
    lose_entry_with(&broker, "<message 0>");
    // Leaves one segment free, and makes the rewrite of the second one fail.
    let (free, obstacle) = (disk.0.join("free"), disk.0.join("log/0000000000000002.log.new"));
    fs::write(&free, vec![0; 8 << 20]).unwrap();
    fs::create_dir(&obstacle).unwrap();
    disk.fill();
    fs::remove_file(free).unwrap();
    broker.try_restart();
    assert_eq!(broker.process.wait().code(), Some(1));
    fs::remove_dir(obstacle).unwrap();
    broker.restart();
    broker.process.log_with(&["1 Raft log entries"]);
    broker.process.log_with(&["(backend: 1)"]);
    broker.process.kill();
    disk.empty();
    broker.restart();
    let mut consumer = backend(&broker);
    (1..11).for_each(|it| assert!(consumer.acknowledged_message() == payload(it), "{it}"));
}

#[test]
fn a_lost_entry_does_not_undo_a_completed_erasure() {
    let mut broker = cluster(1, &table("plant", ROOMY)).remove(0);
    (70..73).for_each(|it| publish(&broker, &format!("plant/{it}"), it..it + 1));
    let request = json!({"username": "ann", "topics": ["plant/71"]});
    until_erased(request, |path, body| broker.call("POST", path, body));
    broker.process.kill();
    lose_entry_with(&broker, "70    ");
    broker.restart();
    let kept = replay(&broker).numbers(2);
    // The erasure waits only briefly for its snapshot.
    let is_reported = broker.status().health.repairs.iter().any(|it| it.detail.contains("forget"));
    assert!(kept == [70, 72] || is_reported, "{kept:?}");
}

#[test]
fn copies_that_end_early_cost_no_intact_policy_change_and_hide_no_lost_one() {
    let (mut broker, wanted) = (Broker::founded(), policy(&["pump", "valve"]));
    queue(&broker).subscribed("plant/#", 1);
    publish(&broker, "plant/70", 70..71);
    let copies = broker.raw.data_dir.join(COPIES);
    let early = eventually("the summary is written", || {
        fs::read(&copies).ok().filter(|bytes| find(bytes, "plant/70").is_some())
    });
    broker.change_policy(&policy(&["pump"]), &wanted);
    broker.process.kill();
    fs::write(copies, early).unwrap();
    let files = read_all(paths(&broker.raw.data_dir));
    lose_entry_with(&broker, "valve");
    broker.try_restart();
    assert_eq!(broker.process.wait().code(), Some(1));
    roll_back(&broker.raw.data_dir, &files);
    lose_entry_with(&broker, "70    ");
    broker.restart();
    broker.until_enforced(&wanted.revision().to_string());
}

#[test]
fn the_only_voter_never_starts_with_an_older_policy_unless_forced() {
    let (mut broker, wanted) = (Broker::founded(), policy(&["pump", "valve"]));
    broker.change_policy(&policy(&["pump"]), &wanted);
    damage_log(&mut broker, Damage::Missing);
    fs::remove_file(broker.raw.data_dir.join("queues/second-copies")).unwrap();
    broker.restart();
    broker.until_enforced(&wanted.revision().to_string());

    damage_log(&mut broker, Damage::Zeroed);
    fs::remove_dir_all(broker.raw.data_dir.join("queues")).unwrap();
    for _ in 0..2 {
        broker.try_restart();
        assert_eq!(broker.process.wait().code(), Some(1));
        broker.process.log_with(&["ACLs", "accept-record-loss"]);
    }
    let consent = broker.raw.data_dir.join("accept-record-loss");
    fs::write(&consent, "").unwrap();
    broker.restart();
    broker.set_policy(&wanted);
    eventually("the consent is used up", || !consent.exists());
}
