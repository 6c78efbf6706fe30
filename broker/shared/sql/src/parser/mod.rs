//! Parses a statement, resolves its names, and runs static checks.

mod expression;
mod lexer;
mod name;

use mqtt_protocol::topic;

use crate::error::{closest_name, excerpt};
use crate::expression::{Access, Expression, Place};
use crate::limits::SOURCE_BYTES_MAX;
use crate::path::Step;
use crate::query::{Column, Each, Statement};
use crate::{Event, Path, SyntaxError, transform};
use lexer::{Kind, Token};

type Parsed<T> = Result<T, SyntaxError>;

/// Maximum sources after `FROM`.
const SOURCES_MAX: usize = 256;
/// Maximum entries in a column list.
const COLUMNS_MAX: usize = 512;

const KEYWORDS: [&str; 18] = [
    "select", "foreach", "do", "incase", "from", "where", "as", "case", "when", "then", "else",
    "end", "and", "or", "not", "in", "div", "mod",
];

/// Whether a statement is a rule or a transformation.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Purpose {
    #[default]
    Rule,
    Transform,
}

pub(crate) fn parse(source: &str, purpose: Purpose) -> Parsed<Statement> {
    let mut parser = Parser { source, purpose, ..Parser::default() };
    if source.len() > SOURCE_BYTES_MAX {
        return parser
            .error(0, format!("the SQL is longer than {SOURCE_BYTES_MAX} bytes; shorten it"));
    }
    parser.tokens = lexer::tokens(source)?;
    let statement = parser.statement()?;
    parser.check_fields(&statement)?;
    let names_payload = |token: &Token| token.content().eq_ignore_ascii_case("payload");
    let may_read_payload = parser.tokens.iter().any(names_payload)
        || statement.columns.iter().any(|column| matches!(column, Column::All));
    Ok(Statement { schemas: parser.schemas, may_read_payload, ..statement })
}

#[derive(Default)]
struct Parser<'a> {
    source: &'a str,
    purpose: Purpose,
    /// As [`Statement::schemas`].
    schemas: Option<Vec<String>>,
    tokens: Vec<Token<'a>>,
    next: usize,
    depth: usize,
    /// The aliases in scope.
    aliases: Vec<(Place, Path)>,
    /// The destination of the column list being parsed; `None` in a condition.
    list: Option<Place>,
    /// The index of the last alias that an expression references.
    alias_read: Option<usize>,
    is_in_where: bool,
    /// Names that must be fields. They are checked once the sources are known.
    fields: Vec<Token<'a>>,
    /// How many regular expressions and jq programs are compiled.
    compiled: usize,
}

