//! Checks for broken links between pages, and for missing pages that source files reference.

use std::fs;
use std::path::Path;

/// The broken links of a Markdown page. `name` is its path relative to `root`.
pub(crate) fn broken(root: &Path, name: &str, text: &str) -> Vec<String> {
    let page = root.join(name);
    let leads_somewhere = |link: &&str| {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if path.is_empty() { page.clone() } else { page.with_file_name(path) };
        match anchor {
            "" => target.exists(),
            _ => fs::read_to_string(target).is_ok_and(|text| anchors(&text).any(|it| it == anchor)),
        }
    };
    let dead = links(text).filter(|link| !leads_somewhere(link));
    dead.map(|link| format!("{name}: the link {link} is broken")).collect()
}

/// The nonexistent `docs/` pages that a source file references.
pub(crate) fn missing(root: &Path, name: &str, text: &str) -> Vec<String> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && !"/.-".contains(letter));
    let pages = words.filter_map(|word| word.get(word.find("docs/")?..word.rfind(".md")? + 3));
    let missing = pages.filter(|page| !root.join(page).exists());
    missing.map(|page| format!("{name}: {page} does not exist")).collect()
}

/// The lines outside blocks of code.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// The targets of the links that stay in the repository.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let outside_code = prose(text).flat_map(|line| line.split('`').step_by(2));
    let starts = outside_code.flat_map(|part| part.split("](").skip(1));
    starts.filter_map(|rest| Some(rest.split_once(')')?.0)).filter(|link| !link.contains(':'))
}

/// The anchors of the headings, as GitHub generates them, and those of `<a id>` elements.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    let explicit = text.split("<a id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    prose(text)
        .filter(|line| line.starts_with('#'))
        .map(|line| {
            let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
            title.replace(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter), "")
        })
        .chain(explicit.map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_needs_its_page_and_its_heading() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let text = "[a](CONTRIBUTING.md#optional-programs) [`b`](CONTRIBUTING.md#none) [c](none.md)\n\
                    `[d](code)` [e](https://example.com)\n```\n[f](code)\n```";
        assert_eq!(
            broken(&root, "page.md", text),
            ["CONTRIBUTING.md#none", "none.md"]
                .map(|it| format!("page.md: the link {it} is broken"))
        );
        let source = format!("see docs/README.md, or docs/{}.md.", "none");
        assert_eq!(missing(&root, "a.rs", &source).len(), 1);
    }
}
