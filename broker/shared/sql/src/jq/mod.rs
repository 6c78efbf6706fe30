//! The SQL function `jq`: runs the jaq interpreter on rule values, within the message's budget.

mod arithmetic;
mod library;
mod meter;
mod regex_filters;
mod value;

use std::fmt;

use jaq_core::data::HasLut;
use jaq_core::load::lex::{StrPart, Tok, Token};
use jaq_core::load::{self, Arena, File, Lexer, Loader};
use jaq_core::{Compiler, Ctx, DataT, Filter, Lut, Vars};

use crate::Value;
use crate::error::{Result, excerpt, fail};
use crate::input::Input;
use value::Jq;

/// Maximum brackets in a program. jaq's lexer recurses into each.
const BRACKETS_MAX: usize = 200;
/// Maximum [`max_depth`] of a program, which bounds recursion in jaq's parser and compiler.
const HEIGHT_MAX: usize = 256;
/// Meter steps per interpreter step.
const STEPS: usize = 32;

/// A compiled program.
pub(crate) struct Program(Filter<Metered>);

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Program")
    }
}

struct Metered;

impl DataT for Metered {
    type V<'a> = Jq;
    type Data<'a> = Run<'a>;
}

#[derive(Clone)]
struct Run<'a> {
    terms: &'a Lut<Metered>,
    now_ns: i64,
    patterns: &'a regex_filters::Compiled,
    /// Each suspended computation holds a clone.
    _held: meter::Held<256>,
}

impl<'a> HasLut<'a, Metered> for Run<'a> {
    /// jaq calls this at every step.
    fn lut(&self) -> &'a Lut<Metered> {
        meter::charge_steps(STEPS);
        self.terms
    }
}

impl Program {
    pub(crate) fn compile(code: &str) -> Result<Self> {
        let too_large = || fail("the jq program is too large; split it into several calls");
        if code.matches(['(', '[', '{']).count() > BRACKETS_MAX {
            return too_large();
        }
        if max_depth(&Lexer::new(code).lex().unwrap_or_default())? > HEIGHT_MAX {
            return too_large();
        }
        let arena = Arena::default();
        let modules = Loader::new(library::definitions()).load(&arena, File { code, path: () });
        let modules = modules
            .or_else(|errors| fail(describe_load_error(errors.first().map(|(_, error)| error))))?;
        Compiler::default().with_funs(library::natives()).compile(modules).map(Self).or_else(
            |errors| {
                let name =
                    errors.iter().flat_map(|(_, names)| names).next().map_or("", |(name, _)| name);
                fail(format!(
                    "the jq program uses `{}`, which is not defined in that form",
                    excerpt(name)
                ))
            },
        )
    }

    /// The array of the program's outputs.
    pub(crate) fn run(&self, value: Value, input: &Input) -> Result<Value> {
        meter::run(&input.meter, || {
            let (now_ns, patterns) = (input.context.now_ns, &regex_filters::Compiled::default());
            let run = Run { terms: &self.0.lut, now_ns, patterns, _held: meter::Held::new() };
            let outputs = self.0.id.run((Ctx::<Metered>::new(run, Vars::new([])), Jq::of(value)));
            input.meter.array(outputs.map(|output| match output.map_err(jaq_core::Exn::get_err) {
                Ok(output) => Ok(output.into_value()),
                Err(Ok(error)) => fail(format!("the program raised an error ({error})")),
                Err(Err(_)) => fail("the program halted"),
            }))
        })
    }
}

fn describe_load_error(error: Option<&load::Error<&str>>) -> String {
    let expectation = match error {
        Some(load::Error::Lex(errors)) => errors.first().map(|(wanted, at)| (wanted.as_str(), *at)),
        Some(load::Error::Parse(errors)) => {
            errors.first().map(|(wanted, at)| (wanted.as_str(), *at))
        }
        _ => None,
    };
    match expectation {
        Some((wanted, "")) => format!("the jq program ends too early: expected {wanted}"),
        Some((wanted, at)) => {
            format!("the jq program is not valid at `{}`: expected {wanted}", excerpt(at))
        }
        None => "a jq program can't load modules".into(),
    }
}

/// The lists of tokens in a block or a string.
fn nested_tokens<'t, 's>(token: &'t Token<&'s str>) -> Vec<&'t [Token<&'s str>]> {
    let term = |part: &'t StrPart<_, _>| match part {
        StrPart::Term(term) => Some(std::slice::from_ref(term)),
        _ => None,
    };
    match &token.1 {
        Tok::Block(tokens) => vec![tokens],
        Tok::Str(parts) => parts.iter().filter_map(term).collect(),
        _ => Vec::new(),
    }
}

/// An upper bound on the depth of the syntax tree. Also validates definitions.
fn max_depth(tokens: &[Token<&str>]) -> Result<usize> {
    let weight = |token: &Token<&str>| match token.0 {
        ":" | "then" | "else" | "end" => 0,
        // The parser recurses at these, with 10 KiB of stack in a build without optimisation.
        "-" | "try" | "reduce" | "foreach" | "label" | "def" => 3,
        "if" => 6,
        _ => 1,
    };
    let own = tokens.iter().map(weight).sum::<usize>().max(tokens.len() / 2);
    let mut tallest = 0;
    for (index, token) in tokens.iter().enumerate().take_while(|_| own <= HEIGHT_MAX) {
        check_definition(&tokens[index..])?;
        // The compiler copies a string that is a key, so strings in strings grow exponentially.
        let toll = if let Tok::Str(parts) = &token.1 { parts.len() + 48 } else { 4 };
        let inside = nested_tokens(token)
            .into_iter()
            .try_fold(0, |most, list| max_depth(list).map(|own| own.max(most)))?;
        tallest = tallest.max(toll + inside);
    }
    Ok(own + tallest)
}

/// Rejects recursion with a filter argument. It chains closures on the heap, and dropping that
/// chain would overflow the stack.
fn check_definition(tokens: &[Token<&str>]) -> Result<()> {
    let [Token("def", _), Token(name, _), Token(_, Tok::Block(parameters)), rest @ ..] = tokens
    else {
        return Ok(());
    };
    let mut open = 1;
    let mut body = rest.iter().take_while(|token| {
        open += i32::from(token.0 == "def") - i32::from(token.0 == ";");
        open > 0
    });
    if parameters.iter().any(|token| matches!(token.1, Tok::Word))
        && body.any(|token| mentions(token, name))
    {
        return fail(format!(
            "`{}` calls itself, so its parameters must be `$values`",
            excerpt(name)
        ));
    }
    Ok(())
}

fn mentions(token: &Token<&str>, name: &str) -> bool {
    token.0 == name || nested_tokens(token).into_iter().flatten().any(|token| mentions(token, name))
}
