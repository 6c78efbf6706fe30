use std::fs;
use std::path::Path;
use std::time::Duration;

use broker_admin_api::MetricsHistory;

use super::file::{FILE_NAME, HistoryFile, WRITES_BEFORE_RETRY};
use super::ring_buffers::{BYTES, add_sample};
use super::sample::Column;
use super::{Row, Window};

/// A tick at which a step of each ring ends.
const START: u32 = 360_000_000;
const WEEK: u32 = 604_800;

fn row(numbers: &[(Column, f64)]) -> Row {
    let of = |index| numbers.iter().find(|(column, _)| *column as usize == index);
    Row::from_fn(|index| of(index).map_or(0.0, |(_, number)| *number))
}

fn connected(clients: f64) -> Row {
    row(&[(Column::Connections, clients)])
}

fn window(tick: u32, range: u32) -> Window {
    Window::ending_at(Duration::from_secs(u64::from(tick) * 5 + 2), range)
}

fn history(file: &HistoryFile, tick: u32, range: u32) -> MetricsHistory {
    window(tick, range).merge_rows(&[window(tick, range).read(file)])
}

fn connections(file: &HistoryFile, tick: u32, range: u32) -> Vec<Option<f64>> {
    history(file, tick, range).series.connections
}

fn open(dir: &Path) -> HistoryFile {
    HistoryFile::open(dir, BYTES)
}

#[test]
fn samples_survive_a_restart_with_gaps_and_coarse_steps_store_the_mean() {
    let dir = tempfile::tempdir().unwrap();
    add_sample(&mut open(dir.path()), START + 1, &connected(10.0));
    let mut file = open(dir.path());
    add_sample(&mut file, START + 3, &connected(20.0));
    let fine = history(&file, START + 3, 20);
    assert_eq!(fine.series.connections, [None, Some(10.0), None, Some(20.0)]);
    assert_eq!((fine.step_seconds, fine.times[3]), (5, u64::from(START + 3) * 5));
    for (range, step, points) in [(3_600, 5, 720), (86_400, 120, 720), (WEEK, 900, 672)] {
        let all = history(&file, START + 3, range);
        assert_eq!((all.step_seconds, all.times.len()), (step, points));
        assert_eq!(all.series.connections[points - 1], Some(if step == 5 { 20.0 } else { 15.0 }));
    }
    assert_eq!(connections(&file, START + WEEK / 5, WEEK)[0], Some(15.0));
    assert_eq!(fs::metadata(dir.path().join(FILE_NAME)).unwrap().len(), 282_624);
}

#[test]
fn after_a_jump_of_the_clock_no_sample_shows_at_another_time() {
    let dir = tempfile::tempdir().unwrap();
    let mut file = open(dir.path());
    add_sample(&mut file, START + 9, &connected(90.0));
    for later in [736, 736 * 24, 736 * 180] {
        for range in [20, 86_400, WEEK].into_iter().filter(|range| range / 5 < later) {
            assert!(connections(&file, START + 9 + later, range).iter().all(Option::is_none));
        }
    }
    add_sample(&mut file, START + 1, &connected(10.0));
    assert_eq!(connections(&file, START + 1, WEEK).pop(), Some(Some(10.0)));
    // A board without a clock starts in 1970.
    add_sample(&mut file, 1, &connected(1.0));
    assert_eq!(connections(&file, 1, 3_600), [None, Some(1.0)]);
}

#[test]
fn corruption_loses_only_the_affected_samples() {
    let dir = tempfile::tempdir().unwrap();
    let (mut file, path) = (open(dir.path()), dir.path().join(FILE_NAME));
    add_sample(&mut file, START + 1, &connected(1.0));
    add_sample(&mut file, START + 2, &connected(2.0));
    let mut bytes = fs::read(&path).unwrap();
    let first = bytes.iter().position(|byte| *byte != 0).unwrap();
    bytes[first + 10] ^= 1;
    fs::write(&path, &bytes[..first + 1_000]).unwrap();
    assert_eq!(connections(&open(dir.path()), START + 2, 10), [None, Some(2.0)]);
    fs::write(&path, vec![0xa5; BYTES + 7]).unwrap();
    let mut file = open(dir.path());
    add_sample(&mut file, START + 2, &connected(3.0));
    assert_eq!(connections(&file, START + 2, 10), [None, Some(3.0)]);
    assert_eq!(fs::metadata(&path).unwrap().len(), BYTES as u64);
}

#[test]
fn samples_are_buffered_in_memory_until_the_disk_write_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let obstacle = dir.path().join(FILE_NAME);
    fs::create_dir(&obstacle).unwrap();
    let mut file = open(dir.path());
    add_sample(&mut file, START, &connected(7.0));
    assert_eq!(connections(&file, START, 10), [None, Some(7.0)]);
    fs::remove_dir(&obstacle).unwrap();
    (1..WRITES_BEFORE_RETRY / 3)
        .for_each(|more| add_sample(&mut file, START + more, &connected(0.0)));
    assert_eq!(connections(&open(dir.path()), START, 10), [None, Some(7.0)]);
}

#[test]
fn counters_become_rates_and_gauges_stay() {
    let before = row(&[(Column::Connections, 9.0), (Column::MessagesIn, 100.0)]);
    let after = row(&[(Column::Connections, 3.0), (Column::MessagesIn, 150.0)]);
    let totals = after.sample_since(&before, Duration::from_secs(4)).totals();
    assert_eq!((totals.connections, totals.rates.messages_in), (3, 12.5));
}

#[test]
fn brokers_add_up_but_replicated_state_counts_once() {
    use Column::{AwaySessions, Drops, Retained, Sessions};
    let one = Some(row(&[(Sessions, 2.0), (AwaySessions, 100.0), (Retained, 50.0), (Drops, 0.5)]));
    let (all, late) = (vec![None, one.clone(), one.clone(), one.clone()], vec![None, None, one]);
    let joined = window(START, 20).merge_rows(&[all, late]);
    // The second broker has no sample for the last point yet.
    assert_eq!(joined.series.sessions, [None, Some(102.0), Some(104.0), None]);
    assert_eq!(joined.series.retained_messages, [None, Some(50.0), Some(50.0), None]);
    let drops = [("publish_denied".to_owned(), vec![None, Some(0.5), Some(1.0), None])];
    assert_eq!(joined.drops, drops.into());
}
