//! Decodes text files, tolerating different encodings and line endings. Pure.

/// Replaces invalid UTF-8. It is harmless in a comment, but corrupts a value.
pub const UNREADABLE: char = char::REPLACEMENT_CHARACTER;

/// The error message for a value that contains [`UNREADABLE`].
pub const UNREADABLE_ADVICE: &str =
    "a character is not UTF-8; save the file as UTF-8, or write the value without it";

/// Decodes UTF-8, or UTF-16 with a byte-order mark, and strips the mark. Invalid sequences become
/// U+FFFD, so comments in other encodings are harmless. In a file without LF, CR ends lines.
pub fn decode(bytes: Vec<u8>) -> String {
    let text = match bytes.as_slice() {
        [0xEF, 0xBB, 0xBF, text @ ..] => String::from_utf8_lossy(text).into_owned(),
        [0xFF, 0xFE, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xFE, 0xFF, text @ ..] => utf16(text, u16::from_be_bytes),
        _ => String::from_utf8(bytes)
            .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()),
    };
    if text.contains('\n') { text } else { text.replace('\r', "\n") }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units = bytes.chunks(2).map(|pair| match pair {
        [first, second] => unit([*first, *second]),
        _ => 0xDC00, // Half a character: not valid alone.
    });
    char::decode_utf16(units).map(|decoded| decoded.unwrap_or(UNREADABLE)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_decoded_with_any_byte_order_mark_and_invalid_utf_8_is_flagged() {
        let utf16 = |swap: fn(u16) -> [u8; 2], mark: u16| {
            std::iter::once(mark).chain("für\r\n".encode_utf16()).flat_map(swap).collect()
        };
        for (bytes, text) in [
            ("für\r\n".as_bytes().to_vec(), "für\r\n"),
            (b"\xEF\xBB\xBFf\xC3\xBCr\r\n".to_vec(), "für\r\n"),
            (utf16(u16::to_le_bytes, 0xFEFF), "für\r\n"),
            (utf16(u16::to_be_bytes, 0xFEFF), "für\r\n"),
            (b"f\xFCr".to_vec(), "f\u{FFFD}r"),
            (b"\xFF\xFEf\0r".to_vec(), "f\u{FFFD}"),
            (b"a\rb\r".to_vec(), "a\nb\n"),
            (Vec::new(), ""),
        ] {
            assert_eq!(decode(bytes), text);
        }
    }
}
