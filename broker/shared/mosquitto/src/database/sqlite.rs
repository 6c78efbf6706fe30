//! Reads whole tables of an SQLite file and its write-ahead log. Pure.
//!
//! Source: SQLite's "Database File Format", sections 1.3, 1.6, 2.1 and 4.1. Indexes, tables without
//! rowid and UTF-16 are not read: Mosquitto's plugin needs none of them.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use super::chunk::Fields;

pub(super) const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The file's header, which precedes the content of page 1.
const HEADER_BYTES: usize = 100;
/// The root page of the schema table.
const SCHEMA_PAGE: u32 = 1;
const INTERIOR_PAGE: u8 = 5;
const LEAF_PAGE: u8 = 13;
/// The minimum usable size of a page.
const USABLE_BYTES_MIN: usize = 480;
/// The WAL magic number. If the lowest bit is set, checksums use big-endian words.
const LOG_MAGIC: u32 = 0x377F_0682;
const LOG_HEADER_BYTES: usize = 32;
const FRAME_HEADER_BYTES: usize = 24;

#[derive(Clone, Copy)]
enum Value<'a> {
    Null,
    Integer(i64),
    Real(f64),
    /// A text or a blob.
    Bytes(&'a [u8]),
}

/// One row of a table. A column that it lacks is NULL.
pub(super) struct Row<'a> {
    columns: &'a [String],
    values: Vec<Value<'a>>,
}

impl<'a> Row<'a> {
    fn value(&self, column: &str) -> Value<'a> {
        let at = self.columns.iter().position(|name| name == column);
        at.and_then(|at| self.values.get(at).copied()).unwrap_or(Value::Null)
    }

    /// Returns 0 for a non-integer value.
    pub(super) fn integer(&self, column: &str) -> i64 {
        if let Value::Integer(number) = self.value(column) { number } else { 0 }
    }

    /// Empty for NULL. SQLite stores a text such as `17` as a number, unless the column's type is TEXT.
    pub(super) fn bytes(&self, column: &str) -> Cow<'a, [u8]> {
        match self.value(column) {
            Value::Null => Cow::default(),
            Value::Integer(number) => number.to_string().into_bytes().into(),
            Value::Real(number) => number.to_string().into_bytes().into(),
            Value::Bytes(bytes) => bytes.into(),
        }
    }

    /// `None` unless the value is stored as text without U+0000, or NULL.
    pub(super) fn text(&self, column: &str) -> Option<&'a str> {
        match self.value(column) {
            Value::Null => Some(""),
            Value::Bytes(bytes) => {
                std::str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
            }
            Value::Integer(_) | Value::Real(_) => None,
        }
    }
}

/// An SQLite database. Methods return `None` if the file is corrupt.
pub(super) struct File<'a> {
    bytes: &'a [u8],
    page_bytes: usize,
    usable_bytes: usize,
    /// The pages whose latest version is in the write-ahead log.
    wal_pages: HashMap<u32, &'a [u8]>,
}

impl<'a> File<'a> {
    pub(super) fn open(bytes: &'a [u8], log: &'a [u8]) -> Option<Self> {
        let header = bytes.get(..HEADER_BYTES)?;
        let page_bytes = match u16::from_be_bytes([header[16], header[17]]) {
            1 => 1 << 16,
            size => usize::from(size),
        };
        let usable_bytes = page_bytes.checked_sub(header[20].into())?;
        let wal_pages = committed_pages(log, page_bytes);
        (usable_bytes >= USABLE_BYTES_MIN).then_some(Self {
            bytes,
            page_bytes,
            usable_bytes,
            wal_pages,
        })
    }

    /// Visits the rows in rowid order. Returns whether the table exists.
    pub(super) fn visit_rows(&self, table: &str, mut visit: impl FnMut(&Row<'_>)) -> Option<bool> {
        let mut found = None;
        let schema = ["type", "name", "tbl_name", "rootpage", "sql"].map(String::from);
        self.scan(SCHEMA_PAGE, &schema, &mut |row| {
            if row.text("type") == Some("table") && row.text("name") == Some(table) {
                found = Some((row.integer("rootpage"), row.text("sql").and_then(columns)));
            }
        })?;
        let Some((root, columns)) = found else { return Some(false) };
        self.scan(root.try_into().ok()?, &columns?, &mut visit).map(|()| true)
    }

    /// Each page is referenced only once, so a second visit indicates a cycle.
    fn page(&self, number: u32, seen: &mut HashSet<u32>) -> Option<&'a [u8]> {
        let start = (number as usize).checked_sub(1)?.checked_mul(self.page_bytes)?;
        let page = self.wal_pages.get(&number).copied().or_else(|| self.bytes.get(start..))?;
        page.get(..self.usable_bytes).filter(|_| seen.insert(number))
    }