impl<'a> Parser<'a> {
    fn peek(&self, ahead: usize) -> Token<'a> {
        let end = || Token { kind: Kind::End, text: "", at: self.end_of(self.tokens.len()) };
        self.tokens.get(self.next + ahead).copied().unwrap_or_else(end)
    }

    /// Where the first `count` tokens end.
    fn end_of(&self, count: usize) -> usize {
        self.tokens.iter().take(count).next_back().map_or(0, |last| last.at + last.text.len())
    }

    fn take(&mut self) -> Token<'a> {
        let token = self.peek(0);
        self.next += 1;
        token
    }

    fn eat(&mut self, text: &str) -> bool {
        let found = self.peek(0).is(text);
        self.next += usize::from(found);
        found
    }

    fn expect(&mut self, text: &str) -> Parsed<()> {
        if self.eat(text) { Ok(()) } else { self.expected(&format!("`{text}`")) }
    }

    fn expected<T>(&self, what: &str) -> Parsed<T> {
        let token = self.peek(0);
        let found = match token.kind {
            Kind::End => "the end".into(),
            _ if token.is("like") => "LIKE; use regex_match(), or `=~` for topics".into(),
            _ if token.is("%") => "`%`; use `mod`".into(),
            _ if token.is("is") => "IS; use is_null() or is_not_null()".into(),
            _ => format!("`{}`", excerpt(token.text)),
        };
        self.error(token.at, format!("expected {what}, found {found}"))
    }

    fn error<T>(&self, at: usize, message: impl Into<String>) -> Parsed<T> {
        Err(SyntaxError::at(self.source, at, message))
    }

    fn at_name(&self) -> bool {
        let token = self.peek(0);
        token.kind == Kind::Word && !KEYWORDS.iter().any(|keyword| token.is(keyword))
    }

    fn statement(&mut self) -> Parsed<Statement> {
        let is_rule = self.purpose == Purpose::Rule;
        let is_each = is_rule && self.eat("FOREACH");
        if !is_each && !self.eat("SELECT") {
            return self.expected(if is_rule { "`SELECT` or `FOREACH`" } else { "`SELECT`" });
        }
        let mut statement =
            Statement { columns: self.columns(Place::Columns)?, ..Statement::default() };
        if is_each {
            statement.each = Some(self.foreach_clause(statement.columns.pop())?);
        }
        self.sources(&mut statement)?;
        (self.alias_read, self.is_in_where) = (None, true);
        let start = self.peek(1).at;
        statement.condition = self.clause("WHERE")?;
        let end = self.end_of(self.next);
        statement.condition_span = statement.condition.as_ref().map_or(end..end, |_| start..end);
        let mut aliased = (1..)
            .zip(&statement.columns)
            .filter(|(_, column)| matches!(column, Column::One { aliased: true, .. }));
        statement.columns_before_where =
            self.alias_read.and_then(|slot| aliased.nth(slot)).map_or(0, |(count, _)| count);
        self.eat(";");
        if self.peek(0).kind == Kind::End {
            Ok(statement)
        } else {
            self.expected("the end of the statement")
        }
    }

    fn sources(&mut self, statement: &mut Statement) -> Parsed<()> {
        let at = self.peek(0).at;
        match (self.purpose, self.eat("FROM")) {
            (Purpose::Rule, false) => return self.expected("a comma, `AS` or `FROM`"),
            (Purpose::Rule, true) => self.source(statement)?,
            (Purpose::Transform, false) => statement.filters.push("#".to_owned()),
            (Purpose::Transform, true) => {
                return self.error(at, "remove FROM: a transformation reads the schema's topics");
            }
        }
        while self.eat(",") {
            self.source(statement)?;
        }
        Ok(())
    }

    /// Parses an optional clause that starts with `keyword`.
    fn clause(&mut self, keyword: &str) -> Parsed<Option<Expression>> {
        self.eat(keyword).then(|| self.expression()).transpose()
    }

    fn foreach_clause(&mut self, last: Option<Column>) -> Parsed<Each> {
        let Some(Column::One { value: array, name, aliased }) = last else {
            return self.error(
                self.end_of(self.next) - 1,
                "FOREACH needs an array, such as `payload.readings`",
            );
        };
        let item = if aliased { name } else { Path::named("item") };
        self.aliases.truncate(self.aliases.len() - usize::from(aliased));
        self.aliases.push((Place::Item, item.clone()));
        let with_item = self.aliases.len();
        let columns = if self.eat("DO") { self.columns(Place::Do)? } else { Vec::new() };
        self.aliases.truncate(with_item);
        let condition = self.clause("INCASE")?;
        self.aliases.pop();
        Ok(Each { array, item, columns, condition })
    }

    fn columns(&mut self, place: Place) -> Parsed<Vec<Column>> {
        self.list = Some(place);
        let mut columns = vec![self.column(place)?];
        while self.eat(",") {
            let at = self.peek(0).at;
            if columns.len() == COLUMNS_MAX {
                return self.error(at, format!("select at most {COLUMNS_MAX} columns"));
            }
            let column = self.column(place)?;
            if column.name().is_some_and(|name| overwrites_element(name, &columns)) {
                return self.error(
                    at,
                    "an index in a column's name creates a one-element array, which an earlier \
                     column already created; give each column a name with `AS`, or append with \
                     `[-0]`",
                );
            }
            columns.push(column);
        }
        self.list = None;
        Ok(columns)
    }

    fn column(&mut self, place: Place) -> Parsed<Column> {
        if self.eat("*") {
            return Ok(Column::All);
        }
        let (start, first) = (self.next, self.peek(0));
        let path = if self.at_name() || self.at_quoted_name() { Some(self.path()?) } else { None };
        let (path_end, is_bracket_next) = (self.next, self.peek(0).is("["));
        self.next = start;
        let value = self.expression()?;
        if !self.eat("AS") {
            let is_slice = matches!(&value, Expression::Access(_, all) if matches!(all[..], [Access::Slice(_)]));
            let name = match path {
                Some(path) if path_end == self.next || (is_bracket_next && is_slice) => path,
                _ if start + 1 == self.next => Path::named(&first.content()),
                _ => Path::named(&self.source[first.at..self.end_of(self.next)]),
            };
            return Ok(Column::One { value, name, aliased: false });
        }
        if self.peek(0).is("FROM") {
            return self.expected("a name");
        }
        let (at, name) = (self.peek(0).at, self.path()?);
        if self.purpose == Purpose::Transform {
            transform::check_alias(&name).or_else(|message| self.error(at, message))?;
        }
        if self.peek(0).is("[") {
            return self.error(self.peek(0).at, "an index in an alias must be a number");
        }
        self.aliases.push((place, name.clone()));
        Ok(Column::One { value, name, aliased: true })
    }

    fn source(&mut self, statement: &mut Statement) -> Parsed<()> {
        if self.peek(0).kind != Kind::Quoted {
            return self.expected("a topic filter in quotes, such as \"devices/#\"");
        }
        let token = self.take();
        add_source(statement, token.content()).or_else(|message| self.error(token.at, message))
    }

    fn check_fields(&self, statement: &Statement) -> Parsed<()> {
        let unknown = self
            .fields
            .iter()
            .find(|token| !statement.fields().any(|field| field == token.content()));
        let Some(token) = unknown else { return Ok(()) };
        let name = token.content();
        let name = excerpt(&name);
        let known =
            statement.fields().chain(self.aliases.iter().filter_map(|(_, alias)| alias.root()));
        let hint = match closest_name(name, known) {
            _ if statement.each.as_ref().is_some_and(|each| each.item.root() == Some(name)) => {
                "only DO and INCASE can access the element".into()
            }
            _ if name == "retain" => "write `flags.retain`".into(),
            _ if name == "user_properties" => "write `pub_props.'User-Property'`".into(),
            _ if name == "headers" => "use `username`, `peerhost` or `pub_props`".into(),
            Some(near) if near == name => "define the alias before you use it".into(),
            Some(near) => format!("did you mean `{near}`?"),
            None => format!(
                "write `payload.{name}` for a member of the payload, or '{name}' for a string"
            ),
        };
        let subject = match self.purpose {
            Purpose::Rule => "the rule's sources have",
            Purpose::Transform => "a message has",
        };
        self.error(token.at, format!("{subject} no field `{name}`; {hint}"))
    }
}

