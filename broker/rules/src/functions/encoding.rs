//! Functions that hash, encode and compress.

use std::io::{Read, Write};

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use flate2::Compression;
use flate2::bufread::{
    DeflateDecoder, DeflateEncoder, GzEncoder, MultiGzDecoder, ZlibDecoder, ZlibEncoder,
};
use lz4_flex::frame::{FrameDecoder, FrameEncoder};
use sha2::{Digest, Sha256};

use super::{Call, Function, Options, function};
use crate::Value;
use crate::error::{Result, fail};
use crate::limits::{TEXT_BYTES_MAX, check_length};

const BASE64: Options = &[(1, &["urlsafe", "no_padding"]), (2, &["urlsafe", "no_padding"])];
const LEVEL: Compression = Compression::new(6);

pub(super) const TABLE: &[Function] = &[
    function("md5", 1..=1, hash::<md5::Md5>),
    function("sha", 1..=1, hash::<sha1::Sha1>),
    function("sha256", 1..=1, hash::<Sha256>),
    function("hash_to_range", 3..=3, |call| to_range(call, Some(&Sha256::digest(call.bytes(0)?)))),
    function("map_to_range", 3..=3, |call| to_range(call, call.value(0).as_bytes())),
    function("base64_encode", 1..=3, |call| Ok(base64(call).encode(call.bytes(0)?).into()))
        .options(BASE64),
    function("base64_decode", 1..=3, base64_decode).options(BASE64),
    function("json_encode", 1..=1, |call| Ok(call.value(0).to_json().into())),
    function("json_decode", 1..=1, |call| call.json(0)),
    function("bin2hexstr", 1..=2, |call| upper_hex(call, call.text_or(1, "")?)),
    function("sqlserver_bin2hexstr", 1..=1, |call| upper_hex(call, "0x")),
    function("hexstr2bin", 1..=2, |call| {
        let digits = call.text(0)?.strip_prefix(call.text_or(1, "")?);
        digits
            .and_then(from_hex)
            .map_or_else(|| fail("the string is not pairs of hexadecimal digits"), Ok)
    }),
    function("gzip", 1..=1, |call| drain(GzEncoder::new(call.bytes(0)?, LEVEL))),
    function("gunzip", 1..=1, |call| drain(MultiGzDecoder::new(call.bytes(0)?))),
    function("zip", 1..=1, |call| drain(DeflateEncoder::new(call.bytes(0)?, LEVEL))),
    function("unzip", 1..=1, |call| drain(DeflateDecoder::new(call.bytes(0)?))),
    function("zip_compress", 1..=1, |call| drain(ZlibEncoder::new(call.bytes(0)?, LEVEL))),
    function("zip_uncompress", 1..=1, |call| drain(ZlibDecoder::new(call.bytes(0)?))),
    function("lz4_compress", 1..=1, lz4_compress),
    function("lz4_uncompress", 1..=1, |call| drain(FrameDecoder::new(call.bytes(0)?))),
];

fn hex(bytes: &[u8]) -> String {
    let nibbles = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect()
}

fn upper_hex(call: &Call, prefix: &str) -> Result<Value> {
    Ok([prefix, &hex(call.bytes(0)?).to_ascii_uppercase()].concat().into())
}

pub(crate) fn from_hex(text: &str) -> Option<Value> {
    let nibble = |digit: &u8| char::from(*digit).to_digit(16);
    let byte = |pair: &[u8]| Some((nibble(pair.first()?)? * 16 + nibble(pair.get(1)?)?) as u8);
    text.as_bytes().chunks(2).map(byte).collect::<Option<Vec<_>>>().map(Value::from)
}

fn hash<D: Digest>(call: &Call) -> Result<Value> {
    Ok(hex(&D::digest(call.bytes(0)?)).into())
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
        None => call.integer(0)?.rem_euclid(width),
    };
    Ok(Value::integer(least + offset))
}

fn base64(call: &Call) -> GeneralPurpose {
    let has = |option| call.is(1, option) || call.is(2, option);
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

fn drain(reader: impl Read) -> Result<Value> {
    let mut out = Vec::new();
    let length = reader.take(TEXT_BYTES_MAX as u64 + 1).read_to_end(&mut out);
    check_length(length.or_else(|_| fail("the data is damaged, or in another format"))?)?;
    Ok(out.into())
}

fn lz4_compress(call: &Call) -> Result<Value> {
    let mut encoder = FrameEncoder::new(Vec::new());
    let frame = encoder.write_all(call.bytes(0)?).and_then(|()| Ok(encoder.finish()?));
    frame.map(Value::from).or_else(|error| fail(error.to_string()))
}
