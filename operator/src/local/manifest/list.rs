//! Expands `kind: List`, as printed by `kubectl get -o yaml`, into separate documents. Pure.

use serde_json::Value;

use super::{document, line_numbers};

/// Returns each List item as JSON, with its first line within the document. `None` if the document
/// is not a valid List.
pub(super) fn items(text: &str) -> Option<Vec<(String, usize)>> {
    // Avoid parsing ordinary documents twice.
    if !text.contains("List") || !text.contains("items") {
        return None;
    }
    let value: Value = serde_saphyr::from_str_with_options(text, document::options()).ok()?;
    if value["kind"] != "List" || value["apiVersion"] != "v1" {
        return None;
    }
    let items = value["items"].as_array()?.iter().enumerate();
    let lines = line_numbers::Lines::of(text);
    let item = |(at, item): (usize, &Value)| {
        (item.to_string(), lines.line_at(&format!("items[{at}]")).unwrap_or(1))
    };
    Some(items.map(item).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_list_is_expanded_into_its_items() {
        let text = "apiVersion: v1\nitems:\n- kind: A\n  b: 1\n- kind: B\nkind: List\n";
        let found = items(text).unwrap();
        assert_eq!(found.iter().map(|(_, line)| *line).collect::<Vec<_>>(), [3, 5]);
        assert_eq!(found[1].0, r#"{"kind":"B"}"#);
        assert_eq!(items("apiVersion: v1\nkind: List\nitems: []\n").unwrap(), []);
        assert_eq!(items("kind: ListOfThings\nitems: [{a: 1}]\n"), None);
        assert_eq!(items("kind: List\nitems: [\n"), None);
    }
}
