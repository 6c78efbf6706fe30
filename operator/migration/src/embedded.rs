//! Finds the files and settings that a manifest holds as Base64 or in a quoted string.

use broker_config::text_decoding;
use data_encoding::BASE64;
use serde_json::Value;

use crate::Input;
use crate::yaml::documents;

/// The texts inside a file, apart from its own `text`.
#[must_use]
pub fn embedded_texts(input: &Input<'_>, name: &str, text: &str) -> Vec<String> {
    let mut all = base64_texts(text);
    if text.contains("\\n") {
        let documents = documents(input, name).unwrap_or_default();
        let files = documents.iter().flat_map(string_values).filter(|it| it.contains('\n'));
        all.extend(files.map(|it| it.replace("\r\n", "\n")));
    }
    all
}

fn string_values(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(string_values).collect(),
        Value::Object(members) => members.values().flat_map(string_values).collect(),
        _ => Vec::new(),
    }
}

/// Decodes a Base64 value, which may be wrapped.
#[must_use]
pub fn decode_base64(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(String::from_iter(text.split_whitespace()).as_bytes()).ok()
}

/// Decodes each word and each block of lines that is Base64. The text may be a template or a
/// script, so it is not parsed.
fn base64_texts(text: &str) -> Vec<String> {
    let is_other = |next: char| !next.is_ascii_alphanumeric() && !"+/=".contains(next);
    // A quoted string escapes its line ends, and may continue after a backslash.
    let joined = String::from_iter(text.split("\\\n").map(str::trim_start));
    let joined = joined.replace("\\r", "").replace("\\n", "");
    let block_indent = |line: &str| {
        (!line.trim().contains(is_other)).then(|| line.len() - line.trim_start().len())
    };
    let lines = Vec::from_iter(joined.lines());
    let blocks =
        lines.chunk_by(|a, b| block_indent(a).is_some_and(|it| block_indent(b) == Some(it)));
    let mut values = Vec::new();
    for block in blocks {
        let text = String::from_iter(block.iter().map(|line| line.trim()));
        values
            .extend(text.split(is_other).filter(|word| !word.is_empty()).filter_map(decode_base64));
    }
    values.into_iter().map(text_decoding::decode).collect()
}
