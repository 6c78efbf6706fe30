//! Command output as tables or JSON. Client IDs, topics and payloads are untrusted, so their
//! control characters never reach the terminal.

use std::io::{ErrorKind, Write as _};

use anyhow::Result;
use jiff::Timestamp;
use serde_json::Value;

use crate::local::table;

/// The result of a command, in both formats.
#[derive(Debug)]
pub(super) struct CommandOutput {
    pub(super) text: String,
    /// `Null` if the command has printed its output already.
    pub(super) json: Value,
    /// Whether the exit status is 0.
    pub(super) is_success: bool,
}

impl CommandOutput {
    pub(super) const STREAMED: Self =
        Self { text: String::new(), json: Value::Null, is_success: true };

    /// A success in one line.
    pub(super) fn success(line: &str, json: Value) -> Self {
        Self { text: printable(line) + "\n", json, is_success: true }
    }

    pub(super) fn print(&self, is_json: bool) -> Result<bool> {
        match is_json && !self.json.is_null() {
            true => write_stdout(printable_json(&format!("{:#}\n", self.json)).as_bytes())?,
            false => write_stdout(self.text.as_bytes())?,
        };
        Ok(self.is_success)
    }
}

/// Writes to standard output. Returns false once a reader such as `head` has closed the pipe.
pub(super) fn write_stdout(bytes: &[u8]) -> Result<bool> {
    let mut out = std::io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        written => Ok(written.map(|()| true)?),
    }
}

/// Writes one entry of a stream as one line. Returns as [`write_stdout`] does.
pub(super) fn write_entry(is_json: bool, text: &str, json: &Value) -> Result<bool> {
    let line = if is_json { printable_json(&json.to_string()) } else { printable(text) };
    write_stdout((line + "\n").as_bytes())
}

/// Control characters, and those that break a line or reverse its direction.
fn is_terminal_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape_controls(text: &str, escape: impl Fn(char) -> String) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if is_terminal_control(c) { out.push_str(&escape(c)) } else { out.push(c) }
    }
    out
}

/// Escapes text into a single terminal-safe line.
pub(super) fn printable(text: &str) -> String {
    escape_controls(text, |c| c.escape_default().to_string())
}

pub(super) fn printable_lines(text: &str) -> String {
    text.lines().map(|line| printable(line) + "\n").collect()
}

/// Escapes the control characters that JSON allows in strings, preserving the value.
fn printable_json(json: &str) -> String {
    escape_controls(json, |c| if c == '\n' { c.into() } else { format!("\\u{:04x}", u32::from(c)) })
}

/// Formats a value as YAML. Falls back to JSON, which is valid YAML, if a string needs escaping.
pub(super) fn format_yaml(value: &Value) -> Result<String> {
    let text = serde_saphyr::to_string(value)?;
    Ok(match text.contains(|c| c != '\n' && is_terminal_control(c)) {
        true => printable_json(&format!("{value:#}\n")),
        false => text,
    })
}

/// Formats a table with headers; empty if there are no rows.
pub(super) fn columns<const N: usize>(
    heads: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let cells = |row: [String; N]| row.iter().map(|cell| printable(cell)).collect();
    let rows: Vec<Vec<String>> = rows.into_iter().map(cells).collect();
    if rows.is_empty() {
        String::new()
    } else {
        table::format_table(&heads.map(str::to_owned), &rows)
    }
}

/// `Label:   value`, one to a line.
pub(super) fn facts<'a>(facts: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let line = |(label, value): (&str, String)| {
        format!("{:<14} {}\n", format!("{label}:"), printable(&value))
    };
    facts.into_iter().map(line).collect()
}

/// The parts that are not empty, with a blank line between them.
pub(super) fn join_sections(parts: impl IntoIterator<Item = String>) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Cuts the middle out of a name or topic that would not fit on a line.
pub(super) fn abbreviated(text: &str) -> String {
    const KEPT: usize = 40;
    let (head, tail) = (text.char_indices().nth(KEPT), text.char_indices().nth_back(KEPT - 1));
    match head.zip(tail).filter(|((head, _), (tail, _))| head < tail) {
        Some(((head, _), (tail, _))) => format!("{}…{}", &text[..head], &text[tail..]),
        None => text.to_owned(),
    }
}

pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Unix seconds as `in 3d` or `5m ago`.
pub(super) fn relative(at: i64) -> String {
    match at.saturating_sub(Timestamp::now().as_second()) {
        ahead @ 1.. => format!("in {}", table::format_duration(ahead.unsigned_abs())),
        past => format!("{} ago", table::format_duration(past.unsigned_abs())),
    }
}

/// The default name of an archive.
pub(super) fn default_file_name(cluster: &str, ending: &str) -> std::path::PathBuf {
    format!("{cluster}-{}.{ending}", Timestamp::now().strftime("%Y%m%dT%H%M%SZ")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "ä\u{1b}[2J\n\u{9b}\u{202e}";

    #[test]
    fn a_shortened_long_name_keeps_its_start_and_end() {
        let ends = "ä".repeat(40);
        assert_eq!(abbreviated(&ends.repeat(2)), ends.repeat(2));
        assert_eq!(
            abbreviated(&format!("{ends}{}{ends}", "x".repeat(60_000))),
            format!("{ends}…{ends}")
        );
    }

    #[test]
    fn client_text_cannot_inject_terminal_control_sequences() {
        assert_eq!(columns(["ID"], [[HOSTILE.into()]]), "ID\nä\\u{1b}[2J\\n\\u{9b}\\u{202e}\n");
        let json = printable_json(&Value::from(HOSTILE).to_string());
        assert!(!json.contains(is_terminal_control), "{json:?}");
        assert_eq!(serde_json::from_str::<Value>(&json).unwrap(), HOSTILE);
    }

    #[test]
    fn a_devices_field_names_stay_the_same_in_yaml() {
        for name in [HOSTILE, "\u{202e}", "a: #b", "null", "010"] {
            let value = serde_json::json!({"required": [name], "properties": {name: {}}});
            let text = format_yaml(&value).unwrap();
            assert!(!text.replace('\n', "").contains(is_terminal_control), "{text:?}");
            assert_eq!(serde_saphyr::from_str::<Value>(&text).unwrap(), value);
        }
        // Kubernetes reads YAML 1.1, where these words are booleans.
        assert!(
            !format_yaml(&serde_json::json!({"y": 1, "on": 2}))
                .unwrap()
                .lines()
                .any(|line| { line.starts_with(['y', 'o']) })
        );
    }

    #[test]
    fn the_longest_identifier_does_not_widen_other_rows() {
        let text = columns(["ID", "N"], [["\n".repeat(65_535), "1".into()]]);
        assert!(text.lines().next().unwrap().len() < 200);
    }
}
