//! Transformations: a `SELECT` without `FROM` that modifies a message before delivery.

use std::sync::Arc;

use crate::error::{Result, excerpt};
use crate::expression::Place;
use crate::input::Input;
use crate::parser::{self, Purpose};
use crate::path::Step;
use crate::query::Statement;
use crate::shared_input::read_payload;
use crate::{Context, EvalError, Map, Message, Meter, Path, SharedInput, SyntaxError, Value, json};

/// Columns below this name set parts of the message.
const PARTS_ROOT: &str = "mqtt";
/// The settable parts, and whether each accepts a nested path.
const PARTS: [(&str, bool); 8] = [
    ("topic", false),
    ("payload", true),
    ("retain", false),
    ("user_properties", true),
    ("content_type", false),
    ("response_topic", false),
    ("correlation_data", false),
    ("message_expiry", false),
];

/// A compiled transformation.
#[derive(Debug)]
pub struct Transform(Statement);

/// The output of a transformation.
#[derive(Debug, Default)]
pub struct Change {
    /// The new payload.
    pub payload: Option<Vec<u8>>,
    /// Whether the new payload was encoded as JSON.
    pub is_json: bool,
    /// The other columns below `mqtt`. The caller checks their values.
    pub parts: Map,
}

impl Transform {
    /// Parses a statement, and validates its fields and functions.
    ///
    /// # Errors
    /// The first error in the statement.
    pub fn parse(sql: &str) -> Result<Self, SyntaxError> {
        parser::parse(sql, Purpose::Transform).map(Self)
    }

    /// As [`crate::Query::schemas`].
    pub fn schemas(&self) -> Option<&[String]> {
        self.0.schemas.as_deref()
    }

    /// Computes the change to a message; `None` if `WHERE` rejects it.
    ///
    /// `decode` supplies the value for `payload.x`. If it returns `None`, JSON is assumed.
    ///
    /// # Errors
    /// Evaluation fails for this message, or the budget is exceeded.
    pub fn run(
        &self,
        message: &Message,
        context: &Context,
        meter: &Meter,
        decode: impl FnOnce() -> Result<Option<Value>, EvalError>,
    ) -> Result<Option<Change>, EvalError> {
        let mut decoded = Ok(Value::Undefined);
        if self.0.may_read_payload {
            meter.allocate(message.payload.len())?;
            decoded = decode()?.map_or_else(|| read_payload(message.payload, meter), Ok);
        }
        let reading = Arc::new(SharedInput::of_decoded(message.payload.len(), decoded));
        meter.with_owned_copy(|meter| {
            let input = Input::new(message, context, &reading, meter)?;
            let Some(mut scope) = self.0.select(input)? else { return Ok(None) };
            let columns = members(std::mem::take(&mut scope.places[Place::Columns as usize]));
            change(columns, &scope.input).map(Some)
        })
    }
}

fn members(value: Value) -> Map {
    match value {
        Value::Map(map) => Arc::unwrap_or_clone(map),
        _ => Map::new(),
    }
}

fn change(mut columns: Map, input: &Input) -> Result<Change> {
    let mut parts = members(columns.shift_remove(PARTS_ROOT).unwrap_or_default());
    let payload = match parts.shift_remove("payload").unwrap_or_default() {
        Value::Undefined if columns.is_empty() => return Ok(Change { parts, ..Change::default() }),
        Value::Undefined => columns.into(),
        payload => payload,
    };
    let decoded = decoded(&payload, input)?;
    let is_json = decoded.is_some() || payload.as_bytes().is_none();
    let mut out = input.meter.buffer();
    match (decoded, payload) {
        (Some(decoded), _) => json::write(&decoded, &mut out),
        (None, Value::Map(map)) => {
            json::write(&with_decoded(Arc::unwrap_or_clone(map), input)?, &mut out)
        }
        (None, other) => json::write_plain(&other, &mut out),
    }?;
    Ok(Change { payload: Some(out.into_charged_bytes()?), is_json, parts })
}

/// The decoded payload, if `value` is the payload and can be decoded.
fn decoded(value: &Value, input: &Input) -> Result<Option<Value>> {
    match input.shared.json_of(value) {
        Some(Err(error)) if error.is_over_budget => Err(error),
        Some(Ok(decoded)) => input.meter.charge_read(decoded.clone()).map(Some),
        _ => Ok(None),
    }
}

fn with_decoded(mut columns: Map, input: &Input) -> Result<Value> {
    for value in columns.values_mut() {
        if let Some(decoded) = decoded(value, input)? {
            *value = decoded;
        }
    }
    Ok(columns.into())
}

/// Rejects unknown names under `mqtt`, and aliases that appear to set a payload field.
pub(crate) fn check_alias(name: &Path) -> Result<(), String> {
    if name.root() == Some("payload") && name.0.len() > 1 {
        return Err("the columns replace the whole payload; to set one field, write \
                    map_put('name', value, payload) AS mqtt.payload"
            .to_owned());
    }
    let is_part = |(part, has_members): &(&str, bool)| {
        matches!(name.0.get(1), Some(Step::Key(key)) if **key == **part)
            && (*has_members || name.0.len() == 2)
    };
    if name.root() != Some(PARTS_ROOT) || PARTS.iter().any(is_part) {
        return Ok(());
    }
    let known = PARTS.map(|(part, _)| format!("{PARTS_ROOT}.{part}")).join(", ");
    Err(format!("a transformation can't set `{}`; use one of: {known}", excerpt(&name.to_string())))
}
