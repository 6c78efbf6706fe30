//! Distinguished names. Spec: RFC 4514. Pure.

/// A distinguished name as its parts, such as `cn=Pumps, North`, without escapes.
pub(super) struct Dn(Vec<(String, String)>);

impl Dn {
    pub(super) fn parse(text: &str) -> Self {
        let mut is_escaped = false;
        let parts = text.split(|c| {
            let separates = c == ',' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            separates
        });
        let parts = parts.filter_map(|part| part.split_once('='));
        Self(parts.map(|(name, value)| (name.trim().to_lowercase(), unescape(value))).collect())
    }

    /// The value of the first part.
    pub(super) fn common_name(&self) -> Option<String> {
        self.0.first().map(|(_, value)| value.clone())
    }

    pub(super) fn is_within(&self, base: &Self) -> bool {
        let mut pairs = self.0.iter().rev().zip(base.0.iter().rev());
        self.0.len() >= base.0.len()
            && pairs
                .all(|(a, b)| a.0 == b.0 && a.1.trim().to_lowercase() == b.1.trim().to_lowercase())
    }

    /// The name without its leading containers: `dc=example,dc=org` or `o=Example`.
    pub(super) fn domain(&self) -> Option<String> {
        let start = self.0.iter().position(|(name, _)| name == "dc" || name == "o")?;
        let parts = self.0[start..].iter();
        let parts = parts.map(|(name, value)| format!("{name}={}", ldap3::dn_escape(value.trim())));
        Some(parts.collect::<Vec<_>>().join(","))
    }
}

/// OpenLDAP writes a comma as `\2C`, and Active Directory as `\,`.
fn unescape(value: &str) -> String {
    let digit = |byte: u8| char::from(byte).to_digit(16).unwrap_or(0) as u8;
    let (mut rest, mut bytes) = (value.as_bytes(), Vec::new());
    loop {
        let (byte, length) = match *rest {
            [b'\\', a, b, ..] if a.is_ascii_hexdigit() && b.is_ascii_hexdigit() => {
                (digit(a) * 16 + digit(b), 3)
            }
            [b'\\', byte, ..] => (byte, 2),
            [byte, ..] => (byte, 1),
            [] => return String::from_utf8_lossy(&bytes).into_owned(),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_of_escaping_give_the_same_name() {
        for text in [r"CN=Süd\, a\\,OU=G,DC=org", r"cn=S\C3\BCd\2C a\5C, ou=g, dc=org"] {
            let dn = Dn::parse(text);
            assert_eq!(dn.common_name().unwrap(), r"Süd, a\");
            assert_eq!(dn.domain().unwrap(), "dc=org");
            assert!(dn.is_within(&Dn::parse("ou=g,dc=ORG")));
        }
    }

    #[test]
    fn an_escaped_comma_does_not_move_a_group_into_a_subtree() {
        for text in [r"cn=a\,ou=g,dc=org", "dc=org", ""] {
            assert!(!Dn::parse(text).is_within(&Dn::parse("ou=g,dc=org")), "{text}");
        }
    }
}
