//! Reads an XML file as a tree of settings. It has no DTD, and so no entities of its own.

use indexmap::IndexMap;
use operator_migration::{DEPTH_MAX, Error, Location, Node, NodeValue};
use roxmltree::Document;

/// The name of the first element, without parsing the file.
pub(crate) fn root_name(mut text: &str) -> Option<&str> {
    loop {
        text = text.split_once('<')?.1;
        if text.starts_with("!--") {
            text = text.split_once("-->")?.1;
        } else if !text.starts_with(['?', '!']) {
            return text.split(|next: char| next.is_whitespace() || ">/".contains(next)).next();
        }
    }
}

/// The root element's content. Repeated elements become an array.
pub(crate) fn parse(name: &str, text: &str) -> Result<Node, Error> {
    let file = Location::of_file(name);
    check_depth(text).map_err(|line| {
        file.plus_lines(line)
            .error(format!("elements are nested more than {DEPTH_MAX} levels deep"))
    })?;
    let document = Document::parse(text).map_err(|error| match error {
        roxmltree::Error::DtdDetected => {
            file.error("remove the DOCTYPE, and write the values of its entities in place")
        }
        error => file
            .plus_lines(error.pos().row as usize)
            .error(format!("this is not valid XML: {error}")),
    })?;
    let line_ends = Vec::from_iter(text.match_indices('\n').map(|(at, _)| at));
    Ok(element_to_node(document.root_element(), &|offset| {
        file.plus_lines(line_ends.partition_point(|end| *end < offset) + 1)
    }))
}

/// Limits the nesting before the parser recurses into it. Returns the line of the deepest tag.
fn check_depth(text: &str) -> Result<(), usize> {
    let (mut depth, mut rest) = (0_usize, text);
    while let Some((_, tag)) = rest.split_once('<') {
        let end = [("!--", "-->"), ("![CDATA[", "]]>"), ("?", "?>")]
            .into_iter()
            .find(|(start, _)| tag.starts_with(start));
        if let Some((_, end)) = end {
            rest = tag.split_once(end).map_or("", |(_, after)| after);
            continue;
        }
        // An attribute's value may contain `>`.
        let mut quote = None;
        let length = tag.find(|next| {
            quote = if quote == Some(next) {
                None
            } else {
                quote.or(['"', '\''].contains(&next).then_some(next))
            };
            next == '>' && quote.is_none()
        });
        let (inside, after) = tag.split_at(length.unwrap_or(tag.len()));
        depth = if inside.starts_with('/') {
            depth.saturating_sub(1)
        } else {
            depth + usize::from(!inside.ends_with('/') && !inside.starts_with('!'))
        };
        if depth > DEPTH_MAX {
            return Err(text[..text.len() - tag.len()].lines().count());
        }
        rest = after;
    }
    Ok(())
}

fn element_to_node(element: roxmltree::Node<'_, '_>, locate: &dyn Fn(usize) -> Location) -> Node {
    let mut children: IndexMap<String, Vec<Node>> = IndexMap::new();
    for child in element.children().filter(roxmltree::Node::is_element) {
        children
            .entry(child.tag_name().name().to_owned())
            .or_default()
            .push(element_to_node(child, locate));
    }
    let text: String =
        element.children().filter(roxmltree::Node::is_text).filter_map(|it| it.text()).collect();
    let root = element.document().root_element();
    // File RBAC compares these with the whitespace around them.
    let exact: &[&str] = match root.tag_name().name() {
        "file-rbac" => &["name", "password", "id", "topic", "shared-group"],
        "hivemq" => &["name"],
        "extension-configuration" => &["listener-name"],
        _ => &[],
    };
    let is_exact = exact.contains(&element.tag_name().name());
    let text = if is_exact { &text } else { text.trim() };
    // HiveMQ replaces every `${…}` in config.xml before it parses it. In other files, a script may.
    let is_config = root.has_tag_name("hivemq");
    let is_name =
        |rest: &str| is_config || rest.starts_with(|first: char| first.is_ascii_uppercase());
    let value = match (text.split("${").skip(1).any(is_name), children.is_empty()) {
        (true, true) => NodeValue::Unresolved(text.to_owned()),
        // The variable may hold further elements.
        (true, false) => NodeValue::Unresolved(String::new()),
        (false, true) => NodeValue::Text(text.to_owned()),
        (false, false) => {
            let one = |mut all: Vec<Node>| match all.len() {
                1 => all.remove(0),
                _ => Node::new(NodeValue::List(all), locate(element.range().start)),
            };
            NodeValue::Map(children.into_iter().map(|(name, all)| (name, one(all))).collect())
        }
    };
    Node::new(value, locate(element.range().start))
}
