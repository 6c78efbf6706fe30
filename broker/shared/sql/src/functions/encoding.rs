//! SQL hashing, encoding and compression functions.

use std::io::{Read, Write};

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE, HEXUPPER};
use flate2::bufread::{DeflateDecoder, DeflateEncoder, MultiGzDecoder, ZlibDecoder, ZlibEncoder};
use flate2::{Compression, GzBuilder};
use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use sha2::{Digest, Sha256};

use super::{Call, Cost, Function, Options, function, metered};
use crate::error::{Result, fail};
use crate::limits::check_length;
use crate::{Value, json};

const BASE64: Options = &[(1, &["urlsafe", "no_padding"]), (2, &["urlsafe", "no_padding"])];
const LEVEL: Compression = Compression::new(6);
/// The OS byte that zlib writes in a gzip header.
const UNIX: u8 = 3;
const HASHES: &[&str] = &[
    "md5",
    "sha",
    "sha1",
    "sha224",
    "sha256",
    "sha384",
    "sha512",
    "sha512_224",
    "sha512_256",
    "sha3_224",
    "sha3_256",
    "sha3_384",
    "sha3_512",
    "blake2b",
    "blake2s",
];
/// Match finding is slow on some inputs.
const DEFLATE: Cost = Cost { bytes: 0, steps: 32 };
/// Even a block of a few bytes can define new Huffman tables.
const INFLATE: Cost = Cost { bytes: 0, steps: 16 };
/// The size of a DEFLATE encoder's state. A decoder's is smaller.
const STATE_BYTES: usize = 512 << 10;

pub(super) const TABLE: &[Function] = &[
    function("md5", 1..=1, |call| Ok(hash("md5", call.bytes(0)?))),
    function("sha", 1..=1, |call| Ok(hash("sha", call.bytes(0)?))),
    function("sha256", 1..=1, |call| Ok(hash("sha256", call.bytes(0)?))),
    function("hash", 2..=2, |call| Ok(hash(call.text(0)?, call.bytes(1)?)))
        .with_options(&[(0, HASHES)])
        .with_cost(Cost { bytes: 0, steps: 2 }),
    function("hash_to_range", 3..=3, |call| to_range(call, Some(&Sha256::digest(call.bytes(0)?)))),
    function("map_to_range", 3..=3, |call| to_range(call, call.value(0).as_bytes()))
        .with_cost(Cost::CONVERT),
    function("base64_encode", 1..=3, |call| Ok(base64(call).encode(call.bytes(0)?).into()))
        .with_options(BASE64),
    function("base64_decode", 1..=3, base64_decode)
        .with_options(BASE64)
        .with_cost(Cost { bytes: 4, steps: 2 }),
    metered("json_encode", 1..=1, |call| call.build_string(|out| json::write(call.value(0), out))),
    metered("json_decode", 1..=1, |call| call.json(0)),
    function("bin2hexstr", 1..=2, |call| upper_hex(call, call.text_or(1, "")?))
        .with_cost(Cost::CONVERT),
    function("sqlserver_bin2hexstr", 1..=1, |call| upper_hex(call, "0x")).with_cost(Cost::CONVERT),
    function("hexstr2bin", 1..=2, |call| {
        let digits = call.text(0)?.strip_prefix(call.text_or(1, "")?);
        digits
            .and_then(|digits| from_hex(&["0".repeat(digits.len() % 2).as_str(), digits].concat()))
            .map_or_else(|| fail("the string is not hexadecimal"), Ok)
    }),
    function("gzip", 1..=1, |call| {
        read_to_end(call, STATE_BYTES, || {
            Ok(GzBuilder::new().operating_system(UNIX).buf_read(call.bytes(0)?, LEVEL))
        })
    })
    .with_cost(DEFLATE),
    function("gunzip", 1..=1, |call| {
        read_to_end(call, STATE_BYTES / 8, || Ok(MultiGzDecoder::new(call.bytes(0)?)))
    })
    .with_cost(INFLATE),
    function("zip", 1..=1, |call| {
        read_to_end(call, STATE_BYTES, || Ok(DeflateEncoder::new(call.bytes(0)?, LEVEL)))
    })
    .with_cost(DEFLATE),
    function("unzip", 1..=1, |call| {
        read_to_end(call, STATE_BYTES / 8, || Ok(DeflateDecoder::new(call.bytes(0)?)))
    })
    .with_cost(INFLATE),
    function("zip_compress", 1..=1, |call| {
        read_to_end(call, STATE_BYTES, || Ok(ZlibEncoder::new(call.bytes(0)?, LEVEL)))
    })
    .with_cost(DEFLATE),
    function("zip_uncompress", 1..=1, |call| {
        read_to_end(call, STATE_BYTES / 8, || Ok(ZlibDecoder::new(call.bytes(0)?)))
    })
    .with_cost(INFLATE),
    function("lz4_compress", 1..=1, lz4_compress).with_cost(Cost { bytes: 4, steps: 2 }),
    function("lz4_uncompress", 1..=1, lz4_uncompress).with_cost(Cost { bytes: 0, steps: 2 }),
];

