//! SQL statement templates, whose placeholders become bound parameters.
//!
//! The statement text is fixed when the rule is compiled, so messages cannot inject SQL.

use std::sync::Arc;

use broker_sql::{EvalError, Part, Query, ROW_INDEX, ROW_KEY, Row, Template, Value};

use crate::templates::{KeyError, compile_template, require};

const KEY: &str = "statement";
/// PostgreSQL's maximum number of columns per table.
const PARAMETERS_MAX: usize = 1_600;
/// Other statements would end the batch's transaction or change the connection.
const VERBS: [&str; 9] =
    ["INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE", "UPSERT", "WITH", "SELECT", "CALL"];
const ONLY_VALUES: &str =
    "placeholders can only be used for values: write table and column names literally";
const OWN_PARAMETER: &str = "write ${name} for a value, not $1 or ?";
const SHARED_ID: &str = "the rows of a FOREACH share their ${id}, so only one of them would be \
    kept: use ${row_key} as the table's key, or add ${row_index} to it; if the key is already \
    unique per row, select id under another name";

/// One execution of a statement.
#[derive(Clone, Debug, PartialEq)]
pub struct SqlRequest {
    /// One statement without comments. Parameters are `?` for MySQL, otherwise `$1`, `$2` and so
    /// on, each used once and in order.
    pub statement: Arc<str>,
    /// The values. A missing one is [`Value::Undefined`].
    pub parameters: Vec<Value>,
}

#[derive(Clone, Debug)]
pub(crate) struct Statement {
    pub(crate) text: Arc<str>,
    parameters: Vec<Template>,
}

impl Statement {
    pub(crate) fn compile(query: &Query, source: &str, is_mysql: bool) -> Result<Self, KeyError> {
        compile_template(query, KEY, source)?;
        let mut scanner = Scanner {
            is_mysql,
            remaining: source,
            text: String::new(),
            parameters: Vec::new(),
            has_ended: false,
        };
        while let Some(first) = scanner.remaining.chars().next() {
            let before = &source[..source.len() - scanner.remaining.len()];
            scanner.scan_token(first).map_err(|advice| {
                let line = before.split('\n').count();
                let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
                KeyError::new(KEY, format_args!("line {line}, column {column}: {advice}"))
            })?;
        }
        let text = scanner.text.trim();
        let verb = text.split(|c| !is_word_char(c)).next().unwrap_or_default();
        let is_known = VERBS.iter().any(|known| known.eq_ignore_ascii_case(verb));
        require(is_known, KEY, format_args!("must start with one of {}", VERBS.join(", ")))?;
        let fits = scanner.parameters.len() <= PARAMETERS_MAX;
        require(fits, KEY, format_args!("use at most {PARAMETERS_MAX} placeholders"))?;
        let parameters = scanner.parameters.iter().map(|text| compile_template(query, KEY, text));
        let this = Self { text: text.into(), parameters: parameters.collect::<Result<_, _>>()? };
        let repeats_key = query.rows_share_id()
            && this.binds("id")
            && !this.binds(ROW_INDEX)
            && !this.binds(ROW_KEY);
        require(!(repeats_key && hides_conflicts(text)), KEY, SHARED_ID)?;
        Ok(this)
    }

    fn binds(&self, name: &str) -> bool {
        let mut parts = self.parameters.iter().flat_map(Template::parts);
        parts.any(|part| matches!(part, Part::Field(path) if path.to_string() == name))
    }

    pub(crate) fn render(&self, row: &Row) -> Result<SqlRequest, EvalError> {
        let mut parameters = Vec::with_capacity(self.parameters.len());
        for template in &self.parameters {
            parameters.push(match template.sole_field() {
                Some(path) => row.get(path)?,
                None => template.render(row)?.into(),
            });
        }
        Ok(SqlRequest { statement: self.text.clone(), parameters })
    }
}

/// Whether the statement suppresses duplicate-key errors on a key that may be a single column.
fn hides_conflicts(statement: &str) -> bool {
    let code = statement.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_uppercase();
    if let Some((_, after)) = code.split_once("ON CONFLICT") {
        let key = after.trim_start().strip_prefix('(').and_then(|key| key.split_once(')'));
        return key.is_none_or(|(columns, _)| !columns.contains(','));
    }
    code.contains("ON DUPLICATE KEY")
        || ["INSERT IGNORE", "REPLACE", "UPSERT"].iter().any(|verb| code.starts_with(verb))
}

/// A minimal SQL lexer that separates code from strings, quoted identifiers and comments.
struct Scanner<'a> {
    is_mysql: bool,
    remaining: &'a str,
    text: String,
    /// The template of each parameter.
    parameters: Vec<String>,
    /// Whether a `;` has been seen.
    has_ended: bool,
}

/// The error describes the fix.
type Scanned = Result<(), &'static str>;

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The length of the placeholder at the start of `text`.
fn placeholder_bytes(text: &str) -> Option<usize> {
    Some(text.strip_prefix("${")?.find('}')? + "${}".len())
}

