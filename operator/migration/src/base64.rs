//! Finds the files and settings that a Secret holds as Base64.

use broker_config::text_decoding;
use data_encoding::BASE64;

/// Decodes a value, which may be wrapped.
#[must_use]
pub fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(String::from_iter(text.split_whitespace()).as_bytes()).ok()
}

/// Decodes each word and each block of lines that is Base64. The text may be a template or a
/// script, so it is not parsed.
pub fn embedded_texts(text: &str) -> impl Iterator<Item = String> + use<> {
    let is_other = |next: char| !next.is_ascii_alphanumeric() && !"+/=".contains(next);
    let lines = Vec::from_iter(text.lines().map(str::trim));
    let blocks = lines.split(|line| line.contains(is_other)).map(<[_]>::concat);
    // A quoted string escapes its line ends, and may continue after a backslash.
    let joined = lines.join("\n").replace("\\\n", "").replace("\\r", "").replace("\\n", "");
    let words = joined.split(is_other).filter_map(decode);
    let values = words.chain(blocks.filter_map(|it| decode(&it))).filter(|it| !it.is_empty());
    Vec::from_iter(values).into_iter().map(text_decoding::decode)
}
