//! Maps a schema error to a line and column in the user's file.
//!
//! The compiler reports positions within a definition's text, which is either a string in the file
//! or the JSON generated from an inline definition.

use serde_saphyr::granit_parser::{Event, Parser};

/// A line and column, both 1-based.
pub(super) type Position = (usize, usize);

/// The values of a YAML text, in their order.
pub(super) struct Outline<'a> {
    text: &'a str,
    nodes: Vec<Node>,
}

struct Node {
    /// Such as `[0].spec.versions[1]`, for the first document.
    path: String,
    /// The position of the key, or of the value if there is no key.
    key_position: Position,
    /// Where the value starts.
    start: Position,
    /// The text of a scalar.
    scalar: Option<String>,
}

/// A list or a map that has not ended yet.
enum Open {
    List { path: String, length: usize },
    Map { path: String, key: Option<(String, Position)> },
}

impl<'a> Outline<'a> {
    /// Parses up to the first syntax error.
    pub(super) fn parse(text: &'a str) -> Self {
        let (mut nodes, mut open) =
            (Vec::new(), vec![Open::List { path: String::new(), length: 0 }]);
        for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
            let start = (span.start.line(), span.start.col() + 1);
            let scalar = match &event {
                Event::Scalar { value: text, .. } => Some(text.to_string()),
                Event::Alias { .. } | Event::SequenceStart { .. } | Event::MappingStart { .. } => {
                    None
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                    open.pop();
                    continue;
                }
                _ => continue,
            };
            let (path, key_position) = match open.last_mut() {
                Some(Open::List { path, length }) => {
                    *length += 1;
                    (format!("{path}[{}]", *length - 1), start)
                }
                Some(Open::Map { path, key }) => match key.take() {
                    Some((key, key_position)) => (format!("{path}.{key}"), key_position),
                    None => {
                        *key = Some((scalar.clone().unwrap_or_default(), start));
                        (String::new(), start)
                    }
                },
                None => break,
            };
            match event {
                Event::SequenceStart { .. } => {
                    open.push(Open::List { path: path.clone(), length: 0 })
                }
                Event::MappingStart { .. } => {
                    open.push(Open::Map { path: path.clone(), key: None })
                }
                _ => {}
            }
            if !path.is_empty() {
                nodes.push(Node { path, key_position, start, scalar });
            }
        }
        Self { text, nodes }
    }

    fn node(&self, path: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.path == path)
    }

    /// The path of the object with this kind and name.
    pub(super) fn object_path(&self, kind: &str, name: &str) -> Option<&str> {
        let kinds = self.nodes.iter().filter(|node| node.scalar.as_deref() == Some(kind));
        kinds.filter_map(|node| node.path.strip_suffix(".kind")).find(|root| {
            let named = self.node(&format!("{root}.metadata.name"));
            named.is_some_and(|node| node.scalar.as_deref() == Some(name))
        })
    }

    /// The position of a field, or of its nearest existing ancestor.
    pub(super) fn field_position(&self, path: &str) -> Option<Position> {
        let outer = path.rmatch_indices(['.', '[']).map(|(end, _)| &path[..end]);
        std::iter::once(path)
            .chain(outer)
            .find_map(|path| self.node(path))
            .map(|node| node.key_position)
    }

    /// Maps a position in `text` to the file, if `text` is a string at or below `path`.
    pub(super) fn locate_in_string(
        &self,
        path: &str,
        text: &str,
        (line, column): Position,
    ) -> Option<Position> {
        let has_text = |node: &&Node| node.scalar.as_deref() == Some(text);
        let node = self.nodes.iter().filter(|node| node.path.starts_with(path)).find(has_text)?;
        // An unexpected end of input is reported after the last line.
        let Some(wanted) = text.lines().nth(line.checked_sub(1)?) else {
            let last = text.lines().last()?.chars().count();
            return self.locate_in_string(path, text, (text.lines().count(), last + 1));
        };
        // A block starts at its first line that is not empty.
        let empty = text.lines().take_while(|line| line.trim().is_empty()).count();
        let number = (node.start.0 + line - 1).checked_sub(empty)?;
        let own = self.text.lines().nth(number.checked_sub(1)?)?;
        // Escapes and folded lines change the text, so it is not found then.
        let before = own[..own.rfind(wanted)?].chars().count();
        Some((number, before + column))
    }

    /// Maps a position in `json`, generated from the value at `path`, to the file.
    pub(super) fn in_value(&self, path: &str, json: &str, place: Position) -> Option<Position> {
        let has = |key: &str| self.node(&format!("{path}.{key}")).is_some();
        self.node(path)
            .filter(|it| it.scalar.is_none() && !has("configMapRef") && !has("source"))?;
        let made = Outline::parse(json);
        let node = made.nodes.iter().rfind(|node| node.key_position <= place)?;
        let own = self.node(&format!("{path}{}", node.path.strip_prefix("[0]")?))?;
        Some(if place < node.start || own.scalar.is_none() { own.key_position } else { own.start })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "kind: Secret\r\n---\r\nkind: MqttSchema\r\nmetadata: {name: a}\r\nspec:\r\n  \
        block: |\r\n\r\n    one\r\n      two\r\n  quoted: 'ä b'\r\n  folded: >\r\n    a\r\n    b\r\n  \
        inline:\r\n    z: 1\r\n    a: [x, {type: nmber}]\r\n";

    #[test]
    fn a_position_in_a_definition_is_mapped_to_the_users_file() {
        let file = Outline::parse(FILE);
        assert_eq!(file.object_path("MqttSchema", "a"), Some("[1]"));
        assert_eq!(file.object_path("MqttSchema", "b"), None);
        assert_eq!(file.field_position("[1].spec.inline.absent[2]"), Some((14, 3)));
        assert_eq!(file.locate_in_string("[1].spec", "\none\n  two\n", (3, 4)), Some((9, 8)));
        assert_eq!(file.locate_in_string("[1].spec", "\none\n  two\n", (4, 1)), Some((9, 10)));
        assert_eq!(file.locate_in_string("[1].spec", "ä b", (1, 3)), Some((10, 14)));
        assert_eq!(file.locate_in_string("[1].spec", "a b\n", (1, 3)), None);
        let json = "{\n  \"a\": [\n    \"x\",\n    {\n      \"type\": \"nmber\"\n    }\n  ]\n}";
        assert_eq!(file.in_value("[1].spec.inline", json, (5, 15)), Some((16, 19)));
        assert_eq!(file.in_value("[1].spec.inline", json, (5, 7)), Some((16, 13)));
    }
}