/// Whether a column would replace the element that an earlier one has put into a new array, or be dropped.
fn overwrites_element(name: &Path, earlier: &[Column]) -> bool {
    let array = name.keys();
    let Some(Step::Index(index)) = name.0.get(array.len()) else { return false };
    let is_whole = |column: &Column| column.name().is_none_or(|other| array.starts_with(&other.0));
    let collides = |other: &Path| match other.0.strip_prefix(array) {
        Some([Step::Index(taken), ..]) => taken != index || index.unsigned_abs() > 1,
        _ => false,
    };
    earlier.iter().filter_map(Column::name).any(collides) && !earlier.iter().any(is_whole)
}

/// Suggests an alternative to an EMQX-only event.
fn suggest_event(event: &str) -> String {
    if event.ends_with("check_authn_complete") {
        "select \"$events/client_connack\", whose `reason_code` is the authentication result".into()
    } else if event.ends_with("check_authz_complete") {
        "select \"$events/message_dropped\" with `reason = 'not_authorized'` for refused messages, \
         or \"$events/session_subscribed\" for granted subscriptions"
            .into()
    } else {
        format!("use one of: {}", Event::ALL.map(Event::topic).join(", "))
    }
}

fn add_source(statement: &mut Statement, filter: String) -> Result<(), String> {
    topic::validate_filter(&filter).map_err(|error| error.to_string())?;
    match filter.split('/').next() {
        Some("$events") => {
            let wanted = |event: &Event| event.is_selected_by(&filter);
            if !Event::ALL.iter().any(wanted) {
                return Err(format!("there is no such event; {}", suggest_event(&filter)));
            }
            let all = Event::ALL.into_iter();
            statement.events =
                all.filter(|event| wanted(event) || statement.events.contains(event)).collect();
        }
        Some("$SYS") if filter.starts_with("$SYS/brokers/") => {
            return Err(
                "rules cannot select these topics; use \"$events/client/+\" or \"$SYS/broker/#\""
                    .into(),
            );
        }
        Some("$bridges" | "$sources") => {
            return Err("specify the local topics that the bridge publishes to".into());
        }
        Some(prefix @ ("$share" | "$queue" | "$exclusive" | "$delayed")) => {
            return Err(format!("a rule reads plain topic filters; remove the prefix `{prefix}`"));
        }
        _ if statement.filters.contains(&filter) => {}
        _ if statement.filters.len() == SOURCES_MAX => {
            return Err(format!(
                "a rule can have at most {SOURCES_MAX} topic filters; use wildcards"
            ));
        }
        _ => statement.filters.push(filter),
    }
    Ok(())
}
