//! A result row of a statement.

use std::rc::Rc;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::error::Result;
use crate::functions::uuid_text;
use crate::input::Input;
use crate::meter::Meter;
use crate::path::Walker;
use crate::{EvalError, Message, Path, SharedInput, Value};

/// The placeholder that tells the rows of a `FOREACH` apart.
pub const ROW_INDEX: &str = "row_index";
/// The placeholder for a row's globally unique key.
pub const ROW_KEY: &str = "row_key";

/// The fields that a statement selected from a message. Rendering a template from it charges the
/// statement's meter.
#[derive(Clone, Debug)]
pub struct Row {
    id: i64,
    index: i64,
    /// The broker that received the message, and when.
    receipt: (u64, i64),
    fields: Value,
    shared: Arc<SharedInput>,
    pub(crate) meter: Rc<Meter>,
    unselected: Option<Unselected>,
}

/// Extra names available to templates after a `FOREACH` without `DO`. They take precedence over the
/// element's members, so that an element cannot spoof `clientid`.
#[derive(Clone, Debug)]
pub(crate) struct Unselected {
    /// A map with the element under its name.
    pub(crate) item: Value,
    /// A map with the fields of the message.
    pub(crate) outer: Value,
}

impl Row {
    pub(crate) fn new(
        index: usize,
        fields: Value,
        input: &Input,
        unselected: Option<Unselected>,
    ) -> Self {
        let (shared, meter) = (Arc::clone(input.shared), Rc::clone(&input.meter));
        let Message { id, node_id, received_ms, .. } = *input.message;
        Self {
            id,
            index: index as i64,
            receipt: (node_id, received_ms),
            fields,
            shared,
            meter,
            unselected,
        }
    }

    /// The value at a path, or `Undefined`. `id`, `row_index` and `row_key` are built in, unless a
    /// column shadows them. The rule is charged for a copy.
    ///
    /// # Errors
    /// The path leads into a payload that is not JSON, or the rule exceeds its limits.
    pub fn get(&self, path: &Path) -> Result<Value, EvalError> {
        let value = self.find(path)?;
        self.charge_retained(self.meter.charge_traversal(&value)?).map(|()| value)
    }

    /// Charges for memory that the caller retains for this row.
    ///
    /// # Errors
    /// The rule exceeds its limits.
    pub fn charge_retained(&self, bytes: usize) -> Result<(), EvalError> {
        self.meter.allocate(bytes)
    }

    pub(crate) fn find(&self, path: &Path) -> Result<Value> {
        let Some(root) = path.root() else { return Ok(self.fields.clone()) };
        let (walker, rest) = (Walker { shared: &self.shared, meter: &self.meter }, &path.0[1..]);
        self.meter.charge_steps(8)?;
        if let Some(Unselected { item, outer }) = &self.unselected
            && let Some(value) = member(item, root).or_else(|| member(outer, root))
        {
            return walker.get(value, rest);
        }
        let may_be_member = self.unselected.is_none() || ![ROW_INDEX, ROW_KEY].contains(&root);
        match member(&self.fields, root).filter(|_| may_be_member) {
            Some(value) => walker.get(value, rest),
            None if root == "id" && rest.is_empty() => Ok(self.id.into()),
            None if root == ROW_INDEX && rest.is_empty() => Ok(self.index.into()),
            None if root == ROW_KEY && rest.is_empty() => self.meter.charge_new(self.key()),
            None => Ok(Value::Undefined),
        }
    }

    /// A version 8 UUID: the upper ID bits, which increase over time and keep indexes compact, then
    /// a 74-bit hash. Users store it, so the derivation must never change.
    fn key(&self) -> String {
        let (node_id, received_ms) = self.receipt;
        let parts = [node_id.cast_signed(), self.id, received_ms, self.index].map(i64::to_be_bytes);
        let digest = Sha256::digest(parts.as_flattened());
        let hash = digest.iter().take(10).fold(0, |bits, &byte| bits << 8 | u128::from(byte));
        uuid_text(u128::from(self.id.cast_unsigned() >> 8) << 80 | hash, 8, "-")
    }

    /// All fields as a JSON object.
    pub fn to_json(&self) -> String {
        self.fields.to_json()
    }

    /// The parsed payload if `value` is the payload and is JSON, and else the value.
    pub(crate) fn as_json<'a>(&'a self, value: &'a Value) -> Result<&'a Value> {
        match self.shared.json_of(value) {
            Some(Err(error)) if error.is_over_budget => Err(error),
            json => Ok(json.and_then(Result::ok).unwrap_or(value)),
        }
    }
}

fn member<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    match value {
        Value::Map(map) => map.get(name),
        _ => None,
    }
}
