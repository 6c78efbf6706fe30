//! One result of a statement.

use std::sync::Arc;

use crate::input::Input;
use crate::limits::Budget;
use crate::path::{Payload, Walker};
use crate::{EvalError, Map, Path, Value};

/// The placeholder that tells the rows of a `FOREACH` apart.
pub const ROW_INDEX: &str = "row_index";

/// The fields that a statement has selected from a message.
#[derive(Clone, Debug)]
pub struct Row {
    id: i64,
    index: i64,
    fields: Value,
    payload: Option<Arc<Payload>>,
    unselected: Option<Box<Unselected>>,
}

/// What templates can name besides the element's members, after a `FOREACH` without `DO`.
/// These names come first, so that an element can't pose as another `clientid`.
#[derive(Clone, Debug)]
pub(crate) struct Unselected {
    /// A map with the element under its name.
    pub(crate) item: Value,
    /// The fields of the message.
    pub(crate) outer: Arc<Map>,
    /// How many rows share them.
    pub(crate) rows: usize,
}

impl Row {
    pub(crate) fn new(
        id: i64,
        index: usize,
        fields: Value,
        input: &Input,
        unselected: Option<Unselected>,
    ) -> Self {
        Self {
            id,
            index: index as i64,
            fields,
            payload: input.payload.get().cloned(),
            unselected: unselected.map(Box::new),
        }
    }

    /// The value at a path, or `Undefined`. `id` is the message's number and `row_index` the row's,
    /// unless a column has that name.
    ///
    /// # Errors
    /// The path leads into a payload that is not JSON, or the value is too large for so many rows.
    pub fn get(&self, path: &Path) -> Result<Value, EvalError> {
        let Some(root) = path.root() else { return Ok(self.fields.clone()) };
        let walker = Walker { payload: self.payload.as_deref(), budget: &Budget::share(1) };
        let rest = &path.0[1..];
        if let Some(unselected) = &self.unselected {
            if let Some(value) = member(&unselected.item, root) {
                return walker.get(value, rest);
            }
            if let Some(value) = unselected.outer.get(root) {
                let budget = &Budget::share(unselected.rows);
                return budget.pay(Walker { budget, ..walker }.get(value, rest)?);
            }
        }
        match member(&self.fields, root).filter(|_| self.unselected.is_none() || root != ROW_INDEX)
        {
            Some(value) => walker.get(value, rest),
            None if root == "id" && rest.is_empty() => Ok(self.id.into()),
            None if root == ROW_INDEX && rest.is_empty() => Ok(self.index.into()),
            None => Ok(Value::Undefined),
        }
    }

    /// All fields as a JSON object.
    pub fn to_json(&self) -> String {
        self.fields.to_json()
    }

    /// The parsed payload, if `value` is the payload and is JSON.
    pub(crate) fn payload_json(&self, value: &Value) -> Option<&Value> {
        self.payload.as_ref()?.json_of(value)?.ok()
    }
}

fn member<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    match value {
        Value::Map(map) => map.get(name),
        _ => None,
    }
}
