//! Name validation, broker ordinals and spelling suggestions. Pure.

/// Placeholder for the broker's ordinal in peer TLS paths.
pub const ORDINAL_PLACEHOLDER: &str = "{ordinal}";

/// Maximum length of a DNS label. Source: RFC 1123 section 2.1.
pub(crate) const NAME_LENGTH_MAX: usize = 63;

/// Returns the number after the last `-` of a broker name: 2 for `fleet-2`.
///
/// `None` when there is none, or when it is written with a leading zero or sign.
pub fn ordinal_of(broker_name: &str) -> Option<u32> {
    let (_, digits) = broker_name.rsplit_once('-')?;
    let ordinal: u32 = digits.parse().ok()?;
    (ordinal.to_string() == digits).then_some(ordinal)
}

/// Whether `name` is a DNS label: lower-case letters, digits and inner `-`, 1 to 63 of them.
pub(crate) fn is_dns_label(name: &str) -> bool {
    (1..=NAME_LENGTH_MAX).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-')
}

/// Whether `id` is a valid cluster ID: 1 to 63 ASCII letters and digits, so that it lower-cases to
/// a DNS label.
pub(crate) fn is_cluster_id(id: &str) -> bool {
    (1..=NAME_LENGTH_MAX).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_alphanumeric())
}

/// Returns the word in `valid` closest to `written`, if the edit distance is within half its
/// length.
pub fn nearest<'a>(written: &str, valid: &[&'a str]) -> Option<&'a str> {
    valid
        .iter()
        .map(|candidate| (edit_distance(written, candidate), *candidate))
        .filter(|(distance, candidate)| *distance <= candidate.len().max(2) / 2)
        .min()
        .map(|(_, candidate)| candidate)
}

/// The Levenshtein distance between `a` and `b`.
fn edit_distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, to) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(from != *to);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinal_is_the_number_after_the_last_dash() {
        assert_eq!(ordinal_of("fleet-0"), Some(0));
        assert_eq!(ordinal_of("north-fleet-12"), Some(12));
        for bad in ["fleet", "fleet-", "fleet-01", "fleet-+1", "fleet-x", "-", ""] {
            assert_eq!(ordinal_of(bad), None, "{bad}");
        }
    }

    #[test]
    fn nearest_word_is_the_one_with_fewest_edits() {
        assert_eq!(nearest("listner", &["listen", "limits", "listener"]), Some("listener"));
        assert_eq!(nearest("zzzzzzzz", &["listen", "limits"]), None);
    }

    #[test]
    fn labels_and_cluster_ids_are_bounded_words() {
        assert!(is_dns_label("tls") && is_dns_label("a-1"));
        assert!(
            !is_dns_label("") && !is_dns_label("-a") && !is_dns_label("a-") && !is_dns_label("A")
        );
        assert!(!is_dns_label(&"a".repeat(64)));
        assert!(is_cluster_id("01KABC") && !is_cluster_id("") && !is_cluster_id("a.b"));
    }
}
