//! Compiled statements, and their evaluation into rows.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use mqtt_protocol::topic;

use crate::error::{Result, excerpt, fail};
use crate::expression::{Expression, Place, Scope};
use crate::input::{COMMON_FIELDS, Input, MESSAGE_FIELDS};
use crate::limits::ROWS_MAX;
use crate::parser::Purpose;
use crate::row::{ROW_INDEX, ROW_KEY, Unselected};
use crate::{
    Context, EvalError, Event, Message, Path, Row, SharedInput, SyntaxError, Template, Value,
    parser,
};

/// A `SELECT` or `FOREACH` statement. Clones share it.
#[derive(Clone, Debug)]
pub struct Query(Arc<Statement>);

#[derive(Debug, Default)]
pub(crate) struct Statement {
    /// The list after `SELECT`, or the list after `FOREACH` without its last entry.
    pub(crate) columns: Vec<Column>,
    pub(crate) each: Option<Each>,
    pub(crate) filters: Vec<String>,
    pub(crate) events: Vec<Event>,
    pub(crate) condition: Option<Expression>,
    /// The position of the condition in the SQL. Without one, the empty range after `FROM`'s list.
    pub(crate) condition_span: Range<usize>,
    /// How many columns to evaluate before the condition, which uses their aliases.
    pub(crate) columns_before_where: usize,
    /// The distinct constant schema names; `None` if no schema function is called.
    pub(crate) schemas: Option<Vec<String>>,
    pub(crate) may_read_payload: bool,
}

#[derive(Debug)]
pub(crate) struct Each {
    pub(crate) array: Expression,
    pub(crate) item: Path,
    /// The list after `DO`. It is empty without that clause.
    pub(crate) columns: Vec<Column>,
    pub(crate) condition: Option<Expression>,
}

#[derive(Debug)]
pub(crate) enum Column {
    All,
    One { value: Expression, name: Path, aliased: bool },
}

impl Column {
    pub(crate) fn name(&self) -> Option<&Path> {
        match self {
            Self::All => None,
            Self::One { name, .. } => Some(name),
        }
    }
}

impl Statement {
    /// Selects the columns, unless `WHERE` rejects the message.
    pub(crate) fn select<'a>(&self, input: Input<'a>) -> Result<Option<Scope<'a>>> {
        let mut scope = Scope { input, places: Default::default() };
        let (before, after) = self.columns.split_at(self.columns_before_where);
        select(&mut scope, before, Place::Columns)?;
        if !condition_holds(&scope, "WHERE", self.condition.as_ref())? {
            return Ok(None);
        }
        select(&mut scope, after, Place::Columns).map(|()| Some(scope))
    }

    /// The fields of all its sources.
    pub(crate) fn fields<'a>(&self) -> impl Iterator<Item = &'a str> {
        let of_messages = MESSAGE_FIELDS.into_iter().filter(|_| !self.filters.is_empty());
        let of_events = self.events.iter().flat_map(|event| event.fields());
        COMMON_FIELDS
            .into_iter()
            .chain(of_messages)
            .chain(of_events)
            .map(|name| -> &'a str { name })
    }
}

impl Query {
    /// Parses a statement, and validates its sources, fields and functions.
    ///
    /// # Errors
    /// The first error in the statement.
    pub fn parse(sql: &str) -> Result<Self, SyntaxError> {
        parser::parse(sql, Purpose::Rule).map(|statement| Self(Arc::new(statement)))
    }

    /// The distinct topic filters after `FROM`, excluding events.
    pub fn filters(&self) -> &[String] {
        &self.0.filters
    }

    /// The distinct events after `FROM`.
    pub fn events(&self) -> &[Event] {
        &self.0.events
    }

    /// The distinct constant schema names, if a `schema_` function or `spb_decode` is called.
    pub fn schemas(&self) -> Option<&[String]> {
        self.0.schemas.as_deref()
    }

    /// Whether an alias hides this field from `WHERE`.
    pub fn has_alias(&self, field: &str) -> bool {
        let hides = |it: &Column| matches!(it, Column::One { name, aliased: true, .. } if name.root() == Some(field));
        self.0.columns.iter().any(hides)
    }

    /// Adds a condition to `sql`, the text of this query. It is evaluated before the query's own.
    pub fn with_condition(&self, sql: &str, condition: &str) -> Option<String> {
        let (before, rest) = sql.split_at_checked(self.0.condition_span.start)?;
        Some(match rest.split_at_checked(self.0.condition_span.len())? {
            ("", after) => format!("{before} WHERE {condition}{after}"),
            (own, after) => {
                format!("{} {condition} AND ({own}){after}", before.trim_end_matches(' '))
            }
        })
    }

    /// Whether `FROM` covers the topic of a message or an event.
    pub fn matches_topic(&self, topic: &str) -> bool {
        match Event::from_topic(topic) {
            Some(event) => self.events().contains(&event),
            None => self.filters().iter().any(|filter| topic::matches(filter, topic)),
        }
    }

    /// The rows for a message: none if `WHERE` rejects it. The caller has matched its topic.
    ///
    /// # Errors
    /// Evaluation fails for this message, or exceeds a limit. The error is not retryable.
    pub fn run(&self, message: &Message, context: &Context) -> Result<Vec<Row>, EvalError> {
        self.run_shared(&Arc::new(SharedInput::new(message.payload.len(), 1)), message, context)
    }

