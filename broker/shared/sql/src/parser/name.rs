//! Parses paths, and resolves them to aliases and fields.

use super::lexer::Kind;
use super::{Parsed, Parser};
use crate::expression::{Access, Expression, Place};
use crate::input::MESSAGE_FIELDS;
use crate::limits::DEPTH_MAX;
use crate::path::Step;
use crate::{Event, Path};

impl Parser<'_> {
    /// Whether a double-quoted field or alias comes next. Other quoted text is a string.
    pub(super) fn at_quoted_name(&self) -> bool {
        let token = self.peek(0);
        token.text.starts_with('"') && {
            let name = token.content();
            is_field(&name) || self.aliases.iter().any(|(_, alias)| alias.root() == Some(&name))
        }
    }

    /// A path that starts at an alias or at a field.
    pub(super) fn reference(&mut self) -> Parsed<Expression> {
        let token = self.peek(0);
        let (root, path) = (token.content(), self.path()?);
        let path = Path(self.reject_alias_only_steps(token.at, path.0)?);
        let (mut meanings, is_final) = self.resolve_alias_scopes(&path);
        let is_in_payload = root == "payload" && path.0.len() > 1;
        if meanings.is_empty() {
            self.fields.push(token);
        }
        if meanings.is_empty() || is_in_payload || (!is_final && is_field(&root)) {
            let field = Expression::Field(root.into());
            let field = match &path.0[1..] {
                [] => field,
                steps => Expression::Access(field.into(), vec![Access::Steps(steps.to_vec())]),
            };
            // In EMQX, message fields take precedence in WHERE, and aliases elsewhere.
            meanings
                .insert(if is_in_payload && self.is_in_where { 0 } else { meanings.len() }, field);
        }
        Ok(match <[_; 1]>::try_from(meanings) {
            Ok([only]) => only,
            Err(meanings) => Expression::First(meanings),
        })
    }

    /// The alias scopes that may resolve a path, innermost first, and whether the last shadows the
    /// message field. As in EMQX, an alias without a value shadows nothing in its own list.
    fn resolve_alias_scopes(&mut self, path: &Path) -> (Vec<Expression>, bool) {
        let mut meanings = Vec::new();
        for place in [Place::Do, Place::Item, Place::Columns] {
            let overlaps = |alias: &Path| match place {
                Place::Item => path.0.starts_with(&alias.0),
                _ => alias.keys().iter().zip(path.keys()).all(|(a, b)| a == b),
            };
            let mut fitting = (self.aliases.iter().enumerate())
                .filter(|(_, (at, alias))| *at == place && overlaps(alias));
            let Some((slot, (_, last))) = fitting.clone().next_back() else { continue };
            self.alias_read = self.alias_read.max(Some(slot));
            let skipped = if place == Place::Item { last.0.len() } else { 0 };
            meanings.push(Expression::Selected(place, path.0[skipped..].to_vec()));
            if self.list != Some(place)
                && fitting.any(|(_, (_, alias))| path.0.starts_with(&alias.0))
            {
                return (meanings, true);
            }
        }
        (meanings, false)
    }

    /// Rejects path steps that are valid only in an alias.
    pub(super) fn reject_alias_only_steps(&self, at: usize, steps: Vec<Step>) -> Parsed<Vec<Step>> {
        if steps.iter().any(|step| matches!(step, Step::Prepend | Step::Append)) {
            return self.error(at, "the first element of an array has the index 1");
        }
        Ok(steps)
    }

    /// A name, and the keys and plain indexes after it.
    pub(super) fn path(&mut self) -> Parsed<Path> {
        let at = self.peek(0).at;
        let mut steps = vec![self.key()?];
        while let Some(step) = self.step()? {
            steps.push(step);
        }
        if steps.len() > DEPTH_MAX {
            return self.error(at, format!("a path can have at most {DEPTH_MAX} levels"));
        }
        Ok(Path(steps))
    }

    fn key(&mut self) -> Parsed<Step> {
        match self.peek(0).kind {
            Kind::Word | Kind::Quoted => Ok(Step::Key(self.take().content().into())),
            _ => self.expected("a name"),
        }
    }

    pub(super) fn step(&mut self) -> Parsed<Option<Step>> {
        if self.eat(".") {
            return self.key().map(Some);
        }
        let is_negative = self.peek(1).is("-");
        let sign = usize::from(is_negative || self.peek(1).is("+"));
        let in_brackets = self.peek(0).is("[") && self.peek(sign + 2).is("]");
        let step = match (self.peek(sign + 1).text.parse::<i64>(), is_negative) {
            (Ok(0), false) if in_brackets => Step::Prepend,
            (Ok(0), true) if in_brackets => Step::Append,
            (Ok(index), _) if in_brackets => Step::Index(if is_negative { -index } else { index }),
            _ => return Ok(None),
        };
        self.next += sign + 3;
        Ok(Some(step))
    }
}

/// Whether a message or any event has such a field.
fn is_field(name: &str) -> bool {
    MESSAGE_FIELDS.contains(&name)
        || Event::ALL.into_iter().flat_map(Event::fields).any(|field| field == name)
}
