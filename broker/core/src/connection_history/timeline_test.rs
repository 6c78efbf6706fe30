use std::net::SocketAddr;

use broker_admin_api::ClientEventKind::{Connected, Disconnected, Refused, TakenOver};

use super::*;
use crate::types::{Claim, Millis};

fn entry(at: u64, kind: ClientEventKind, client_id: &str, host: u32) -> Entry {
    let address = SocketAddr::from((host.to_be_bytes(), at as u16));
    let reason = if kind == Connected { "" } else { "a reason" };
    let new = Entry::new(Millis(at), kind, Some(address), reason.into());
    Entry { client_id: Some(truncate_shared(client_id.into())), ..new }
}

fn read(timeline: &Timeline) -> Vec<Entry> {
    let first = timeline.page(0);
    let all = std::iter::successors(Some(first), |last| Some(timeline.page(last.next?)));
    all.flat_map(|portion| portion.entries).collect()
}

#[test]
fn repeated_events_within_a_minute_share_an_entry() {
    let mut timeline = Timeline::default();
    for second in 0..90 {
        timeline.record(entry(second * 1_000, Connected, "pump", 1));
        timeline.record(entry(second * 1_000 + 1, Disconnected, "pump", 1));
    }
    let reported = |one: &Entry| (one.kind, one.count, one.first_at_ms, one.at_ms);
    let expected = [
        (Connected, 60, 0, 59_000),
        (Disconnected, 60, 1, 59_001),
        (Connected, 30, 60_000, 89_000),
        (Disconnected, 30, 60_001, 89_001),
    ];
    assert_eq!(read(&timeline).iter().map(reported).collect::<Vec<_>>(), expected);
}

#[test]
fn a_host_with_ever_changing_client_ids_evicts_only_its_own_history() {
    let mut timeline = Timeline::default();
    timeline.record(entry(1, Disconnected, "quiet", 1));
    for n in 0..40_000 {
        let username = Some(n.to_string().into());
        timeline.record(Entry { username, ..entry(2 + n, Refused, &n.to_string(), 2) });
    }
    let all = read(&timeline);
    let has = |name| all.iter().any(|one| one.client_id.as_deref() == Some(name));
    assert!(has("quiet") && has("39999") && !has("100"));
    assert_eq!(all.len(), 1 + usize::from(PARTY_ENTRIES_MAX) + ENTRIES_MAX[1]);
    assert_eq!(timeline.page(0).lost_until_ms, 40_001 - ENTRIES_MAX[1] as u64);
}

#[test]
fn long_names_stay_within_the_ring_buffer_byte_limit() {
    let mut timeline = Timeline::default();
    for n in 0..20_000 {
        timeline.record(entry(n.into(), Refused, &format!("{n:€<400}"), n));
    }
    let bytes: usize = read(&timeline).iter().map(Entry::text_bytes).sum();
    assert!((1 << 19..=3 << 19).contains(&bytes), "{bytes}");
    assert!(size_of::<Entry>() <= 136);
}

#[test]
fn a_takeover_is_linked_to_the_connect_with_the_next_claim() {
    let claimed = |kind, host, seqs: [u64; 2]| Entry {
        claims: seqs.map(|seq| Claim { term: 1, seq }),
        ..entry(1_000, kind, "twin", host)
    };
    let replaced = claimed(TakenOver, 1, [1, 5]);
    let next = |all: &[Entry]| {
        let found =
            all.iter().filter_map(|one| Some((one.successor_rank(&replaced)?, one.claims[1].seq)));
        found.min().map(|(_, seq)| seq)
    };
    let own = claimed(Connected, 1, [1, 7]);
    assert_eq!(next(&[own.clone(), claimed(Connected, 2, [2, 8])]), Some(8));
    assert_eq!(next(&[claimed(Connected, 3, [9, 9]), claimed(Connected, 2, [6, 6])]), Some(6));
    assert_eq!(next(&[own]), Some(7));
    assert_eq!(next(&[claimed(Connected, 1, [1, 5]), claimed(Refused, 2, [6, 6])]), None);
}

#[test]
fn flapping_is_detected_from_a_clients_attempts_on_all_brokers() {
    let part =
        |entries: &[Entry]| FlapStats::merge_by_client(entries.iter().filter_map(FlapStats::of));
    let thrice = Entry { count: 3, ..entry(5, Connected, "pump", 1) };
    let one = part(&[thrice, Entry { count: 4, ..entry(5, Connected, "calm", 3) }]);
    let other = part(&[entry(3, Refused, "pump", 2), entry(9, Connected, "pump", 2)]);
    assert!(flapping_clients(one.clone()).clients.is_empty());
    let [pump] = &flapping_clients(one.into_iter().chain(other)).clients[..] else { panic!() };
    assert_eq!((pump.connects, pump.refusals, &*pump.last_reason), (4, 1, "a reason"));
    assert_eq!(pump.addresses, ["0.0.0.1", "0.0.0.2"]);
}
