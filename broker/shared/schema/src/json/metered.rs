//! A JSON representation that charges the meter for every access by the validator.
//!
//! The library's instance traits cannot return errors, so a run that exceeds its budget unwinds to
//! [`Run::with_step_limit`]. No panic hook runs, and the library keeps no state between runs.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::slice::Iter;

use broker_sql::Meter;
use jsonschema::JsonType;
use jsonschema::json::{Array, Json, Node, NodeIdentity, Object, cmp};
use serde_json::{Number, Value};

use super::payload::{Member, Outline, Tree, float_cost};
use crate::format::ValidationError;

/// Steps that may accumulate before the meter is charged.
const CREDIT: usize = 1_024;
/// Stack limit, checked before entering each nesting level of the payload.
const STACK_BYTES_MAX: usize = 768 << 10;

/// Steps per byte, set by the schema's most expensive applicable keyword.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Costs {
    pub(super) string: usize,
    pub(super) name: usize,
    /// Extra steps to build an error. A `not` error contains a copy of its subschema.
    pub(super) error: usize,
    /// Whether a string may be parsed as a regular expression.
    pub(super) has_regex_format: bool,
}

/// Cost accounting for one payload. Its stack address marks the base of the recursion.
pub(super) struct Run<'a> {
    meter: &'a Meter,
    costs: Costs,
    outline: Outline,
    charged: Cell<usize>,
    pending: Cell<usize>,
    limit: Cell<usize>,
    /// Scratch memory used by the current keyword.
    scratch: Cell<usize>,
}

impl<'a> Run<'a> {
    pub(super) fn new(meter: &'a Meter, costs: Costs, outline: Outline) -> Self {
        let (charged, pending, limit) = (Cell::new(0), Cell::new(0), Cell::new(usize::MAX));
        Self { meter, costs, outline, charged, pending, limit, scratch: Cell::new(0) }
    }

    pub(super) const fn node(&'a self, inner: &'a Tree<'a>) -> MeteredNode<'a> {
        Charged { inner, run: self }
    }

    pub(super) fn steps_used(&self) -> usize {
        self.charged.get()
    }

    /// Aborts `work` when the meter is exhausted, or the whole run has taken `limit` steps.
    pub(super) fn with_step_limit<T>(
        &self,
        limit: usize,
        work: impl FnOnce() -> T,
    ) -> Result<T, ValidationError> {
        self.limit.set(limit);
        let result = catch_unwind(AssertUnwindSafe(work)).map_err(|cause| {
            cause
                .downcast()
                .map_or_else(|_| ValidationError::new("", "can't be checked"), |stop| *stop)
        })?;
        self.flush_charges().map(|()| result)
    }

    fn flush_charges(&self) -> Result<(), ValidationError> {
        let owed = self.pending.take();
        self.charged.set(self.charged.get().saturating_add(owed));
        Ok(self.meter.charge_steps(owed)?)
    }

    #[inline]
    fn charge(&self, steps: usize) {
        self.pending.set(self.pending.get() + steps);
        if self.pending.get() > CREDIT {
            self.flush_or_abort();
        }
    }

    #[cold]
    fn flush_or_abort(&self) {
        // Work is charged in advance, so any cost beyond the limit is for work that never runs.
        let (owed, room) =
            (self.pending.get(), self.limit.get().saturating_sub(self.charged.get()));
        self.pending.set(owed.min(room));
        if let Err(violation) = self.flush_charges() {
            abort_validation(violation);
        }
        if owed > room {
            abort_validation(ValidationError::new("", "takes too many steps"));
        }
    }

    /// Adds to the scratch memory, and aborts if that exceeds the budget.
    fn charge_scratch(&self, bytes: usize) {
        self.scratch.set(self.scratch.get() + bytes);
        if let Err(error) = self.meter.check_fits(self.outline.bytes + self.scratch.get()) {
            abort_validation(error.into());
        }
    }

    /// The regex parser scans all earlier groups for each named group and each reference. It also
    /// allocates for each open group and each reference.
    #[cold]
    fn charge_regex(&self, text: &str) {
        let names = text.matches("(?<").count() + text.matches("\\k<").count();
        self.charge(names * text.len() / 8);
        self.charge_scratch(128 * text.matches(['(', '\\']).count());
        self.scratch.set(0);
    }

    #[inline]
    fn descend(&self, steps: usize) {
        let here = 0_u8;
        if (&raw const here).addr().abs_diff(std::ptr::from_ref(self).addr()) > STACK_BYTES_MAX {
            abort_validation(ValidationError::new("", "is nested too deeply for this schema"));
        }
        self.charge(steps);
    }
}

#[cold]
fn abort_validation(violation: ValidationError) -> ! {
    resume_unwind(Box::new(violation))
}

/// A [`Tree`], with a [`Run`] in every node.
pub(super) struct Metered;

/// A value, an object, an array, or an iterator over one of these.
#[derive(Clone, Copy)]
pub(super) struct Charged<'a, T> {
    inner: T,
    run: &'a Run<'a>,
}

