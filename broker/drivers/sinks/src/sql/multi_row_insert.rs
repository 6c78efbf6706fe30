//! Rewrites a single-row `INSERT` as a multi-row `INSERT`. Pure.
//!
//! Only the plain form is recognised. Any other statement runs once per row.

use std::fmt::Write as _;

/// `head (row) tail`, where only the row has parameters.
pub(super) struct Insert<'a> {
    head: &'a str,
    /// The row's text, in pieces. The number of a PostgreSQL parameter may follow each.
    row: Vec<(&'a str, Option<usize>)>,
    tail: &'a str,
}

impl<'a> Insert<'a> {
    pub(super) fn parse(statement: &'a str) -> Option<Self> {
        let code = mask_quoted(statement)?;
        let is_in_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let words: Vec<_> =
            code.split(|c| !is_in_word(c)).filter(|word| !word.is_empty()).collect();
        // A subquery must see the earlier rows, and PostgreSQL updates a row once in a statement.
        if words.first() != Some(&"INSERT")
            || words.contains(&"SELECT")
            || words.windows(2).any(|pair| pair == ["DO", "UPDATE"])
        {
            return None;
        }
        let start = code.match_indices("VALUES").find_map(|(at, word)| {
            let rest = code[at + word.len()..].trim_start();
            let is_keyword = code[..at].ends_with(|c: char| c == ')' || c.is_whitespace());
            (is_keyword && rest.starts_with('(')).then_some(code.len() - rest.len())
        })?;
        let mut depth = 0;
        let length = code[start..].find(|c| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            depth == 0
        })?;
        let end = start + length + 1;
        let next = code[end..].split_whitespace().next();
        if !matches!(next, None | Some(";" | "ON" | "AS"))
            || [&code[..start], &code[end..]].iter().any(|part| part.contains(['$', '?']))
        {
            return None;
        }
        let (mut row, mut from) = (Vec::new(), start);
        for (at, _) in code.match_indices('$') {
            if code[..at].ends_with(is_in_word) {
                return None;
            }
            let digits = code[at + 1..].split(|c: char| !c.is_ascii_digit()).next()?;
            row.push((&statement[from..=at], Some(digits.parse::<u16>().ok()?.into())));
            from = at + 1 + digits.len();
        }
        row.push((&statement[from..end], None));
        Some(Self { head: &statement[..start], row, tail: &statement[end..] })
    }

    /// The statement for `rows` rows of `width` parameters.
    pub(super) fn render_for_rows(&self, rows: usize, width: usize) -> String {
        let mut statement = self.head.to_owned();
        for index in 0..rows {
            if index > 0 {
                statement.push(',');
            }
            for (text, number) in &self.row {
                statement.push_str(text);
                if let Some(number) = number {
                    let _ = write!(statement, "{}", index * width + number);
                }
            }
        }
        statement + self.tail
    }
}

/// The statement in upper case, with `_` for each byte that is quoted or not ASCII. `None` if it has
/// comments or escapes, whose rules depend on the server.
fn mask_quoted(statement: &str) -> Option<String> {
    let mut open = None;
    let mask = |byte: u8| {
        match open {
            Some(quote) if quote == byte => open = None,
            None if b"'\"`".contains(&byte) => open = Some(byte),
            None if byte.is_ascii() => return char::from(byte.to_ascii_uppercase()),
            _ => {}
        }
        '_'
    };
    let code: String = statement.bytes().map(mask).collect();
    let has_comment = ["--", "/*", "#"].iter().any(|mark| code.contains(mark));
    (!has_comment && !statement.contains('\\')).then_some(code)
}
