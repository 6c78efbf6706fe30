//! Tests that numerous or slow stream readers do not starve other clients.

use super::*;

/// Reads streams until idle. Returns the number of messages sent in each iteration.
fn passes(rig: &mut Rig) -> Vec<u64> {
    let pass = || {
        let before = rig.engine.counters().stream_messages_sent;
        rig.read_streams().then(|| rig.engine.counters().stream_messages_sent - before)
    };
    std::iter::from_fn(pass).collect()
}

#[test]
fn a_client_that_does_not_read_holds_its_replay_back_and_still_gets_live_messages() {
    let config = EngineConfig::default().with(|config| config.mqtt.output_bytes_max = 2_000);
    let mut rig = broker_with(config, spec());
    rig.append("t/a", 0..1_000);
    let reader = rig.reader(connect("r"), FIRST, AtMostOnce);
    rig.send(reader, &subscribe(2, "live", AtMostOnce));
    rig.append("live", 1_000..1_001);
    assert!(rig.engine.output(reader).len() < 1_200);
    let mut got = rig.consume(reader);
    got.sort_unstable();
    assert_eq!(got, Vec::from_iter(0..1_001));
}

#[test]
fn a_durable_replay_is_longer_than_its_queue() {
    let config = EngineConfig::default().with(|config| config.sessions.queued_messages_max = 8);
    let mut rig = broker_with(config, spec());
    rig.append("t/a", 0..100);
    let reader = rig.reader(with_window(returning("r"), 1), FIRST, AtLeastOnce);
    assert!(rig.store().totals().messages <= 4);
    assert_eq!(rig.consume(reader), Vec::from_iter(0..100));
}

#[test]
fn readers_share_short_passes_and_a_message_wakes_only_those_that_it_matches() {
    let mut rig = broker();
    let mut other = rig.second_broker();
    for number in 0..1_500 {
        rig.reader(connect(&number.to_string()), "$stream/s/@new/t/all", AtMostOnce);
    }
    rig.reader(connect("single"), "$stream/s/@new/t/one", AtMostOnce);
    other.append("t/one", 0..1);
    assert_eq!(passes(&mut rig), [1]);
    other.append("t/all", 0..8);
    let sent = passes(&mut rig);
    assert_eq!(sent.iter().sum::<u64>(), 12_000);
    assert!(sent.iter().all(|sent| *sent < 5_000), "{sent:?}");
}

#[test]
fn durable_readers_add_few_bytes_to_the_log() {
    let mut rig = broker();
    let mut other = rig.second_broker();
    let readers = ["a", "b", "c", "d"].map(|id| rig.reader(returning(id), FIRST, AtLeastOnce));
    rig.answers.sessions = false;
    let (mut bytes, mut received) = (0, [(); 4].map(|()| Vec::new()));
    for first in (0..1_000).step_by(25) {
        other.append(&format!("t/{}", "x".repeat(256)), first..first + 25);
        for _ in 0..3 {
            for (reader, numbers) in readers.iter().zip(&mut received) {
                numbers.extend(rig.consume(*reader));
            }
            for effect in &rig.effects {
                if let crate::engine::Effect::ProposeSessions { operations, .. } = effect {
                    bytes += operations.len();
                }
            }
            rig.commit_held();
        }
    }
    assert_eq!(received, [(); 4].map(|()| Vec::from_iter(0..1_000)));
    assert!((1..16).contains(&(bytes / 4_000)), "{bytes} bytes for 4,000 deliveries");
}

#[test]
fn durable_readers_take_turns_at_the_log() {
    let mut rig = broker();
    let readers = Vec::from_iter(
        (0..40).map(|it| rig.reader(returning(&it.to_string()), FIRST, AtLeastOnce)),
    );
    rig.second_broker().append(&format!("t/{}", "x".repeat(50_000)), 0..2);
    assert!(passes(&mut rig).iter().sum::<u64>() < 20);
    readers.into_iter().for_each(|reader| assert_eq!(rig.consume(reader), [0, 1]));
}
