//! A JSON representation that charges the meter for every access by the validator.
//!
//! The library's instance traits cannot return errors, so a run that exceeds its budget unwinds to
//! [`Run::within`]. No panic hook runs, and the library keeps no state between runs.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::slice::Iter;

use broker_sql::Meter;
use jsonschema::JsonType;
use jsonschema::json::{Array, Json, Node, NodeIdentity, Object, cmp};
use serde_json::{Number, Value};

use super::payload::{Member, Outline, Tree, price_of};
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
    prices: Costs,
    outline: Outline,
    paid: Cell<usize>,
    owed: Cell<usize>,
    limit: Cell<usize>,
    /// Scratch memory used by the current keyword.
    scratch: Cell<usize>,
}

impl<'a> Run<'a> {
    pub(super) fn new(meter: &'a Meter, prices: Costs, outline: Outline) -> Self {
        let (paid, owed, limit) = (Cell::new(0), Cell::new(0), Cell::new(usize::MAX));
        Self { meter, prices, outline, paid, owed, limit, scratch: Cell::new(0) }
    }

    pub(super) const fn node(&'a self, inner: &'a Tree<'a>) -> PaidNode<'a> {
        Charged { inner, run: self }
    }

    pub(super) fn spent(&self) -> usize {
        self.paid.get()
    }

    /// Aborts `work` when the meter is exhausted, or the whole run has taken `limit` steps.
    pub(super) fn within<T>(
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
        self.settle().map(|()| result)
    }

    fn settle(&self) -> Result<(), ValidationError> {
        let owed = self.owed.take();
        self.paid.set(self.paid.get().saturating_add(owed));
        Ok(self.meter.step(owed)?)
    }

    #[inline]
    fn pay(&self, steps: usize) {
        self.owed.set(self.owed.get() + steps);
        if self.owed.get() > CREDIT {
            self.settle_or_stop();
        }
    }

    #[cold]
    fn settle_or_stop(&self) {
        // Work is charged in advance, so any cost beyond the limit is for work that never runs.
        let (owed, room) = (self.owed.get(), self.limit.get().saturating_sub(self.paid.get()));
        self.owed.set(owed.min(room));
        if let Err(violation) = self.settle() {
            stop(violation);
        }
        if owed > room {
            stop(ValidationError::new("", "takes too many steps"));
        }
    }

    /// Adds to the scratch memory, and aborts if that exceeds the budget.
    fn take(&self, bytes: usize) {
        self.scratch.set(self.scratch.get() + bytes);
        if let Err(error) = self.meter.afford(self.outline.bytes + self.scratch.get()) {
            stop(error.into());
        }
    }

    /// The regex parser scans all earlier groups for each named group and each reference. It also
    /// allocates for each open group and each reference.
    #[cold]
    fn pay_for_regex(&self, text: &str) {
        let names = text.matches("(?<").count() + text.matches("\\k<").count();
        self.pay(names * text.len() / 8);
        self.take(128 * text.matches(['(', '\\']).count());
        self.scratch.set(0);
    }

    #[inline]
    fn descend(&self, steps: usize) {
        let here = 0_u8;
        if (&raw const here).addr().abs_diff(std::ptr::from_ref(self).addr()) > STACK_BYTES_MAX {
            stop(ValidationError::new("", "is nested too deeply for this schema"));
        }
        self.pay(steps);
    }
}

#[cold]
fn stop(violation: ValidationError) -> ! {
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

pub(super) type PaidNode<'a> = Charged<'a, &'a Tree<'a>>;

impl Json for Metered {
    type Node<'a> = PaidNode<'a>;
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
    fn with_string_node<T>((): &mut (), string: &str, f: impl FnOnce(PaidNode<'_>) -> T) -> T {
        let meter = Meter::for_gate(string.len());
        let run = Run::new(&meter, Costs::default(), Outline::default());
        f(run.node(&Tree::Text(string.into())))
    }
}

impl<'a> PaidNode<'a> {
    #[inline]
    fn look(&self) -> &'a Tree<'a> {
        self.run.pay(1);
        self.inner
    }

    pub(super) fn pay(&self, steps: usize) {
        self.run.pay(steps);
    }

    /// Returns the string, charging for one comparison.
    pub(super) fn text(&self) -> Option<&'a str> {
        let Tree::Text(text) = self.look() else { return None };
        self.run.pay(text.len() / 8);
        Some(text)
    }

    /// Appends a canonical encoding, which is identical exactly for equal values.
    fn write_key(&self, out: &mut Vec<u8>) {
        let mut write = |tag: u8, length: usize, bytes: &[u8]| {
            self.run.pay(4 + bytes.len() / 2);
            // A growing vector may have twice the capacity it needs.
            self.run.take(2 * (1 + size_of::<usize>() + bytes.len()));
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
            self.run.pay(sorting(members.len()));
            members.sort_unstable_by(|left, right| left.0.cmp(right.0));
            for (name, value) in members {
                self.run.take(2 * (size_of::<usize>() + name.len()));
                out.extend(name.len().to_le_bytes().iter().chain(name.as_bytes()));
                value.write_key(out);
            }
        } else {
            write(self.as_boolean().map_or(2, u8::from), 0, &[]);
        }
    }
}

fn sorting(count: usize) -> usize {
    count * (4 + count.max(1).ilog2() as usize)
}

impl<'a> Node<'a, Metered> for PaidNode<'a> {
    type Object = Charged<'a, &'a [Member<'a>]>;
    type Array = Charged<'a, &'a [Tree<'a>]>;
    type Number = Number;

    fn as_object(&self) -> Option<Self::Object> {
        let Tree::Object(members) = self.look() else { return None };
        Some(Charged { inner: members, run: self.run })
    }

    fn as_array(&self) -> Option<Self::Array> {
        let Tree::Array(elements) = self.look() else { return None };
        Some(Charged { inner: elements, run: self.run })
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        let text = self.text()?;
        self.run.pay(text.len() * self.run.prices.string);
        if self.run.prices.has_regex_format {
            self.run.pay_for_regex(text);
        }
        Some(text.into())
    }

    fn as_number(&self) -> Option<Number> {
        let Tree::Number(number) = self.look() else { return None };
        self.run.pay(number.as_f64().filter(|_| number.is_f64()).map_or(0, price_of));
        Some(number.clone())
    }

    fn as_boolean(&self) -> Option<bool> {
        let Tree::Bool(flag) = self.look() else { return None };
        Some(*flag)
    }

    fn is_null(&self) -> bool {
        self.json_type() == JsonType::Null
    }

    fn is_number(&self) -> bool {
        self.json_type() == JsonType::Number
    }

    fn json_type(&self) -> JsonType {
        self.look().kind()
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
        self.run.pay(100 + self.run.prices.error + depth * (2 + longest_name / 2));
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
        self.run.pay(4);
        Some(NodeIdentity::new(std::ptr::from_ref(self.inner).addr()))
    }
}

impl<'a> Object<'a, Metered> for Charged<'a, &'a [Member<'a>]> {
    type Node = PaidNode<'a>;
    type MemberName = &'a str;
    type MembersIter = Charged<'a, Iter<'a, Member<'a>>>;

    fn len(&self) -> usize {
        self.inner.len()
    }

    fn get(&self, key: &String) -> Option<PaidNode<'a>> {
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
        mut f: impl FnMut(PaidNode<'_>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.members().try_for_each(|(name, _)| f(self.run.node(&Tree::Text(name.into()))))
    }
}

impl<'a> Iterator for Charged<'a, Iter<'a, Member<'a>>> {
    type Item = (&'a str, PaidNode<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.inner.next()?;
        self.run.pay(2 + name.len() / 8 + (1 + name.len()) * self.run.prices.name);
        Some((name, self.run.node(value)))
    }
}

impl<'a> Array<'a, Metered> for Charged<'a, &'a [Tree<'a>]> {
    type Node = PaidNode<'a>;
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
        self.run.pay(sorting(self.inner.len()));
        self.run.take(2 * size_of::<Vec<u8>>() * self.inner.len());
        let key = |element: PaidNode<'_>| {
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
    type Item = PaidNode<'a>;

    fn next(&mut self) -> Option<PaidNode<'a>> {
        self.run.pay(1);
        self.inner.next().map(|inner| self.run.node(inner))
    }
}