pub(super) type MeteredNode<'a> = Charged<'a, &'a Tree<'a>>;

impl Json for Metered {
    type Node<'a> = MeteredNode<'a>;
    type PreparedKey = String;
    type StringBuffer = ();

    // Each lookup is a linear scan, so one iteration is cheaper than several lookups.
    const KEYS_PER_LOOKUP: usize = 1 << 16;
    const MEMBERS_PER_PROPERTY: usize = 1 << 16;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    /// The library visits keys through `try_for_each_name_node`, which has the payload's run.
    fn with_string_node<T>((): &mut (), string: &str, f: impl FnOnce(MeteredNode<'_>) -> T) -> T {
        let meter = Meter::for_checks(string.len());
        let run = Run::new(&meter, Costs::default(), Outline::default());
        f(run.node(&Tree::Text(string.into())))
    }
}

impl<'a> MeteredNode<'a> {
    #[inline]
    fn charged_value(&self) -> &'a Tree<'a> {
        self.run.charge(1);
        self.inner
    }

    pub(super) fn charge(&self, steps: usize) {
        self.run.charge(steps);
    }

    /// Returns the string, charging for one comparison.
    pub(super) fn text(&self) -> Option<&'a str> {
        let Tree::Text(text) = self.charged_value() else { return None };
        self.run.charge(text.len() / 8);
        Some(text)
    }

    /// Appends a canonical encoding, which is identical exactly for equal values.
    fn write_key(&self, out: &mut Vec<u8>) {
        let mut write = |tag: u8, length: usize, bytes: &[u8]| {
            self.run.charge(4 + bytes.len() / 2);
            // A growing vector may have twice the capacity it needs.
            self.run.charge_scratch(2 * (1 + size_of::<usize>() + bytes.len()));
            out.push(tag);
            out.extend(length.to_le_bytes().iter().chain(bytes));
        };
        if let Some(text) = self.text() {
            write(b's', text.len(), text.as_bytes());
        } else if let Some(number) = self.as_number() {
            let float = number.as_f64().unwrap_or_default();
            let whole = (float.fract() == 0.0 && float.abs() < 1e30).then_some(float as i128);
            match number.as_i128().or(whole) {
                Some(whole) => write(b'i', 0, &whole.to_le_bytes()),
                None => write(b'f', 0, &float.to_le_bytes()),
            }
        } else if let Some(array) = self.as_array() {
            write(b'[', array.len(), &[]);
            array.elements().for_each(|element| element.write_key(out));
        } else if let Some(object) = self.as_object() {
            write(b'{', object.len(), &[]);
            let mut members: Vec<_> = object.members().collect();
            self.run.charge(sort_cost(members.len()));
            members.sort_unstable_by(|left, right| left.0.cmp(right.0));
            for (name, value) in members {
                self.run.charge_scratch(2 * (size_of::<usize>() + name.len()));
                out.extend(name.len().to_le_bytes().iter().chain(name.as_bytes()));
                value.write_key(out);
            }
        } else {
            write(self.as_boolean().map_or(2, u8::from), 0, &[]);
        }
    }
}

fn sort_cost(count: usize) -> usize {
    count * (4 + count.max(1).ilog2() as usize)
}

