//! The resolved expression tree and its evaluation.

use crate::Value;
use crate::error::{Result, fail};
use crate::functions::{Function, Prepared};
use crate::input::Input;
use crate::limits::ROWS_MAX;
use crate::operator::{Numbers, Operator, strictly_equal};
use crate::path::{Step, position};

/// Chains are flat lists, so only nesting, which the parser limits, uses the stack.
#[derive(Debug)]
pub(crate) enum Expression {
    Constant(Value),
    /// A field of the message.
    Field(Box<str>),
    /// A path into the columns selected so far.
    Selected(Place, Vec<Step>),
    Access(Box<Self>, Vec<Access>),
    /// An ambiguous name: the first candidate with a value wins.
    First(Vec<Self>),
    Array(Vec<Self>),
    Range(Box<[Self; 2]>),
    Not(Box<Self>),
    /// Operators that apply from left to right.
    Chain(Box<Self>, Vec<(Operator, Self)>),
    Case {
        subject: Option<Box<Self>>,
        branches: Vec<[Self; 2]>,
        otherwise: Box<Self>,
    },
    Call(&'static Function, Vec<Self>, Prepared),
}

#[derive(Debug)]
pub(crate) enum Access {
    Steps(Vec<Step>),
    Index(Expression),
    Slice([Expression; 2]),
}

/// Where an alias's value is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The map of the columns after `SELECT` or `FOREACH`.
    Columns,
    /// The element of a `FOREACH`.
    Item,
    /// The map of the columns after `DO`.
    Do,
}

/// The name bindings for evaluating an expression.
pub(crate) struct Scope<'a> {
    pub(crate) input: Input<'a>,
    /// A value for each [`Place`].
    pub(crate) places: [Value; 3],
}

impl Scope<'_> {
    pub(crate) fn evaluate(&self, expression: &Expression) -> Result<Value> {
        let meter = &self.input.meter;
        meter.charge_steps(4)?;
        match expression {
            Expression::Constant(value) => Ok(value.clone()),
            Expression::Field(name) => self.input.field(name),
            Expression::Selected(place, steps) => {
                self.input.walker().get(&self.places[*place as usize], steps)
            }
            Expression::Access(base, accesses) => accesses
                .iter()
                .try_fold(self.evaluate(base)?, |value, access| self.access(&value, access)),
            Expression::First(meanings) => {
                let mut values = meanings.iter().map(|one| self.evaluate(one));
                let is_final = |value: &Result<Value>| match value {
                    Ok(value) => *value != Value::Undefined,
                    // The alias may stand for a payload that is not JSON.
                    Err(error) => error.is_over_budget,
                };
                values.find(is_final).unwrap_or(Ok(Value::Undefined))
            }
            Expression::Array(items) => {
                meter.charge_read(meter.array(items.iter().map(|item| self.evaluate(item)))?)
            }
            Expression::Range(ends) => match self.range_bounds(ends)? {
                (first, last) if last.saturating_sub(first) < ROWS_MAX as i64 => {
                    meter.array((first..=last).map(|number| Ok(Value::Int(number))))
                }
                _ => fail(format!("a range has more than {ROWS_MAX} elements")),
            },
            Expression::Not(inner) => Ok((self.evaluate(inner)? == false.into()).into()),
            Expression::Chain(first, rest) => {
                rest.iter().try_fold(self.evaluate(first)?, |left, (operator, right)| {
                    self.apply_operator(&left, *operator, right)
                })
            }
            Expression::Case { subject, branches, otherwise } => self
                .evaluate(self.select_branch(subject.as_deref(), branches)?.unwrap_or(otherwise)),
            Expression::Call(function, arguments, prepared) => {
                function.call(&self.evaluate_all(arguments)?, prepared, &self.input)
            }
        }
    }

    fn evaluate_all(&self, expressions: &[Expression]) -> Result<Vec<Value>> {
        expressions.iter().map(|expression| self.evaluate(expression)).collect()
    }

    fn apply_operator(
        &self,
        left: &Value,
        operator: Operator,
        right: &Expression,
    ) -> Result<Value> {
        if let (Operator::Or, true) | (Operator::And, false) = (operator, left.is_true()) {
            return Ok(left.is_true().into());
        }
        let (right, reading) = (self.evaluate(right)?, self.input.shared);
        operator.apply(
            reading.operand(left, &right),
            reading.operand(&right, left),
            &self.input.meter,
        )
    }

    fn select_branch<'e>(
        &self,
        subject: Option<&Expression>,
        branches: &'e [[Expression; 2]],
    ) -> Result<Option<&'e Expression>> {
        let subject = subject.map(|subject| self.evaluate(subject)).transpose()?;
        for [when, then] in branches {
            let when = self.evaluate(when)?;
            let fits = subject
                .as_ref()
                .map(|subject| strictly_equal(subject, &when, Numbers::ByType, &self.input.meter));
            if fits.unwrap_or(Ok(when.is_true()))? {
                return Ok(Some(then));
            }
        }
        Ok(None)
    }

    fn range_bounds(&self, [first, last]: &[Expression; 2]) -> Result<(i64, i64)> {
        match (self.evaluate(first)?, self.evaluate(last)?) {
            (Value::Int(first), Value::Int(last)) => Ok((first, last)),
            _ => fail("both ends of a range must be integers"),
        }
    }

    fn access(&self, value: &Value, access: &Access) -> Result<Value> {
        let walker = self.input.walker();
        match access {
            Access::Steps(steps) => walker.get(value, steps),
            Access::Index(index) => match walker.meter.bytes_as_text(self.evaluate(index)?)? {
                Value::Int(index) => walker.get(value, &[Step::Index(index)]),
                Value::Text(key) => walker.get(value, &[Step::Key(key)]),
                Value::Undefined | Value::Null => Ok(Value::Undefined),
                other => {
                    fail(format!("an index must be an integer or a string, not {}", other.kind()))
                }
            },
            Access::Slice(ends) => {
                let Value::Array(items) = walker.parse_if_json(value)? else {
                    return fail(format!("a slice needs an array, not {}", value.kind()));
                };
                let (first, last) = self.range_bounds(ends)?;
                let before = position(first, items.len()).saturating_sub(1);
                let slice = items.iter().take(position(last, items.len())).skip(before);
                walker.meter.array(slice.cloned().map(Ok))
            }
        }
    }
}