impl<'a> Scanner<'a> {
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.remaining.split_at(bytes);
        self.remaining = rest;
        taken
    }

    fn copy(&mut self, bytes: usize) {
        let taken = self.take(bytes);
        self.text.push_str(taken);
    }

    fn scan_token(&mut self, first: char) -> Scanned {
        if let Some(bytes) = self.comment_bytes()? {
            self.take(bytes);
            self.text.push(' ');
            return Ok(());
        }
        match first {
            ';' => {
                self.take(1);
                self.has_ended = true;
            }
            _ if self.has_ended && !first.is_whitespace() => {
                return Err("write one statement per action");
            }
            '\0' => return Err("remove the NUL character"),
            '\'' | '"' | '`' => self.scan_quoted(first)?,
            '$' => self.scan_dollar()?,
            '?' if self.is_mysql => return Err(OWN_PARAMETER),
            _ => self.copy(first.len_utf8()),
        }
        Ok(())
    }

    fn comment_bytes(&self) -> Result<Option<usize>, &'static str> {
        let rest = self.remaining;
        let is_line = match rest.strip_prefix("--") {
            Some(after) => !self.is_mysql || after.chars().next().is_none_or(char::is_whitespace),
            None => self.is_mysql && rest.starts_with('#'),
        };
        if is_line {
            return Ok(Some(rest.find('\n').unwrap_or(rest.len())));
        }
        if !rest.starts_with("/*") {
            return Ok(None);
        }
        if self.is_mysql && (rest.starts_with("/*!") || rest.starts_with("/*M!")) {
            return Err("executable comments are not supported: write the code directly");
        }
        let (mut at, mut depth) = (2, 1);
        while depth > 0 {
            (at, depth) = match rest.as_bytes().get(at..at + 2).ok_or("close this comment")? {
                b"*/" => (at + 2, depth - 1),
                b"/*" if !self.is_mysql => (at + 2, depth + 1),
                _ => (at + 1, depth),
            };
        }
        Ok(Some(at))
    }

    /// Scans a placeholder, part of an identifier, or PostgreSQL's `$tag$…$tag$`.
    fn scan_dollar(&mut self) -> Scanned {
        if let Some(bytes) = placeholder_bytes(self.remaining) {
            let template = self.take(bytes);
            let is_name = |c| is_word_char(c) || matches!(c, '.' | '$');
            let word = self.text.split_whitespace().next_back().unwrap_or_default();
            let is_table = ["INTO", "UPDATE"].iter().any(|w| w.eq_ignore_ascii_case(word));
            if is_table || self.text.ends_with(is_name) || self.remaining.starts_with(is_name) {
                return Err(ONLY_VALUES);
            }
            self.bind(template.to_owned());
        } else if self.text.ends_with(is_word_char) {
            self.copy(1);
        } else {
            let after = self.remaining[1..].trim_start_matches(is_word_char).strip_prefix('$');
            let after = after.filter(|_| !self.is_mysql).ok_or(OWN_PARAMETER)?;
            let tag = &self.remaining[..self.remaining.len() - after.len()];
            let bytes = after.find(tag).ok_or("close this quote")?;
            if after[..bytes].contains("${") {
                return Err("use single quotes around a string with placeholders");
            }
            self.copy(bytes + 2 * tag.len());
        }
        Ok(())
    }

    /// Scans a string or quoted identifier. A string with placeholders becomes a single parameter.
    fn scan_quoted(&mut self, quote: char) -> Scanned {
        let is_string = quote == '\'' || (quote == '"' && self.is_mysql);
        let prefix = self.text.rsplit(|c| !is_word_char(c)).next().unwrap_or_default();
        let has_escapes = is_string && (self.is_mysql || prefix.eq_ignore_ascii_case("e"));
        let (mut content, mut rest) = (String::new(), &self.remaining[1..]);
        loop {
            let mut chars = rest.chars();
            let bytes = match (chars.next().ok_or("close this quote")?, chars.next()) {
                (c, next) if c == quote => {
                    rest = &rest[1..];
                    if next != Some(quote) {
                        break;
                    }
                    1
                }
                ('\\', Some(next)) if has_escapes => 1 + next.len_utf8(),
                (c, _) => placeholder_bytes(rest).unwrap_or(c.len_utf8()),
            };
            content.push_str(&rest[..bytes]);
            rest = &rest[bytes..];
        }
        if !content.contains("${") {
            self.copy(self.remaining.len() - rest.len());
        } else if !is_string {
            return Err(ONLY_VALUES);
        } else if !prefix.is_empty() || (has_escapes && content.contains('\\')) {
            return Err("a string with placeholders must not have a prefix or backslashes");
        } else {
            self.remaining = rest;
            self.bind(content);
            if rest.starts_with(is_word_char) {
                self.text.push(' ');
            }
        }
        Ok(())
    }

    fn bind(&mut self, template: String) {
        self.parameters.push(template);
        if self.is_mysql {
            self.text.push('?');
        } else {
            self.text.push_str(&format!("${}", self.parameters.len()));
        }
    }
}
