use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::*;
use crate::message_store::{Cache, FileRange, MessageStore, check_records};

/// Messages differ in every field.
fn message(number: usize) -> Arc<Message> {
    let qos = QoS::from_u8((number % 3) as u8).unwrap();
    let expires_at = if number % 7 == 3 { Millis(number as u64) } else { Millis::NEVER };
    let frame = number.to_string().repeat(1 + number % 5).into_bytes();
    Arc::new(Message::from_frame(qos, number % 2 == 1, expires_at, frame))
}

/// Moves a block to its own file, and returns the extent.
fn write(block: &Block, change: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let extent = block.extent().unwrap();
    let mut bytes = extent.bytes().to_vec();
    change(&mut bytes);
    block.move_to(&extent, Arc::new(Bytes::from([b"before", &bytes[..]].concat())), 6);
    bytes.into()
}

#[test]
fn messages_stay_the_same_while_their_blocks_move_and_lose_others() {
    let cached = Arc::<AtomicU64>::default();
    let cache = Cache::new(Arc::clone(&cached));
    let mut held: Vec<_> = (0..3_000).map(|n| (n, cache.keep(message(n)))).collect();
    let mut earlier = usize::MAX;
    for dropped in [11, 2, 5] {
        held.retain(|(number, _)| number % dropped != 0);
        let blocks = held.chunk_by(|a, b| Arc::ptr_eq(&a.1.block, &b.1.block));
        let written: Vec<_> = blocks.map(|it| write(&it[0].1.block, |_| {}).len()).collect();
        let bytes = written.iter().sum();
        assert!(written.len() == 3 && bytes < std::mem::replace(&mut earlier, bytes));
        for (number, stored) in &held {
            assert_eq!(stored.load().unwrap(), message(*number));
            assert_eq!(stored.head(), MessageHead::of(&message(*number)));
        }
    }
    assert_eq!((cached.load(Ordering::Relaxed), cache.oldest().is_none()), (0, true));
}

#[test]
fn holders_can_be_added_and_removed_while_their_block_is_written() {
    let cache = Cache::default();
    let [first, second] = [1, 2].map(|number| cache.keep(message(number)));
    let block = cache.oldest().unwrap();
    let extent = block.extent().unwrap();
    let (late, clone) = (cache.keep(message(3)), second.clone());
    drop(first);
    block.move_to(&extent, Arc::new(Bytes::copy_from_slice(extent.bytes())), 0);
    drop(second);
    assert!(block.dead_bytes() > 0);
    write(&block, |_| {});
    assert_eq!((clone.load().unwrap(), late.load().unwrap()), (message(2), message(3)));
}

#[test]
fn a_message_leaves_memory_with_its_last_holder_however_many_it_had() {
    let cache = Cache::default();
    let (few, many) = (message(1), message(2));
    let mut holders = vec![cache.keep(Arc::clone(&many)); 600_000];
    drop(vec![cache.keep(Arc::clone(&few)); 3]);
    holders.truncate(1);
    assert_eq!((Arc::strong_count(&few), holders[0].load().unwrap()), (1, message(2)));
    drop(holders);
    assert_eq!(Arc::strong_count(&many), 1);
}

#[test]
fn corruption_of_any_byte_of_an_extent_is_detected() {
    let new = || Cache::default().keep(message(3));
    let length = write(&new().block, |_| {}).len();
    for position in 0..length {
        let stored = new();
        let file = Arc::new(write(&stored.block, |bytes| bytes[position] ^= 0x10));
        assert!(check_records(&FileRange::new(file.clone(), 0, length as u64), u64::MAX).is_none());
        let is_table_damaged = Block::open(file, length as u64, 0).is_err();
        assert_ne!(stored.load().is_err(), is_table_damaged, "byte {position}");
        assert_ne!(stored.append_record(&mut Vec::new()).is_err(), is_table_damaged);
    }
    let stored = new();
    write(&stored.block, |bytes| bytes.truncate(length - 1));
    assert!(stored.load().is_err());
}
