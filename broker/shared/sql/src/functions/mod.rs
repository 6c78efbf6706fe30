//! The table of built-in SQL functions, and argument validation.

mod bits;
mod collections;
mod encoding;
mod fields;
mod math;
mod regex_jq;
mod schemas;
mod sparkplug;
mod sprintf;
mod strings;
mod time;
mod types;

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::error::{Result, closest_name, excerpt, fail};
use crate::input::Input;
use crate::meter::{Buffer, Meter};
use crate::pcre::Pcre;
use crate::{Map, Value, json, number};

pub(crate) use encoding::from_hex;
pub(crate) use math::uuid_text;

const TABLES: [&[Function]; 11] = [
    fields::TABLE,
    math::TABLE,
    types::TABLE,
    strings::TABLE,
    regex_jq::TABLE,
    collections::TABLE,
    encoding::TABLE,
    bits::TABLE,
    time::TABLE,
    schemas::TABLE,
    sparkplug::TABLE,
];

/// Maximum arguments of a variadic function.
const MANY: usize = 64;
/// Base cost of a call in steps, sized for the slowest: date and hash functions.
const CALL_STEPS: usize = 64;

/// Name prefixes of unsupported EMQX functions, with the reason.
const ABSENT: [(&str, &str); 6] = [
    ("kv_store_", "rules keep no state"),
    ("proc_dict_", "rules keep no state"),
    ("term_", "Erlang's binary format is not available; use json_encode() and json_decode()"),
    ("contains_topic", "an event has one filter; compare `topic` with `=` or `=~`"),
    ("getenv", "rules can't read the broker's environment"),
    (
        "join_to_sql_values_string",
        "sinks bind values as parameters; write one placeholder for each",
    ),
];

type Run = fn(&Call) -> Result<Value>;
/// Precompiles an argument. Receives `None` if it is not a constant.
type Compile = fn(Option<&Value>) -> Result<Prepared>;
/// The positions of option arguments, and their allowed values.
type Options = &'static [(usize, &'static [&'static str])];

#[derive(Debug)]
pub(crate) struct Function {
    name: &'static str,
    arguments: RangeInclusive<usize>,
    options: Options,
    compile: Option<(usize, Compile)>,
    cost: Cost,
    run: Run,
}

/// A function's cost per byte of string arguments, for work that it does not meter itself.
#[derive(Clone, Copy, Debug)]
struct Cost {
    /// Memory, which includes the result.
    bytes: usize,
    steps: usize,
}

impl Cost {
    /// One pass, with a result about as long as the input.
    const COPY: Self = Self { bytes: 3, steps: 1 };
    /// Per-character conversion, with a result up to several times as long.
    const CONVERT: Self = Self { bytes: 9, steps: 6 };
}

/// An argument that is compiled once, with the statement.
#[derive(Debug)]
pub(crate) enum Prepared {
    Nothing,
    Regex(Box<Pcre>),
    Jq(Box<crate::jq::Program>),
}

const fn function(name: &'static str, arguments: RangeInclusive<usize>, run: Run) -> Function {
    Function { name, arguments, options: &[], compile: None, cost: Cost::COPY, run }
}

/// Declares a function that charges the meter itself.
const fn metered(name: &'static str, arguments: RangeInclusive<usize>, run: Run) -> Function {
    function(name, arguments, run).with_cost(Cost { bytes: 0, steps: 0 })
}

/// The names of all built-in functions.
pub fn function_names() -> impl Iterator<Item = &'static str> {
    TABLES.into_iter().flatten().map(|function| function.name)
}

impl Function {
    const fn with_options(self, options: Options) -> Self {
        Self { options, ..self }
    }

    const fn with_cost(self, cost: Cost) -> Self {
        Self { cost, ..self }
    }

    const fn with_compiler(self, index: usize, compile: Compile) -> Self {
        Self { compile: Some((index, compile)), ..self }
    }

