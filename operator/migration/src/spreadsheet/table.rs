//! Reads a CSV file as spreadsheet programs save it.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

const SEPARATORS: [char; 4] = ['|', '\t', ';', ','];
/// The header is among this many rows that are not blank.
const HEADER_WITHIN: usize = 10;
/// The significant digits of a number in a spreadsheet program.
const DIGITS_KEPT: usize = 15;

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

/// The parts of the text that are not in quotes.
fn unquoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('"').step_by(2)
}

/// The cells of a line, with their quotes.
fn cells(line: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    line.split(move |it| {
        is_quoted ^= it == '"';
        it == separator && !is_quoted
    })
}

/// The number of cells with a letter or digit.
pub(super) fn filled<'a>(cells: impl IntoIterator<Item = &'a str>) -> usize {
    cells.into_iter().filter(|it| it.contains(char::is_alphanumeric)).count()
}

/// The header and the rows below it, split at the separator that is most frequent in the header.
///
/// The header is the first row with a cell that `is_header`, if only narrower rows such as a title
/// are above it. Otherwise it is the first row.
pub(super) fn rows(text: &str, is_header: impl Fn(&str) -> bool) -> Result<Vec<Row>, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // Excel may name the separator in a first line that it does not show.
    let declared =
        text.strip_prefix("sep=").and_then(|it| it.split_once('\n')).filter(|it| it.0.len() == 1);
    let lines = Vec::from_iter(declared.map_or(&*text, |it| it.1).split_inclusive('\n'));
    let separator_of = |line: &str| {
        let count = |separator: &char| unquoted(line).flat_map(|it| it.matches(*separator)).count();
        let declared = declared.and_then(|it| it.0.chars().next());
        declared.or(SEPARATORS.into_iter().max_by_key(count)).unwrap_or(',')
    };
    let mut first = (0..lines.len()).filter(|at| filled([lines[*at]]) > 0).take(HEADER_WITHIN);
    let named =
        first.clone().find(|at| cells(lines[*at], separator_of(lines[*at])).any(&is_header));
    let has_titles = |at: &usize| {
        let width = |line: &str| filled(cells(line, separator_of(lines[*at])));
        lines[..*at].iter().all(|line| width(line) < width(lines[*at]).max(2))
    };
    let Some(mut number) = named.filter(has_titles).or(first.next()) else { return Ok(Vec::new()) };
    let (separator, mut text) = (separator_of(lines[number]), lines[number..].concat());
    // A space after each separator of the header belongs to the separator.
    let spaced = format!("{separator} ");
    if unquoted(lines[number])
        .all(|it| it.matches(separator).count() == it.matches(&spaced).count())
    {
        let parts = text.split('"').enumerate().map(|(at, part)| match at % 2 {
            0 => part.replace(&spaced, &spaced[..1]),
            _ => part.to_owned(),
        });
        text = Vec::from_iter(parts).join("\"");
    }
    let (mut builder, mut rows) = (csv::ReaderBuilder::new(), Vec::new());
    builder.delimiter(separator as u8).has_headers(false).flexible(true);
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

/// The first row with a number that was rounded to 15 digits, as in `89440000123456700000`. One
/// number can end in zeros by chance, so all the long numbers of the column must.
pub(super) fn first_truncated(rows: &[Row], column: usize) -> Option<usize> {
    let mut tails = rows.iter().filter_map(|(number, cells)| {
        let cell = cells.get(column)?.trim();
        let is_number = cell.bytes().all(|it| it.is_ascii_digit()) && !cell.starts_with('0');
        (is_number && cell.len() > DIGITS_KEPT).then(|| (*number, &cell[DIGITS_KEPT..]))
    });
    let is_truncated = tails.clone().all(|(_, tail)| tail.bytes().all(|it| it == b'0'));
    tails.next().filter(|_| is_truncated).map(|it| it.0)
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
