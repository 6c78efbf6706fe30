//! Reads an exported Mnesia table: a `disk_log` of terms in Erlang's external format. Libraries for
//! that format trust the declared lengths, and recurse without a limit.

use super::{DEPTH_MAX, Term};

const FILE_MAGIC: &[u8] = b"\x01\x02\x03\x04cXM";
const ITEM_MAGIC: &[u8] = b"bWLA";
/// An item of this size has an MD5 digest of its size before the term.
const LARGE_ITEM_BYTES: usize = 65_528;
const VERSION: u8 = 131;

/// A term needs up to 32 times more memory than its encoding.
const TERMS_PER_ITEM_MAX: usize = 1 << 20;
const TERMS_MAX: usize = 32 << 20;

/// The remaining bytes, and how many more terms may be read.
struct Reader<'a>(&'a [u8], usize);

/// The rows of a table, each without the leading table name.
///
/// # Errors
/// The offset of the first item that is damaged or exceeds the limits.
pub fn table_rows(bytes: &[u8], table: &str) -> Result<Vec<Vec<Term>>, usize> {
    let mut file = Reader(
        bytes.strip_prefix(FILE_MAGIC).and_then(|rest| rest.get(1..)).ok_or(0_usize)?,
        TERMS_MAX,
    );
    let mut rows = Vec::new();
    while !file.0.is_empty() {
        let offset = bytes.len() - file.0.len();
        if let Term::Tuple(mut row) = file.read_item().ok_or(offset)?
            && row.first().and_then(Term::text) == Some(table)
        {
            rows.push(row.split_off(1));
        }
    }
    Ok(rows)
}

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    /// A big-endian number of that many bytes.
    fn read_number(&mut self, bytes: usize) -> Option<usize> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Bytes after their length, which has that many bytes.
    fn read_prefixed(&mut self, bytes: usize) -> Option<&'a [u8]> {
        let length = self.read_number(bytes)?;
        self.take(length)
    }

    fn read_item(&mut self) -> Option<Term> {
        let length = self.read_number(4)?;
        (self.take(4)? == ITEM_MAGIC).then_some(())?;
        self.take(if length >= LARGE_ITEM_BYTES { 16 } else { 0 })?;
        let room = self.1.min(TERMS_PER_ITEM_MAX);
        let mut item = Reader(self.take(length)?.strip_prefix(&[VERSION])?, room);
        let term = item.read_term(0);
        self.1 -= room - item.1;
        term
    }

    fn read_terms(&mut self, length_bytes: usize, depth: usize) -> Option<Vec<Term>> {
        (0..self.read_number(length_bytes)?).map(|_| self.read_term(depth + 1)).collect()
    }

    /// Skips a node's name and the bytes after it.
    fn skip_node_term(&mut self, bytes: usize, depth: usize) -> Option<Term> {
        self.read_term(depth + 1)?;
        self.take(bytes).map(|_| Term::Other)
    }

    /// Source: the External Term Format chapter of the ERTS User's Guide.
    fn read_term(&mut self, depth: usize) -> Option<Term> {
        let atom = |bytes: &[u8]| Term::Atom(String::from_utf8_lossy(bytes).into());
        self.1 = self.1.checked_sub(1)?;
        Some(match self.take(1).filter(|_| depth <= DEPTH_MAX)?[0] {
            97 => Term::Integer(self.read_number(1)? as i64),
            98 => Term::Integer((self.read_number(4)? as i32).into()),
            110 => {
                let (length, is_negative) = (self.read_number(1)?, self.read_number(1)? == 1);
                let mut digits = self.take(length)?.iter().rev();
                let value = digits.try_fold(0_i64, |sum, digit| {
                    sum.checked_mul(256)?.checked_add((*digit).into())
                });
                value.map_or(Term::Other, |value| {
                    Term::Integer(if is_negative { -value } else { value })
                })
            }
            100 | 118 => atom(self.read_prefixed(2)?),
            115 | 119 => atom(self.read_prefixed(1)?),
            104 => Term::Tuple(self.read_terms(1, depth)?),
            105 => Term::Tuple(self.read_terms(4, depth)?),
            106 => Term::List(Vec::new()),
            107 => Term::Bytes(self.read_prefixed(2)?.to_vec()),
            108 => {
                let items = self.read_terms(4, depth)?;
                self.read_term(depth + 1).map(|_tail| Term::List(items))?
            }
            109 => Term::Bytes(self.read_prefixed(4)?.to_vec()),
            116 => {
                let entries = (0..self.read_number(4)?)
                    .map(|_| Some((self.read_term(depth + 1)?, self.read_term(depth + 1)?)));
                Term::Map(entries.collect::<Option<_>>()?)
            }
            // A float, a process, a port and a reference.
            70 => self.take(8).map(|_| Term::Other)?,
            88 | 120 => self.skip_node_term(12, depth)?,
            89 => self.skip_node_term(8, depth)?,
            90 => {
                self.read_number(2).and_then(|words| self.skip_node_term(4 + 4 * words, depth))?
            }
            // A function, whose length includes itself, and an exported one.
            112 => self
                .read_number(4)?
                .checked_sub(4)
                .and_then(|length| self.take(length))
                .map(|_| Term::Other)?,
            113 => {
                (0..3).try_fold(Term::Other, |other, _| self.read_term(depth + 1).map(|_| other))?
            }
            _ => return None,
        })
    }
}