fn upper_hex(call: &Call, prefix: &str) -> Result<Value> {
    Ok([prefix, &HEXUPPER.encode(call.bytes(0)?)].concat().into())
}

pub(crate) fn from_hex(text: &str) -> Option<Value> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok().map(Value::from)
}

/// Computes a digest with one of [`HASHES`].
fn hash(algorithm: &str, data: &[u8]) -> Value {
    Value::from(match algorithm {
        "md5" => HEXLOWER.encode(&md5::Md5::digest(data)),
        "sha" | "sha1" => HEXLOWER.encode(&sha1::Sha1::digest(data)),
        "sha224" => HEXLOWER.encode(&sha2::Sha224::digest(data)),
        "sha256" => HEXLOWER.encode(&Sha256::digest(data)),
        "sha384" => HEXLOWER.encode(&sha2::Sha384::digest(data)),
        "sha512" => HEXLOWER.encode(&sha2::Sha512::digest(data)),
        "sha512_224" => HEXLOWER.encode(&sha2::Sha512_224::digest(data)),
        "sha512_256" => HEXLOWER.encode(&sha2::Sha512_256::digest(data)),
        "sha3_224" => HEXLOWER.encode(&sha3::Sha3_224::digest(data)),
        "sha3_256" => HEXLOWER.encode(&sha3::Sha3_256::digest(data)),
        "sha3_384" => HEXLOWER.encode(&sha3::Sha3_384::digest(data)),
        "sha3_512" => HEXLOWER.encode(&sha3::Sha3_512::digest(data)),
        "blake2b" => HEXLOWER.encode(&blake2::Blake2b512::digest(data)),
        _ => HEXLOWER.encode(&blake2::Blake2s256::digest(data)),
    })
}

/// Maps a big-endian number, or else the first argument, into a range.
fn to_range(call: &Call, number: Option<&[u8]>) -> Result<Value> {
    let (least, most) = (call.integer(1)?, call.integer(2)?);
    let Ok(distance) = u64::try_from(most.saturating_sub(least)) else {
        return fail("the range is empty or too wide");
    };
    let width = i128::from(distance) + 1;
    let offset = match number {
        Some(bytes) => bytes.iter().fold(0, |rest, &byte| (rest * 256 + i128::from(byte)) % width),
        None => call.integer(0)? % width,
    };
    least.checked_add(offset).map(Value::integer).ok_or_else(crate::number::overflow)
}

fn base64(call: &Call) -> GeneralPurpose {
    let has = |option| call.is_option(1, option) || call.is_option(2, option);
    let config = GeneralPurposeConfig::new()
        .with_encode_padding(!has("no_padding"))
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    GeneralPurpose::new(
        if has("urlsafe") { &alphabet::URL_SAFE } else { &alphabet::STANDARD },
        config,
    )
}

fn base64_decode(call: &Call) -> Result<Value> {
    let text: String = call.text(0)?.split_ascii_whitespace().collect();
    base64(call).decode(text).map(Value::from).or_else(|_| fail("the string is not base64"))
}

/// Reads a reader to the end. `state_bytes` is the reader's own memory use.
fn read_to_end<R: Read>(
    call: &Call,
    state_bytes: usize,
    open: impl Fn() -> Result<R>,
) -> Result<Value> {
    call.meter.charge_memory(state_bytes)?;
    call.meter.charge_steps(state_bytes / 64)?;
    let (mut reader, mut chunk) = (open()?, [0; 8 << 10]);
    let drained = call.build_string(|out| {
        loop {
            let read = reader.read(&mut chunk);
            match read.or_else(|_| fail("the data is damaged, or in another format"))? {
                0 => return Ok(()),
                length => {
                    check_length(out.bytes.len() + length)?;
                    call.meter.charge_steps(length / 2)?;
                    out.push(&chunk[..length])?;
                }
            }
        }
    });
    call.meter.release(state_bytes);
    drained
}

/// LZ4's buffer memory for this block size.
const fn lz4_bytes(block_bytes: usize) -> usize {
    3 * block_bytes + (128 << 10)
}

fn lz4_uncompress(call: &Call) -> Result<Value> {
    let frame = call.bytes(0)?;
    // The header specifies the block size. The legacy format always uses 8 MiB.
    let block_bytes = match frame {
        [0x04, 0x22, 0x4d, 0x18, _, block, ..] => 256 << (2 * (block >> 4 & 7)),
        [0x02, 0x21, 0x4c, 0x18, ..] => 8 << 20,
        _ => 0,
    };
    read_to_end(call, lz4_bytes(block_bytes), || Ok(FrameDecoder::new(frame)))
}

fn lz4_compress(call: &Call) -> Result<Value> {
    const BLOCK_BYTES: usize = 64 << 10;
    call.meter.check_fits(lz4_bytes(BLOCK_BYTES) + 4 * call.bytes(0)?.len())?;
    call.meter.charge_steps(BLOCK_BYTES / 64)?;
    let blocks = FrameInfo::new().block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(blocks, Vec::new());
    let frame = encoder.write_all(call.bytes(0)?).and_then(|()| Ok(encoder.finish()?));
    frame.map(Value::from).or_else(|error| fail(error.to_string()))
}
