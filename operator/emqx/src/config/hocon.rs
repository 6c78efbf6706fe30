//! Parses EMQX's dialect of HOCON. Libraries for HOCON keep no line numbers, and read includes from
//! any path.

use operator_migration::{DEPTH_MAX, Error, Location, Node, NodeValue};

/// The text of the unresolved value that stands for `null` until [`remove_nulls`].
const NULL: &str = "null";
/// The key of a null member, which marks an object that replaces the earlier value.
const REPLACES: &str = "";

/// Loads an included file for the directive at a location and depth.
type Include<'a> = &'a mut dyn FnMut(&str, &Location, usize) -> Result<Node, Error>;

struct Parser<'a> {
    rest: &'a str,
    at: Location,
    include: Include<'a>,
}

/// Parses a document whose first line is at `start`, and whose root is nested `depth` levels deep.
///
/// # Errors
/// The first syntax error, with its line.
pub(super) fn parse<'a>(
    text: &'a str,
    start: Location,
    depth: usize,
    include: Include<'a>,
) -> Result<Node, Error> {
    let mut parser = Parser { rest: text, at: start, include };
    parser.skip_whitespace(true);
    let root = match parser.eat("{") {
        true => parser.parse_members(depth, Some("}"))?,
        false => parser.parse_members(depth, None)?,
    };
    parser.expect_end(root)
}

/// Parses the value of an environment variable, which is plain text unless it is HOCON.
pub(super) fn parse_value(text: &str, at: &Location) -> Result<Node, Error> {
    let include =
        &mut |_: &str, at: &Location, _| Err(at.error("a variable cannot include a file"));
    let mut parser = Parser { rest: text.trim(), at: at.clone(), include };
    let plain = Node::new(NodeValue::Text(text.to_owned()), at.clone());
    parser.skip_whitespace(true);
    match parser.rest.chars().next() {
        Some(first @ ('{' | '[' | '"')) => {
            match parser.parse_node(0).and_then(|value| parser.expect_end(value)) {
                Ok(value) => Ok(value),
                // An IPv6 address also starts with a bracket.
                Err(_) if first == '"' || text.contains("]:") => Ok(plain),
                Err(error) => Err(error),
            }
        }
        _ => single_word(parser.rest)
            .map_or(Ok(plain), |word| Parser { rest: word, ..parser }.parse_node(0)),
    }
}

/// The word that a variable's value consists of, apart from a comment. Such a value is HOCON.
pub(super) fn single_word(text: &str) -> Option<&str> {
    let end = ["#", "//"].iter().filter_map(|it| text.find(it)).min();
    let word = text[..end.unwrap_or(text.len())].trim();
    let is_word = word.starts_with(|it: char| it.is_ascii_alphabetic())
        && word.chars().all(|it| it.is_ascii_alphanumeric() || "_.@%-|".contains(it));
    is_word.then_some(word)
}

/// Makes [`merge`] replace the earlier value with this one, even if both are objects.
pub(super) fn mark_as_replacement(mut node: Node) -> Node {
    if let NodeValue::Map(members) = &mut node.value {
        let null = Node::new(NodeValue::Unresolved(NULL.to_owned()), node.at.clone());
        members.insert(REPLACES.to_owned(), null);
    }
    node
}

/// Merges as HOCON does. A member whose key is a number addresses an array's item, from 1.
pub(super) fn merge(base: &mut Node, new: Node) {
    let is_indexed = has_indexes(&new) != Some(false);
    let members = match new.value {
        NodeValue::Map(members) if !members.contains_key(REPLACES) => members,
        _ => return *base = new,
    };
    let may_hide_members = base.value.may_hide_members();
    match &mut base.value {
        NodeValue::List(items) if is_indexed => {
            let mut members =
                Vec::from_iter(members.into_iter().map(|(key, node)| (array_index(&key), node)));
            members.sort_by_key(|(index, _)| *index);
            for (index, node) in members {
                match index.and_then(|index| items.get_mut(index)) {
                    Some(item) => merge(item, node),
                    None => items.push(node),
                }
            }
        }
        NodeValue::Map(own) => {
            for (key, node) in members {
                match own.get_mut(&key) {
                    Some(known) => {
                        // This setting is an object or an array of them.
                        if key == "authentication"
                            && has_indexes(known) == Some(false)
                            && has_indexes(&node) == Some(true)
                        {
                            *known =
                                Node::new(NodeValue::List(vec![known.clone()]), known.at.clone());
                        }
                        merge(known, node);
                    }
                    None => drop(own.insert(key, node)),
                }
            }
        }
        // It may be an object, whose other members would remain.
        NodeValue::Unresolved(text) if text != NULL => text.clear(),
        NodeValue::Text(_) if may_hide_members => {
            base.value = NodeValue::Unresolved(String::new());
        }
        // What `base` has overridden in earlier files stays overridden.
        _ => *base = mark_as_replacement(Node::new(NodeValue::Map(members), new.at)),
    }
}

