//! Derives Kubernetes object names from another broker's names.

use broker_policy::Digest;
use data_encoding::HEXLOWER;

/// Longest result. A name may have 63 characters, and the parts of an MqttAcl add four.
const NAME_MAX: usize = 59;
/// Hex digits that tell altered names apart.
const DIGITS: usize = 10;

/// Returns the text if it is a valid name. Otherwise returns its letters and digits plus a digest,
/// so that a name is independent of other names and stable across imports.
#[must_use]
pub fn object_name(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let words: Vec<&str> =
        lower.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let mut name = words.join("-");
    let looks_altered = words.last().is_some_and(|last| {
        last.strip_prefix('x').is_some_and(|digits| {
            digits.len() == DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        })
    });
    if name == text && name.len() <= NAME_MAX && !looks_altered {
        return name;
    }
    name.truncate(NAME_MAX - DIGITS - 2);
    let digest = Digest::of(text.as_bytes());
    let digits = HEXLOWER.encode(&digest.as_bytes()[..DIGITS / 2]);
    format!("{}-x{digits}", name.trim_end_matches('-')).trim_start_matches('-').to_owned()
}
