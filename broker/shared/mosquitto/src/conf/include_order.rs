//! The order in which `include_dir` reads files. Pure.

use std::cmp::Ordering;

const SUFFIX: &str = ".conf";

/// Selects the `.conf` files and sorts them like Mosquitto, alphabetically with upper case first:
/// `00.conf`, `A.conf`, `a.conf`, `B.conf`.
pub fn include_order(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| name.len() > SUFFIX.len() && name.ends_with(SUFFIX));
    names.sort_by(|a, b| compare(a.as_bytes(), b.as_bytes()));
    names
}

fn compare(a: &[u8], b: &[u8]) -> Ordering {
    for (a, b) in a.iter().zip(b) {
        let by_letter = a.to_ascii_uppercase().cmp(&b.to_ascii_uppercase());
        match by_letter.then(a.cmp(b)) {
            Ordering::Equal => {}
            other => return other,
        }
    }
    a.len().cmp(&b.len())
}