    pub(crate) fn find(name: &str) -> Result<&'static Self, String> {
        let name = excerpt(name).to_ascii_lowercase();
        TABLES.into_iter().flatten().find(|function| function.name == name).ok_or_else(|| {
            let absent = ABSENT.iter().find(|(start, _)| name.starts_with(start));
            match (absent, closest_name(&name, function_names())) {
                (Some((_, why)), _) => format!("`{name}` is not supported: {why}"),
                (_, Some(near)) => format!("there is no function `{name}`; did you mean `{near}`?"),
                _ => {
                    format!("there is no function `{name}`; docs/reference/rule-sql.md lists them")
                }
            }
        })
    }

    /// Whether its first argument names a schema.
    pub(crate) fn takes_schema(&self) -> bool {
        schemas::TABLE.iter().any(|function| function.name == self.name)
    }

    /// Whether the function looks up Sparkplug births.
    pub(crate) fn reads_births(&self) -> bool {
        matches!(self.name, "spb_decode" | "sparkplug_decode")
    }

    pub(crate) fn check_arity(&self, count: usize) -> Result<(), String> {
        let wanted = match self.arguments.clone().into_inner() {
            _ if self.arguments.contains(&count) => return Ok(()),
            (1, 1) => "1 argument".into(),
            (least, most) if least == most => format!("{least} arguments"),
            (least, most) => format!("{least} to {most} arguments"),
        };
        Err(format!("`{}` takes {wanted}, not {count}", self.name))
    }

    /// Checks and compiles an argument, as far as that is possible without a message.
    pub(crate) fn prepare(
        &self,
        index: usize,
        constant: Option<&Value>,
        prepared: &mut Prepared,
    ) -> Result<()> {
        if let Some((_, compile)) = self.compile.filter(|(at, _)| *at == index) {
            *prepared = compile(constant)?;
        }
        constant.map_or(Ok(()), |value| self.check_option(index, value))
    }

    fn check_option(&self, index: usize, value: &Value) -> Result<()> {
        match self.options.iter().find(|(at, _)| *at == index) {
            Some((_, words)) if !value.as_str().is_some_and(|word| words.contains(&word)) => {
                fail(format!("argument {} must be '{}'", index + 1, words.join("' or '")))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn call(
        &self,
        arguments: &[Value],
        prepared: &Prepared,
        input: &Input,
    ) -> Result<Value> {
        let (meter, bytes) =
            (&*input.meter, arguments.iter().map(Value::text_bytes).sum::<usize>());
        let run = || {
            for (index, argument) in arguments.iter().enumerate() {
                self.check_option(index, argument)?;
            }
            meter.check_fits(bytes * self.cost.bytes)?;
            meter.charge_steps(CALL_STEPS + bytes * self.cost.steps)?;
            match (self.run)(&Call { arguments, prepared, input, meter })? {
                // Arrays, maps and shared strings have already been charged.
                result if result.is_unshared_text() => meter.charge_new(result),
                result => meter.charge_read(result),
            }
        };
        run().or_else(|error: crate::EvalError| {
            fail(error.message().prefixed_with(format!("{}()", self.name)))
        })
    }
}

/// A function call. Its methods take a 0-based argument index.
struct Call<'a> {
    arguments: &'a [Value],
    prepared: &'a Prepared,
    input: &'a Input<'a>,
    meter: &'a Meter,
}

impl Call<'_> {
    fn has_argument(&self, index: usize) -> bool {
        index < self.arguments.len()
    }

    fn value(&self, index: usize) -> &Value {
        self.arguments.get(index).unwrap_or(&Value::Undefined)
    }

    /// Builds a string with `write`.
    fn build_string(&self, write: impl FnOnce(&mut Buffer) -> Result<()>) -> Result<Value> {
        let mut out = self.meter.buffer();
        write(&mut out)?;
        out.to_value()
    }

    /// Builds an array from existing values.
    fn build_array<'v>(&self, items: impl Iterator<Item = &'v Value>) -> Result<Value> {
        self.meter.array(items.cloned().map(Ok))
    }

    fn wrong_argument<T>(&self, index: usize, wanted: &str) -> Result<T> {
        fail(format!(
            "argument {} must be {wanted}, but is {}",
            index + 1,
            self.value(index).kind()
        ))
    }

    fn text(&self, index: usize) -> Result<&str> {
        self.value(index).as_str().map_or_else(|| self.wrong_argument(index, "a string"), Ok)
    }

    fn text_or(&self, index: usize, default: &'static str) -> Result<&str> {
        if self.has_argument(index) { self.text(index) } else { Ok(default) }
    }

    fn is_option(&self, index: usize, option: &str) -> bool {
        self.value(index).as_str() == Some(option)
    }

    fn bytes(&self, index: usize) -> Result<&[u8]> {
        self.value(index)
            .as_bytes()
            .map_or_else(|| self.wrong_argument(index, "a string or binary data"), Ok)
    }

    fn float(&self, index: usize) -> Result<f64> {
        number::to_nearest_f64(self.value(index))
            .map_or_else(|| self.wrong_argument(index, "a number"), Ok)
    }

    fn integer(&self, index: usize) -> Result<i128> {
        let value = self.value(index);
        if number::is_integer(value) {
            number::to_i128(value)
        } else {
            self.wrong_argument(index, "an integer")
        }
    }

    fn count(&self, index: usize) -> Result<usize> {
        usize::try_from(self.integer(index)?)
            .or_else(|_| fail(format!("argument {} is negative or too large", index + 1)))
    }

    /// Converts a 1-based position argument to a 0-based index.
    fn zero_based_index(&self, index: usize) -> Result<usize> {
        self.count(index)?.checked_sub(1).map_or_else(|| fail("positions start at 1"), Ok)
    }

    /// An argument, parsed if it is a JSON string.
    fn parsed_argument(&self, index: usize) -> Result<Value> {
        self.input.walker().parse_if_json(self.value(index))
    }

    /// Parses a string argument that must be JSON.
    fn json(&self, index: usize) -> Result<Value> {
        match self.input.shared.json_of(self.value(index)) {
            Some(json) => json.cloned(),
            None => json::read(self.bytes(index)?, self.meter),
        }
    }

    fn array(&self, index: usize) -> Result<Arc<Vec<Value>>> {
        match self.parsed_argument(index)? {
            Value::Array(items) => Ok(items),
            _ => self.wrong_argument(index, "an array"),
        }
    }

    fn map(&self, index: usize) -> Result<Arc<Map>> {
        match self.parsed_argument(index)? {
            Value::Map(map) => Ok(map),
            Value::Array(items) if items.is_empty() => {
                self.meter.allocate(size_of::<Map>()).map(|()| Arc::default())
            }
            _ => self.wrong_argument(index, "a map"),
        }
    }
}

fn size(count: usize) -> Result<Value> {
    Ok(Value::integer(count as i128))
}