/// Removes the settings whose last value is `null`, so that their defaults apply.
pub(super) fn remove_nulls(node: &mut Node) {
    remove(node, &|_, node| matches!(&node.value, NodeValue::Unresolved(text) if text == NULL));
}

/// Removes members and items at any depth. An item has no key.
fn remove(node: &mut Node, is_removed: &dyn Fn(Option<&str>, &Node) -> bool) {
    let is_kept = |key: Option<&str>, node: &mut Node| {
        remove(node, is_removed);
        !is_removed(key, node)
    };
    match &mut node.value {
        NodeValue::List(items) => items.retain_mut(|item| is_kept(None, item)),
        NodeValue::Map(members) => members.retain(|key, node| is_kept(Some(key), node)),
        _ => {}
    }
}

/// An object that has only `value`, at this path.
pub(super) fn nest_at_path(path: Vec<String>, value: Node) -> Node {
    path.into_iter().rev().fold(value, |value, key| {
        let at = value.at.clone();
        Node::new(NodeValue::Map([(key, value)].into()), at)
    })
}

impl<'a> Parser<'a> {
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.at.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, is_taken: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|next| !is_taken(next)).unwrap_or(self.rest.len()))
    }

    fn eat(&mut self, token: &str) -> bool {
        self.rest.starts_with(token) && !self.take(token.len()).is_empty()
    }

    /// Skips spaces and comments, and optionally line ends.
    fn skip_whitespace(&mut self, crosses_lines: bool) {
        loop {
            self.take_while(|next| next.is_whitespace() && (crosses_lines || next != '\n'));
            if !self.rest.starts_with('#') && !self.rest.starts_with("//") {
                return;
            }
            self.take_while(|next| next != '\n' && next != '\r');
        }
    }

    fn expect_end<T>(&mut self, result: T) -> Result<T, Error> {
        self.skip_whitespace(true);
        if self.rest.is_empty() {
            Ok(result)
        } else {
            Err(self.at.error("remove the text after the last bracket"))
        }
    }

    /// Skips to the next member or item. Returns `false` after the closing bracket.
    fn has_next(&mut self, opened: &Location, close: Option<&str>) -> Result<bool, Error> {
        self.skip_whitespace(true);
        while self.eat(",") {
            self.skip_whitespace(true);
        }
        match close {
            Some(close) if self.rest.is_empty() => {
                Err(opened.error(format!("this bracket needs a closing {close}")))
            }
            Some(close) => Ok(!self.eat(close)),
            None => Ok(!self.rest.is_empty()),
        }
    }

    fn parse_members(&mut self, depth: usize, close: Option<&str>) -> Result<Node, Error> {
        let opened = self.at.clone();
        let mut object = Node::empty_map(opened.clone());
        while self.has_next(&opened, close)? {
            let (at, path) = (self.at.clone(), self.parse_key()?);
            let depth = depth + path.len();
            if depth > DEPTH_MAX {
                return Err(at.error(format!(
                    "settings and includes are nested more than {DEPTH_MAX} levels deep"
                )));
            }
            self.skip_whitespace(true);
            let member = if self.eat("=") || self.eat(":") || self.rest.starts_with(['{', '[']) {
                self.skip_whitespace(true);
                nest_at_path(path, self.parse_node(depth)?)
            } else if path == ["include"] {
                self.parse_include(&at, depth)?
            } else {
                return Err(at.error("a key must be followed by =, : or {"));
            };
            merge(&mut object, member);
        }
        Ok(object)
    }

    fn parse_include(&mut self, at: &Location, depth: usize) -> Result<Node, Error> {
        let brackets = ["required(", "file("].map(|word| self.eat(word));
        let name =
            self.parse_quoted()?.ok_or_else(|| at.error("include needs a file name in quotes"))?;
        brackets.into_iter().filter(|is_open| *is_open).for_each(|_| _ = self.eat(")"));
        (self.include)(&name, at, depth)
    }

    fn parse_key(&mut self) -> Result<Vec<String>, Error> {
        let mut path = Vec::new();
        loop {
            let part = match self.parse_quoted()? {
                Some(part) => part,
                None => match self
                    .take_while(|next| !next.is_whitespace() && !".=:{}[],#\"".contains(next))
                {
                    "" => return Err(self.at.error("expected a key")),
                    part => part.to_owned(),
                },
            };
            path.push(part);
            if !self.eat(".") {
                return Ok(path);
            }
        }
    }

    fn parse_node(&mut self, depth: usize) -> Result<Node, Error> {
        let at = self.at.clone();
        if depth > DEPTH_MAX {
            return Err(at.error(format!("arrays are nested more than {DEPTH_MAX} levels deep")));
        }
        if self.eat("{") {
            // EMQX evaluates an object in braces by itself, so it replaces nothing outside them.
            let mut object = self.parse_members(depth, Some("}"))?;
            remove(&mut object, &|key, _| key == Some(REPLACES));
            return Ok(object);
        }
        if !self.eat("[") {
            return Ok(Node::new(self.parse_scalar()?, at));
        }
        let mut items = Vec::new();
        while self.has_next(&at, Some("]"))? {
            items.push(self.parse_node(depth + 1)?);
        }
        Ok(Node::new(NodeValue::List(items), at))
    }

    /// Concatenates the parts of a value up to the end of its line. EMQX drops the spaces between them.
    fn parse_scalar(&mut self) -> Result<NodeValue, Error> {
        let (mut text, mut is_quoted, mut has_variable) = (String::new(), false, false);
        loop {
            if let Some(part) = self.parse_quoted()? {
                (text, is_quoted) = (text + &part, true);
            } else if let Some(end) =
                self.rest.strip_prefix("${").and_then(|rest| rest.find(['}', '\n']))
            {
                (text, has_variable) = (text + self.take(end + 3), true);
            } else {
                match self.take_while(|next| !next.is_whitespace() && !",{}[]#\"$".contains(next)) {
                    "" if self.rest.starts_with('$') => text += self.take(1),
                    "" => return Err(self.at.error("expected a value")),
                    part => text += part,
                }
            }
            self.skip_whitespace(false);
            if self.rest.is_empty()
                || self.rest.starts_with([',', '}', ']', '\n'])
                || self.is_at_member()
            {
                break;
            }
        }
        Ok(match has_variable || text == NULL && !is_quoted {
            true => NodeValue::Unresolved(text),
            false => NodeValue::Text(text),
        })
    }

    /// Whether a key or an include follows. EMQX needs no separator between members.
    fn is_at_member(&mut self) -> bool {
        let (rest, line) = (self.rest, self.at.line);
        // The `$` of a substitution is no key.
        let path =
            self.parse_key().ok().filter(|path| !path.last().is_some_and(|it| it.ends_with('$')));
        self.skip_whitespace(true);
        let is_member =
            path.is_some_and(|path| self.rest.starts_with(['=', ':', '{']) || path == ["include"]);
        (self.rest, self.at.line) = (rest, line);
        is_member
    }

    fn parse_quoted(&mut self) -> Result<Option<String>, Error> {
        let at = self.at.clone();
        let unclosed = || at.error("this string needs a closing quote");
        if self.eat("\"\"\"") {
            let end = self.rest.find("\"\"\"").ok_or_else(unclosed)?;
            // Further quotes at the end belong to the string.
            let more = self.rest[end + 3..].bytes().take_while(|byte| *byte == b'"').count();
            let text = self.take(end + more);
            self.take(3);
            return Ok(Some(without_indent(text)));
        }
        if !self.rest.starts_with('"') {
            return Ok(None);
        }
        let mut is_escaped = true;
        let end = self.rest.find(|next| {
            let ends = next == '"' && !is_escaped;
            is_escaped = next == '\\' && !is_escaped;
            ends
        });
        let literal =
            self.take(end.ok_or_else(unclosed)? + 1).replace('\n', "\\n").replace('\t', "\\t");
        serde_json::from_str(&literal)
            .map(Some)
            .map_err(|_| at.error("this string has an invalid escape: write a backslash as \\\\"))
    }
}

/// `"""~` starts a block whose common indentation is not part of it.
fn without_indent(text: &str) -> String {
    let Some(block) = text.strip_prefix("~\n") else { return text.to_owned() };
    let block = block.strip_suffix('~').unwrap_or(block);
    let spaces = |line: &str| line.len() - line.trim_start_matches(' ').len();
    let indent =
        block.lines().filter(|line| !line.trim().is_empty()).map(spaces).min().unwrap_or(0);
    Vec::from_iter(block.split('\n').map(|line| &line[indent.min(spaces(line))..])).join("\n")
}

/// The position that a key such as `1` addresses in an array.
pub(super) fn array_index(key: &str) -> Option<usize> {
    key.parse::<usize>().ok()?.checked_sub(1)
}

/// Whether all keys of an object are positions. `None` for an empty object or another value.
fn has_indexes(node: &Node) -> Option<bool> {
    let NodeValue::Map(members) = &node.value else { return None };
    let mut keys = members.keys().filter(|key| *key != REPLACES).peekable();
    keys.peek().is_some().then(|| keys.all(|key| array_index(key).is_some()))
}
