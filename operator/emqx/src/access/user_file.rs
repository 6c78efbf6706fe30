//! Parses a file of users, in CSV or JSON.

use std::collections::BTreeMap;

use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};
use operator_migration::{Error, Location};
use serde_json::Value;

/// A user's fields by name.
pub(super) type Row = (BTreeMap<String, Vec<u8>>, Location);

pub(crate) fn is_user_file(text: &str) -> bool {
    let header = text
        .lines()
        .find(|line| !line.trim().is_empty() && !line.starts_with("sep="))
        .unwrap_or_default();
    let mut columns = header.split([',', ';', '\t']).map(|name| name.trim().trim_matches('"'));
    columns.any(|name| name.eq_ignore_ascii_case("user_id"))
        || text.trim_start().starts_with('[') && text.contains("\"user_id\"")
}

pub(super) fn parse_user_file(name: &str, text: &str) -> Result<Vec<Row>, Error> {
    let file = Location::of_file(name);
    if let Some(line) = text.lines().position(|line| line.contains(UNREADABLE)) {
        return Err(file.plus_lines(line + 1).error(UNREADABLE_ADVICE));
    }
    if text.trim_start().starts_with('[') {
        let invalid = |error: serde_json::Error| {
            file.plus_lines(error.line()).error("this is not a JSON array of users")
        };
        let users: Vec<BTreeMap<String, Value>> = serde_json::from_str(text).map_err(invalid)?;
        let mut lines = (1..)
            .zip(text.lines())
            .flat_map(|(number, line)| line.matches("\"user_id\"").map(move |_| number));
        let bytes = |value: Value| {
            value.as_str().map_or_else(|| value.to_string(), str::to_owned).into_bytes()
        };
        let row = |user: BTreeMap<_, Value>| {
            user.into_iter()
                .filter(|(_, it)| !it.is_null())
                .map(|(key, value)| (key, bytes(value)))
                .collect()
        };
        return Ok(users
            .into_iter()
            .map(|user| (row(user), file.plus_lines(lines.next().unwrap_or(0))))
            .collect());
    }
    // Each part of a concatenated file may start with byte-order marks.
    let text = text.replace("\r\n", "\n");
    let lines = text.split(['\r', '\n']).map(|line| line.trim_start_matches('\u{FEFF}'));
    read_csv(&file, &Vec::from_iter(lines).join("\n"))
}

fn read_csv(file: &Location, text: &str) -> Result<Vec<Row>, Error> {
    // Spreadsheets may name the separator in a line of its own.
    let text = text
        .strip_prefix("sep=")
        .map_or(text, |rest| &rest[rest.find('\n').unwrap_or(rest.len())..]);
    let header = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    let separator = header.bytes().find(|byte| b",;\t".contains(byte)).unwrap_or(b',');
    let lines = || (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty());
    // The reader would drop a stray quote, or continue its field on the next lines.
    if let Some((number, _)) = lines().find(|(_, line)| has_stray_quote(line, separator.into())) {
        return Err(file.plus_lines(number).error("a field starts with a quote that does not enclose it: put the field in quotes on one line, and double each quote in it"));
    }
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .trim(csv::Trim::All)
        .flexible(true)
        .from_reader(text.as_bytes());
    let invalid = |_| file.error("this is not a CSV file");
    let names =
        Vec::from_iter(reader.headers().map_err(invalid)?.iter().map(str::to_ascii_lowercase));
    let mut rows = Vec::new();
    for (record, (number, line)) in reader.records().zip(lines().skip(1)) {
        let (record, at) = (record.map_err(invalid)?, file.plus_lines(number));
        if record.iter().skip(names.len()).any(|field| !field.is_empty()) {
            return Err(at.error("this record has more fields than the header: quote those that contain the separator"));
        }
        // Concatenated files repeat the header, which would be a user with a known password.
        if is_user_file(&line.replace('\u{FEFF}', ""))
            && line.to_ascii_lowercase().contains("password")
        {
            if record.iter().map(str::to_ascii_lowercase).ne(names.iter().cloned()) {
                return Err(at.error("this is a second header with other columns: give its users their own file, and pass it with --users"));
            }
        } else if record.iter().any(|field| !field.is_empty()) {
            rows.push((names.iter().cloned().zip(record.iter().map(Into::into)).collect(), at));
        }
    }
    Ok(rows)
}

/// Whether a field starts with a quote, but is not enclosed in quotes.
fn has_stray_quote(line: &str, separator: char) -> bool {
    let mut is_open = false;
    for part in line.split(separator) {
        let Some(inner) = (if is_open { Some(part) } else { part.strip_prefix('"') }) else {
            continue;
        };
        let inner = inner.replace("\"\"", "");
        is_open = match inner.split_once('"') {
            Some((_, after)) if !after.trim().is_empty() => return true,
            end => end.is_none(),
        };
    }
    is_open
}
