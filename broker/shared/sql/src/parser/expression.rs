//! A Pratt parser for SQL expressions.

use mqtt_protocol::topic;

use super::lexer::Kind;
use super::{Parsed, Parser};
use crate::expression::{Access, Expression};
use crate::functions::{Function, Prepared};
use crate::limits::DEPTH_MAX;
use crate::operator::Operator;
use crate::{Value, number};

/// Maximum regular expressions and jq programs per statement.
const COMPILED_MAX: usize = 64;

const NOT_POWER: u8 = 3;
const SIGN_POWER: u8 = 7;
const OPERATORS: [(&str, Operator, u8); 18] = [
    ("or", Operator::Or, 1),
    ("and", Operator::And, 2),
    ("=", Operator::Equal, 4),
    ("!=", Operator::Unequal, 4),
    ("<>", Operator::Unequal, 4),
    ("<", Operator::Less, 4),
    ("<=", Operator::AtMost, 4),
    (">", Operator::Greater, 4),
    (">=", Operator::AtLeast, 4),
    ("=~", Operator::Matches, 4),
    ("in", Operator::In, 4),
    ("not", Operator::NotIn, 4),
    ("+", Operator::Add, 5),
    ("-", Operator::Subtract, 5),
    ("*", Operator::Multiply, 6),
    ("/", Operator::Divide, 6),
    ("div", Operator::Quotient, 6),
    ("mod", Operator::Remainder, 6),
];

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Parsed<Expression> {
        self.expression_above(0)
    }

    fn expression_above(&mut self, floor: u8) -> Parsed<Expression> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return self
                .error(self.peek(0).at, format!("nest expressions at most {DEPTH_MAX} deep"));
        }
        let first = self.prefix_expression()?;
        let mut rest = Vec::new();
        while let Some(&(_, operator, power)) =
            OPERATORS.iter().find(|(text, _, power)| *power > floor && self.peek(0).is(text))
        {
            self.take();
            rest.push((operator, self.right_operand(operator, power)?));
        }
        self.depth -= 1;
        Ok(if rest.is_empty() { first } else { Expression::Chain(first.into(), rest) })
    }

    fn right_operand(&mut self, operator: Operator, power: u8) -> Parsed<Expression> {
        if operator == Operator::NotIn {
            self.expect("IN")?;
        }
        if matches!(operator, Operator::In | Operator::NotIn) && self.eat("(") {
            return self.list(")").map(|(_, items)| Expression::Array(items));
        }
        let at = self.peek(0).at;
        let right = self.expression_above(power)?;
        if let (Operator::Matches, Expression::Constant(Value::Text(filter))) = (operator, &right) {
            topic::validate_filter(filter).or_else(|error| self.error(at, error.to_string()))?;
        }
        Ok(right)
    }

    fn prefix_expression(&mut self) -> Parsed<Expression> {
        if self.eat("NOT") {
            return Ok(Expression::Not(self.expression_above(NOT_POWER)?.into()));
        }
        if self.peek(0).is("-") || self.peek(0).is("+") {
            let sign = self.take().text;
            if self.peek(0).kind == Kind::Number {
                return self.number(sign);
            }
            let factor = Expression::Constant(Value::Int(if sign == "-" { -1 } else { 1 }));
            return Ok(Expression::Chain(
                self.expression_above(SIGN_POWER)?.into(),
                vec![(Operator::Multiply, factor)],
            ));
        }
        let base = self.primary()?;
        let mut accesses = Vec::new();
        while let Some(access) = self.access()? {
            accesses.push(access);
        }
        Ok(if accesses.is_empty() { base } else { Expression::Access(base.into(), accesses) })
    }

    fn access(&mut self) -> Parsed<Option<Access>> {
        let at = self.peek(0).at;
        if let Some(step) = self.step()? {
            return self
                .reject_alias_only_steps(at, vec![step])
                .map(|steps| Some(Access::Steps(steps)));
        }
        if !self.eat("[") {
            return Ok(None);
        }
        let (first, last) = (self.expression()?, self.clause("..")?);
        self.expect("]")?;
        Ok(Some(match last {
            Some(last) => Access::Slice([first, last]),
            None => Access::Index(first),
        }))
    }

    fn primary(&mut self) -> Parsed<Expression> {
        if self.peek(1).is("(") && ["div", "mod", "null"].iter().any(|name| self.peek(0).is(name)) {
            return self.call();
        }
        let words = [
            ("true", true.into()),
            ("false", false.into()),
            ("null", Value::Null),
            ("undefined", Value::Undefined),
        ];
        if let Some((_, value)) = words.into_iter().find(|(word, _)| self.eat(word)) {
            return Ok(Expression::Constant(value));
        }
        match self.peek(0).kind {
            Kind::Number => self.number(""),
            _ if self.at_quoted_name() => self.reference(),
            Kind::Quoted => Ok(Expression::Constant(self.take().content().into())),
            _ if self.eat("(") => {
                self.expression().and_then(|inner| self.expect(")").map(|()| inner))
            }
            _ if self.eat("[") => self.array(),
            _ if self.eat("CASE") => self.case(),
            _ if !self.at_name() => self.expected("a field, a value or a function"),
            _ if self.peek(1).is("(") => self.call(),
            _ => self.reference(),
        }
    }

    fn number(&mut self, sign: &str) -> Parsed<Expression> {
        let Some(value) = number::from_text(&format!("{sign}{}", self.peek(0).text)) else {
            return self.expected("a decimal number");
        };
        self.take();
        Ok(Expression::Constant(value))
    }

    /// Parses comma-separated expressions up to `close`, with their offsets.
    fn list(&mut self, close: &str) -> Parsed<(Vec<usize>, Vec<Expression>)> {
        let (mut offsets, mut items) = (Vec::new(), Vec::new());
        while !self.eat(close) {
            if !items.is_empty() && !self.eat(",") {
                return self.expected(&format!("a comma or `{close}`"));
            }
            offsets.push(self.peek(0).at);
            items.push(self.expression()?);
        }
        Ok((offsets, items))
    }

    fn array(&mut self) -> Parsed<Expression> {
        if self.eat("]") {
            return Ok(Expression::Array(Vec::new()));
        }
        let first = self.expression()?;
        if let Some(last) = self.clause("..")? {
            return self.expect("]").map(|()| Expression::Range([first, last].into()));
        }
        let mut items = vec![first];
        while let Some(item) = self.clause(",")? {
            items.push(item);
        }
        self.expect("]").map(|()| Expression::Array(items))
    }

    fn case(&mut self) -> Parsed<Expression> {
        let subject = if self.peek(0).is("WHEN") { None } else { Some(self.expression()?.into()) };
        let mut branches = Vec::new();
        while let Some(when) = self.clause("WHEN")? {
            self.expect("THEN")?;
            branches.push([when, self.expression()?]);
        }
        if branches.is_empty() {
            return self.expected("`WHEN`");
        }
        let otherwise =
            self.clause("ELSE")?.unwrap_or(Expression::Constant(Value::Undefined)).into();
        self.expect("END").map(|()| Expression::Case { subject, branches, otherwise })
    }

    fn call(&mut self) -> Parsed<Expression> {
        let name = self.take();
        let function = Function::find(name.text).or_else(|message| self.error(name.at, message))?;
        self.expect("(")?;
        let (offsets, arguments) = self.list(")")?;
        function.check_arity(arguments.len()).or_else(|message| self.error(name.at, message))?;
        let mut prepared = Prepared::Nothing;
        for (index, (argument, at)) in arguments.iter().zip(offsets).enumerate() {
            let constant =
                if let Expression::Constant(value) = argument { Some(value) } else { None };
            function
                .prepare(index, constant, &mut prepared)
                .or_else(|error| self.error(at, error.to_string()))?;
        }
        if function.reads_births() {
            self.schemas.get_or_insert_default();
        }
        if function.takes_schema() {
            let names = self.schemas.get_or_insert_default();
            if let Some(Expression::Constant(Value::Text(name))) = arguments.first()
                && !names.iter().any(|known| **known == **name)
            {
                names.push(name.to_string());
            }
        }
        self.compiled += usize::from(!matches!(prepared, Prepared::Nothing));
        if self.compiled > COMPILED_MAX {
            return self.error(
                name.at,
                format!("use at most {COMPILED_MAX} regular expressions and jq programs"),
            );
        }
        Ok(Expression::Call(function, arguments, prepared))
    }
}