impl<'a> Node<'a, Metered> for MeteredNode<'a> {
    type Object = Charged<'a, &'a [Member<'a>]>;
    type Array = Charged<'a, &'a [Tree<'a>]>;
    type Number = Number;

    fn as_object(&self) -> Option<Self::Object> {
        let Tree::Object(members) = self.charged_value() else { return None };
        Some(Charged { inner: members, run: self.run })
    }

    fn as_array(&self) -> Option<Self::Array> {
        let Tree::Array(elements) = self.charged_value() else { return None };
        Some(Charged { inner: elements, run: self.run })
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        let text = self.text()?;
        self.run.charge(text.len() * self.run.costs.string);
        if self.run.costs.has_regex_format {
            self.run.charge_regex(text);
        }
        Some(text.into())
    }

    fn as_number(&self) -> Option<Number> {
        let Tree::Number(number) = self.charged_value() else { return None };
        self.run.charge(number.as_f64().filter(|_| number.is_f64()).map_or(0, float_cost));
        Some(number.clone())
    }

    fn as_boolean(&self) -> Option<bool> {
        let Tree::Bool(flag) = self.charged_value() else { return None };
        Some(*flag)
    }

    fn is_null(&self) -> bool {
        self.json_type() == JsonType::Null
    }

    fn is_number(&self) -> bool {
        self.json_type() == JsonType::Number
    }

    fn json_type(&self) -> JsonType {
        self.charged_value().kind()
    }

    fn string_length(&self) -> Option<u64> {
        self.text().map(|text| text.chars().count() as u64)
    }

    fn equals_value(&self, expected: &Value) -> bool {
        match expected {
            Value::Null => self.is_null(),
            Value::Bool(flag) => self.as_boolean() == Some(*flag),
            Value::Number(number) => {
                self.as_number().is_some_and(|own| cmp::equal_numbers(&own, number))
            }
            Value::String(text) => self.text().is_some_and(|own| own == text.as_str()),
            Value::Array(items) => self.as_array().is_some_and(|own| {
                own.len() == items.len()
                    && own.elements().zip(items).all(|(own, item)| own.equals_value(item))
            }),
            Value::Object(members) => self.as_object().is_some_and(|own| {
                own.len() == members.len()
                    && own.members().all(|(name, own)| {
                        members.get(name).is_some_and(|member| own.equals_value(member))
                    })
            }),
        }
    }

    /// Only used for errors, so it charges for an error and its path. Containers are left empty.
    fn to_value(&self) -> Cow<'a, Value> {
        let Outline { depth, longest_name, .. } = self.run.outline;
        self.run.charge(100 + self.run.costs.error + depth * (2 + longest_name / 2));
        Cow::Owned(match self.json_type() {
            JsonType::Object => Value::Object(serde_json::Map::new()),
            JsonType::Array => Value::Array(Vec::new()),
            JsonType::String => self.text().into(),
            JsonType::Number | JsonType::Integer => self.as_number().into(),
            JsonType::Boolean | JsonType::Null => self.as_boolean().into(),
        })
    }

    /// The library calls this at each reference that it may have followed before.
    fn identity(&self) -> Option<NodeIdentity> {
        self.run.charge(4);
        Some(NodeIdentity::new(std::ptr::from_ref(self.inner).addr()))
    }
}

impl<'a> Object<'a, Metered> for Charged<'a, &'a [Member<'a>]> {
    type Node = MeteredNode<'a>;
    type MemberName = &'a str;
    type MembersIter = Charged<'a, Iter<'a, Member<'a>>>;

    fn len(&self) -> usize {
        self.inner.len()
    }

    fn get(&self, key: &String) -> Option<MeteredNode<'a>> {
        self.run.descend(1 + self.inner.len() * (8 + key.len()) / 16);
        self.inner.iter().find(|(name, _)| name == key).map(|(_, value)| self.run.node(value))
    }

    fn members(&self) -> Self::MembersIter {
        self.run.descend(1);
        Charged { inner: self.inner.iter(), run: self.run }
    }

    fn try_for_each_name_node<B>(
        &self,
        (): &mut (),
        mut f: impl FnMut(MeteredNode<'_>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.members().try_for_each(|(name, _)| f(self.run.node(&Tree::Text(name.into()))))
    }
}

impl<'a> Iterator for Charged<'a, Iter<'a, Member<'a>>> {
    type Item = (&'a str, MeteredNode<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.inner.next()?;
        self.run.charge(2 + name.len() / 8 + (1 + name.len()) * self.run.costs.name);
        Some((name, self.run.node(value)))
    }
}

impl<'a> Array<'a, Metered> for Charged<'a, &'a [Tree<'a>]> {
    type Node = MeteredNode<'a>;
    type ElementsIter = Charged<'a, Iter<'a, Tree<'a>>>;

    fn len(&self) -> usize {
        self.inner.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        self.run.descend(1);
        Charged { inner: self.inner.iter(), run: self.run }
    }

    /// Sorts instead of hashing, because a client can force collisions in the library's hash.
    fn is_unique(&self) -> bool {
        self.run.charge(sort_cost(self.inner.len()));
        self.run.charge_scratch(2 * size_of::<Vec<u8>>() * self.inner.len());
        let key = |element: MeteredNode<'_>| {
            let mut key = Vec::new();
            element.write_key(&mut key);
            key
        };
        let mut keys: Vec<_> = self.elements().map(key).collect();
        self.run.scratch.set(0);
        keys.sort_unstable();
        keys.windows(2).all(|pair| pair[0] != pair[1])
    }
}

impl<'a> Iterator for Charged<'a, Iter<'a, Tree<'a>>> {
    type Item = MeteredNode<'a>;

    fn next(&mut self) -> Option<MeteredNode<'a>> {
        self.run.charge(1);
        self.inner.next().map(|inner| self.run.node(inner))
    }
}
