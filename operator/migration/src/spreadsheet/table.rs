//! Reads a CSV file as spreadsheet programs save it.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

const SEPARATORS: [u8; 4] = *b"|\t;,";

/// A row that is not blank, with its number in a spreadsheet program.
pub(super) type Row = (usize, Vec<String>);

/// Decodes a file. Also returns a note if its encoding is a guess.
pub(super) fn decode(
    bytes: &[u8],
    label: Option<&str>,
) -> Result<(String, Option<String>), String> {
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err("this is a workbook: save it as CSV".to_owned());
    }
    let encoding = match (label, bytes) {
        (Some(label), _) => Encoding::for_label(label.as_bytes())
            .ok_or_else(|| format!("unknown encoding {label:?}"))?,
        (None, [_, 0, ..]) => UTF_16LE,
        (None, [0, ..]) => UTF_16BE,
        (None, _) if str::from_utf8(bytes).is_ok() => UTF_8,
        (None, _) => WINDOWS_1252,
    };
    let (text, used, is_malformed) = encoding.decode(bytes);
    if is_malformed {
        let line =
            text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default().split('\n').count();
        return Err(format!("line {line} is not valid {}: set --encoding", used.name()));
    }
    let note =
        "the file is not UTF-8, and was read as windows-1252. If names look wrong, set --encoding";
    Ok((text.into_owned(), (used == WINDOWS_1252 && label.is_none()).then(|| note.to_owned())))
}

/// Splits a file at the separator that is most frequent in its header.
pub(super) fn rows(text: &str) -> Result<Vec<Row>, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // Excel may name the separator in a first line that it does not show.
    let declared =
        text.strip_prefix("sep=").and_then(|it| it.split_once('\n')).filter(|it| it.0.len() == 1);
    let text = declared.map_or(&*text, |it| it.1);
    let header = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    let count = |separator: &u8| {
        header.split('"').step_by(2).flat_map(str::bytes).filter(|it| it == separator).count()
    };
    let separator =
        declared.map(|it| it.0.as_bytes()[0]).or(SEPARATORS.into_iter().max_by_key(count));
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(separator.unwrap_or(b',')).has_headers(false).flexible(true);
    let (mut rows, mut number) = (Vec::new(), 0);
    for record in builder.from_reader(text.as_bytes()).records() {
        let record = record.map_err(|error| error.to_string())?;
        // The reader skips empty lines, which a spreadsheet shows as rows.
        let start = record.position().map_or(0, |it| it.byte() as usize);
        number += 1 + text.as_bytes()[start..].iter().take_while(|it| **it == b'\n').count();
        if record.iter().any(|cell| !cell.trim().is_empty()) {
            rows.push((number, record.iter().map(str::to_owned).collect()));
        }
    }
    Ok(rows)
}

/// A cell's text, without padding and without the `="…"` that preserves leading zeros.
pub(super) fn text(cell: &str) -> &str {
    let cell =
        cell.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}'));
    cell.strip_prefix("=\"").and_then(|it| it.strip_suffix('"')).unwrap_or(cell)
}

/// Whether a spreadsheet program has rounded a long number, as in `1.23457E+11`.
pub(super) fn is_rounded(text: &str) -> bool {
    let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit());
    text.to_ascii_uppercase().split_once("E+").is_some_and(|(mantissa, exponent)| {
        is_digits(exponent) && mantissa.splitn(2, ['.', ',']).all(is_digits)
    })
}

/// Checks a row against the header, which has `count` cells.
pub(super) fn check_shape(cells: &[String], count: usize) -> Result<(), String> {
    if cells
        .iter()
        .any(|it| it.contains('\n') && it.lines().count() > 1 && it.contains([',', ';', '\t', '|']))
    {
        return Err("a quoted cell continues on the next line: add the closing quote, or remove the line break".to_owned());
    } else if cells.iter().skip(count).any(|it| !text(it).is_empty()) {
        return Err(format!(
            "it has {} cells, but the header has {count}: put text that contains the separator in quotes",
            cells.len()
        ));
    }
    Ok(())
}
