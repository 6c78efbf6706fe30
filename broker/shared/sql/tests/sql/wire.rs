//! Tests of the Protobuf wire reader.

use broker_sql::protobuf_wire::{Input, WireError};

#[test]
fn only_a_strict_reader_rejects_excess_bits_in_the_tenth_byte() {
    let bytes = [&[0xFF; 9][..], &[0x7F]].concat();
    assert_eq!(Input::<true>(&bytes).varint(), Err(WireError::Overflow));
    assert_eq!(Input::<false>(&bytes).varint(), Ok(u64::MAX));
    assert_eq!(Input::<false>(&[0xFF; 11]).varint(), Err(WireError::Overflow));
}