    /// As [`Query::run`], for one of the rules that share a `reading` of this message.
    ///
    /// # Errors
    /// As [`Query::run`].
    pub fn run_shared(
        &self,
        reading: &Arc<SharedInput>,
        message: &Message,
        context: &Context,
    ) -> Result<Vec<Row>, EvalError> {
        let statement = &*self.0;
        let input = Input::new(message, context, reading, Rc::new(reading.meter()))?;
        let Some(mut scope) = statement.select(input)? else { return Ok(Vec::new()) };
        match &statement.each {
            None => {
                let fields = std::mem::take(&mut scope.places[Place::Columns as usize]);
                Ok(vec![Row::new(0, fields, &scope.input, None)])
            }
            Some(each) => each.run(&mut scope, context.emqx_compatibility),
        }
    }

    /// Whether several rows can share the message ID as their `${id}`.
    pub fn rows_share_id(&self) -> bool {
        let is_own_id = |column: &Column| matches!(column, Column::One { name, aliased: true, .. } if name.root() == Some("id"));
        self.0.each.as_ref().is_some_and(|each| !each.columns.iter().any(is_own_id))
    }

    /// Checks that a template uses only `id`, `row_index`, `row_key` and selected columns.
    ///
    /// # Errors
    /// The first unknown placeholder, with its position.
    pub fn check_template(&self, template: &Template) -> Result<(), SyntaxError> {
        let Some(names) = self.column_names() else { return Ok(()) };
        let overlaps = |path: &Path, name: &Path| path.0.iter().zip(&name.0).all(|(a, b)| a == b);
        template.check_placeholders(|path| {
            (!names.iter().any(|name| overlaps(path, name))).then(|| {
                let known: Vec<_> = names
                    .iter()
                    .take(32)
                    .map(|name| excerpt(&name.to_string()).to_owned())
                    .collect();
                format!(
                    "the rule doesn't select `{}`; add it to the SQL, or use one of: {}",
                    excerpt(&path.to_string()),
                    known.join(", ")
                )
            })
        })
    }

    /// The names in a row, unless they depend on the message.
    fn column_names(&self) -> Option<Vec<Path>> {
        let statement = &*self.0;
        let columns = statement.each.as_ref().map_or(&statement.columns, |each| &each.columns);
        let mut names: Vec<_> = columns.iter().filter_map(Column::name).map(Path::in_row).collect();
        if names.len() == columns.len() {
            names.push(Path::named("id"));
        } else {
            names.extend(statement.fields().map(Path::named));
            if let Some(each) = &statement.each {
                names.extend(
                    statement
                        .columns
                        .iter()
                        .filter_map(Column::name)
                        .chain([&each.item])
                        .map(Path::in_row),
                );
            }
        }
        names.extend(statement.each.as_ref().map(|_| Path::named(ROW_INDEX)));
        names.push(Path::named(ROW_KEY));
        (!columns.is_empty()).then_some(names)
    }
}

impl Each {
    fn items(&self, scope: &Scope) -> Result<Arc<Vec<Value>>> {
        let array = scope.evaluate(&self.array)?;
        match scope.input.walker().parse_if_json(&array)? {
            Value::Array(items) if items.len() <= ROWS_MAX => Ok(items),
            Value::Array(_) => fail(format!("the array has more than {ROWS_MAX} elements")),
            Value::Undefined | Value::Null => Ok(Arc::default()),
            other => fail(format!("expected an array, found {}", other.kind())),
        }
    }

    fn run(&self, scope: &mut Scope, selects_all_by_default: bool) -> Result<Vec<Row>> {
        let named = &scope.places[Place::Columns as usize].clone();
        let items =
            self.items(scope).or_else(|error| fail(error.message().prefixed_with("FOREACH")))?;
        let columns = match &self.columns[..] {
            [] if selects_all_by_default => &[Column::All],
            columns => columns,
        };
        let outer = columns.is_empty().then(|| scope.input.all_fields(named)).transpose()?;
        let meter = Rc::clone(&scope.input.meter);
        let selects_all = columns.iter().any(|column| matches!(column, Column::All));
        let mut rows = Vec::new();
        for item in items.iter() {
            scope.places[Place::Item as usize] = item.clone();
            if !condition_holds(scope, "INCASE", self.condition.as_ref())? {
                continue;
            }
            let mut fields =
                if selects_all { meter.charge_read(named.clone())? } else { Value::Undefined };
            if selects_all || outer.is_some() {
                scope.input.walker().put(
                    &mut fields,
                    &self.item.0,
                    meter.charge_read(item.clone())?,
                )?;
            }
            scope.places[Place::Do as usize] = fields;
            select(scope, columns, Place::Do)?;
            let mut fields = std::mem::take(&mut scope.places[Place::Do as usize]);
            let unselected = outer.clone().map(|outer| Unselected { item: fields.clone(), outer });
            if unselected.is_some() && matches!(item, Value::Map(_)) {
                fields = item.clone();
            }
            let row = Row::new(rows.len(), fields, &scope.input, unselected);
            meter.push(&mut rows, row)?;
        }
        Ok(rows)
    }
}

fn condition_holds(scope: &Scope, clause: &str, condition: Option<&Expression>) -> Result<bool> {
    let Some(condition) = condition else { return Ok(true) };
    scope
        .evaluate(condition)
        .map(|value| value.is_true())
        .or_else(|error| fail(error.message().prefixed_with(clause)))
}

/// Adds columns to the map at `place`, where later ones can read them.
fn select(scope: &mut Scope, columns: &[Column], place: Place) -> Result<()> {
    for column in columns {
        let Column::One { value, name, .. } = column else {
            let fields = &mut scope.places[place as usize];
            *fields = scope.input.meter.charge_read(scope.input.all_fields(fields)?)?;
            continue;
        };
        let value = scope.evaluate(value).and_then(|value| scope.input.meter.charge_read(value));
        let value = value.or_else(|error| {
            fail(error.message().prefixed_with(format!("`{}`", excerpt(&name.to_string()))))
        })?;
        scope.input.walker().put(&mut scope.places[place as usize], &name.0, value)?;
    }
    Ok(())
}