    fn scan(&self, root: u32, columns: &[String], visit: &mut dyn FnMut(&Row<'_>)) -> Option<()> {
        let (mut ahead, mut seen) = (vec![root], HashSet::new());
        while let Some(number) = ahead.pop() {
            let page = self.page(number, &mut seen)?;
            let mut fields = Fields(&page[if number == SCHEMA_PAGE { HEADER_BYTES } else { 0 }..]);
            let [kind, _, _, high, low, ..] = fields.array::<8>()?;
            match kind {
                INTERIOR_PAGE => ahead.push(fields.u32()?),
                LEAF_PAGE => {}
                _ => return None,
            }
            let children_at = ahead.len();
            for _ in 0..u16::from_be_bytes([high, low]) {
                let mut cell = Fields(page.get(fields.u16()?.into()..)?);
                if kind == INTERIOR_PAGE {
                    ahead.push(cell.u32()?);
                } else {
                    let record = self.record(cell, &mut seen)?;
                    visit(&Row { columns, values: values(&record)? });
                }
            }
            ahead[children_at..].reverse();
        }
        Some(())
    }

    /// The content of a leaf's cell, with the part that is on overflow pages.
    fn record(&self, mut cell: Fields<'a>, seen: &mut HashSet<u32>) -> Option<Cow<'a, [u8]>> {
        let length = usize::try_from(varint(&mut cell)?).ok()?;
        let _rowid = varint(&mut cell)?;
        let (usable, most) = (self.usable_bytes, self.usable_bytes - 35);
        if length <= most {
            return cell.take(length).map(Cow::Borrowed);
        }
        let least = (usable - 12) * 32 / 255 - 23;
        let fitted = least + (length - least) % (usable - 4);
        let mut record = cell.take(if fitted <= most { fitted } else { least })?.to_vec();
        let mut next = cell.u32()?;
        while record.len() < length {
            let mut page = Fields(self.page(next, seen)?);
            next = page.u32()?;
            record.extend_from_slice(page.take(page.0.len().min(length - record.len()))?);
        }
        Some(record.into())
    }
}

/// The column names in an unquoted `CREATE TABLE`. Trailing constraints are harmless.
fn columns(sql: &str) -> Option<Vec<String>> {
    let definitions = sql.split_once('(')?.1.split(',');
    definitions.map(|column| column.split_whitespace().next().map(str::to_owned)).collect()
}

/// Up to eight bytes of seven bits, and a ninth of eight.
fn varint(fields: &mut Fields<'_>) -> Option<u64> {
    let mut number = 0;
    for _ in 0..8 {
        let [byte] = fields.array()?;
        number = number << 7 | u64::from(byte & 0x7F);
        if byte < 0x80 {
            return Some(number);
        }
    }
    fields.array().map(|[byte]| number << 8 | u64::from(byte))
}

fn values(record: &[u8]) -> Option<Vec<Value<'_>>> {
    let header_bytes = usize::try_from(varint(&mut Fields(record))?).ok()?;
    let mut body = Fields(record);
    let mut header = Fields(body.take(header_bytes)?);
    varint(&mut header)?;
    let mut values = Vec::new();
    while !header.0.is_empty() {
        values.push(match usize::try_from(varint(&mut header)?).ok()? {
            0 => Value::Null,
            kind @ 1..=6 => {
                let bytes = body.take([1, 2, 3, 4, 6, 8][kind - 1])?;
                let sign = -i64::from(bytes[0] >> 7);
                Value::Integer(bytes.iter().fold(sign, |high, low| high << 8 | i64::from(*low)))
            }
            7 => Value::Real(f64::from_be_bytes(body.array()?)),
            8 => Value::Integer(0),
            9 => Value::Integer(1),
            10 | 11 => return None,
            kind => Value::Bytes(body.take((kind - 12) / 2)?),
        });
    }
    Some(values)
}

/// The WAL's pages up to its last commit. Stops at the first invalid frame, like SQLite.
fn committed_pages(log: &[u8], page_bytes: usize) -> HashMap<u32, &[u8]> {
    let (mut pages, mut open) = (HashMap::new(), Vec::new());
    let Some((header, frames)) = log.split_at_checked(LOG_HEADER_BYTES) else { return pages };
    let word = |bytes: &[u8], at: usize| Fields(&bytes[at..]).u32().unwrap_or_default();
    let is_big_endian = word(header, 0) == LOG_MAGIC + 1;
    let add = |sum: [u32; 2], bytes: &[u8]| {
        bytes.as_chunks::<8>().0.iter().fold(sum, |[first, second], pair| {
            let [one, other] = [word(pair, 0), word(pair, 4)]
                .map(|word| if is_big_endian { word } else { word.swap_bytes() });
            let first = first.wrapping_add(one).wrapping_add(second);
            [first, second.wrapping_add(other).wrapping_add(first)]
        })
    };
    let mut sum = add([0, 0], &header[..24]);
    for frame in frames.chunks_exact(FRAME_HEADER_BYTES + page_bytes) {
        let (head, page) = frame.split_at(FRAME_HEADER_BYTES);
        sum = add(add(sum, &head[..8]), page);
        let has_salt = head[8..16] == header[16..24];
        if !has_salt || sum != [word(head, 16), word(head, 20)] {
            break;
        }
        open.push((word(head, 0), page));
        // Only a commit frame contains the database size.
        if word(head, 4) > 0 {
            pages.extend(open.drain(..));
        }
    }
    pages
}
