use std::fs;
use std::path::Path;

use super::*;

fn write(store: &SnapshotStore, meta: &[u8], content: &[u8]) -> SnapshotContent {
    let mut writer = store.begin(GroupId::META, meta).unwrap();
    writer.write_all(content).unwrap();
    writer.finish().unwrap()
}

fn read(store: &SnapshotStore) -> Option<(Bytes, Vec<u8>)> {
    let SnapshotFile { meta, content } = store.read(GroupId::META).unwrap()?;
    Some((meta, content.range().read(0, usize::MAX).unwrap()))
}

fn names(directory: &Path) -> Vec<String> {
    let files = fs::read_dir(directory).unwrap();
    files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect()
}

#[test]
fn a_snapshot_round_trips_and_corruption_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(&directory.path().into());
    assert!(read(&store).is_none());
    write(&store, b"meta", b"content").make_current().unwrap();
    write(&store, b"later", b"state").make_current().unwrap();
    let (meta, content) = read(&store).unwrap();
    assert_eq!((&meta[..], &content[..]), (&b"later"[..], &b"state"[..]));

    let path = store.path(GroupId::META);
    let whole = fs::read(&path).unwrap();
    for position in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[position] ^= 0x40;
        fs::write(&path, bytes).unwrap();
        assert!(store.read(GroupId::META).is_err(), "byte {position}");
    }
    for length in 0..whole.len() {
        fs::write(&path, &whole[..length]).unwrap();
        assert!(store.read(GroupId::META).is_err(), "{length} bytes");
    }
    let mut newer = whole;
    newer[8] = 9;
    let (checked, crc) = newer.split_last_chunk_mut().unwrap();
    *crc = crc32fast::hash(checked).to_le_bytes();
    fs::write(&path, newer).unwrap();
    let error = store.read(GroupId::META).unwrap_err();
    assert!(matches!(error, SnapshotError::Newer { version: 9, .. }), "{error}");
}

#[test]
fn a_snapshot_takes_the_place_of_the_one_before_when_it_is_told_to_and_that_one_can_be_read_on() {
    let directory = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(&directory.path().into());
    let large: Vec<u8> = (0..3_000_000u32).map(|n| n as u8).collect();
    let first = write(&store, b"1", &large);
    assert!(read(&store).is_none());
    first.make_current().unwrap();
    let second = write(&store, b"2", b"second");
    assert_eq!(read(&store).unwrap().0, "1");
    second.make_current().unwrap();
    assert_eq!(read(&store).unwrap().0, "2");
    assert_eq!(first.range().read(0, usize::MAX).unwrap(), large);
    first.make_current().unwrap();
    assert_eq!(read(&store).unwrap().0, "2", "once is enough");
}

#[test]
fn an_unfinished_or_discarded_snapshot_leaves_no_files() {
    let directory = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(&directory.path().into());
    drop(write(&store, b"meta", b"content"));
    assert_eq!(names(directory.path()), [""; 0]);
    let mut begun = store.begin(GroupId::META, b"meta").unwrap();
    begun.write_all(b"half of it").unwrap();
    std::mem::forget(begun);
    assert_eq!(names(directory.path()).len(), 1);
    let store = SnapshotStore::new(&directory.path().into());
    assert_eq!(names(directory.path()), [""; 0]);
    assert!(read(&store).is_none());
}
