//! The clients that one of EMQX's ACL rules applies to.

use std::fmt;

use operator_core::policy::{check_client_id, check_pattern};
use operator_migration::Selector;

use crate::erlang::Term;

/// Syntax that the `regex` crate accepts with another meaning than PCRE's.
const OTHER_SYNTAX: [&str; 6] = ["&&", "--", "~~", r"\<", r"\>", r"\v"];
/// Syntax with which EMQX treats each byte above ASCII as a Latin-1 character, and so matches more.
const LATIN_1_SYNTAX: [&str; 4] = [r"\w", r"\s", "[:", "(?"];
/// With this, it may also match less.
const NEGATIONS: [&str; 6] = [r"\W", r"\S", r"\b", r"\B", "[:^", "[^"];
/// An `and` of several `or`s can have exponentially many.
const ALTERNATIVES_MAX: usize = 4_096;

#[derive(Debug, Clone)]
pub(super) enum RuleSubject {
    All,
    Username(String),
    UsernameMatches(String),
    ClientId(String),
    ClientIdMatches(String),
    /// EMQX 6 runs with this security profile.
    Profile(String),
    And(Vec<RuleSubject>),
    Or(Vec<RuleSubject>),
    /// A condition that no MqttAcl can test, such as an address, in words.
    Unknown(String),
}

/// Conditions that must all hold.
#[derive(Debug, Clone, Default)]
pub(super) struct Alternative {
    pub(super) username: Option<String>,
    pub(super) selector: Selector,
    /// Whether it has further conditions that an MqttAcl cannot test.
    pub(super) is_partial: bool,
}

/// `{re, PATTERN}` for names of the kind that `exact` and `matching` build.
fn from_pattern(
    term: &Term,
    exact: fn(String) -> RuleSubject,
    matching: fn(String) -> RuleSubject,
) -> Option<RuleSubject> {
    let text = term.tagged().filter(|(tag, _)| *tag == "re")?.1.text()?;
    let name = text.strip_prefix('^').and_then(|it| it.strip_suffix('$'));
    if let Some(name) =
        name.filter(|it| it.chars().all(|it| it.is_alphanumeric() || "-_".contains(it)))
    {
        return Some(exact(name.to_owned()));
    }
    let has = |syntax: &[&str]| syntax.iter().any(|it| text.contains(it));
    let unknown = |what: String| RuleSubject::Unknown(what);
    let is_latin_1 = has(&LATIN_1_SYNTAX) || has(&NEGATIONS[..4]);
    Some(
        if !text.is_ascii()
            || has(&OTHER_SYNTAX)
            || check_pattern(text).is_err()
            || is_latin_1 && has(&NEGATIONS)
        {
            unknown(format!("a name that matches {text}"))
        } else if is_latin_1 {
            let others = vec![
                matching(r"[^\x00-\x7f]".to_owned()),
                unknown("matches as Latin-1".to_owned()),
            ];
            RuleSubject::Or(vec![matching(text.to_owned()), RuleSubject::And(others)])
        } else {
            matching(text.to_owned())
        },
    )
}

impl RuleSubject {
    /// With `has_any_name`, `{user, all}` and `{client, all}` match every client, as in EMQX 4.
    pub(super) fn from_term(term: &Term, has_any_name: bool) -> Self {
        let all =
            |term: &Term| term.items().iter().map(|it| Self::from_term(it, has_any_name)).collect();
        let named = |name: &Term, exact: fn(String) -> Self, matching| {
            name.text()
                .map(|it| exact(it.to_owned()))
                .or_else(|| from_pattern(name, exact, matching))
        };
        let known = match term.tagged() {
            None => (term.text() == Some("all")).then_some(Self::All),
            Some(("user" | "client", Term::Atom(name))) if has_any_name && name == "all" => {
                Some(Self::All)
            }
            Some(("user" | "username", name)) => named(name, Self::Username, Self::UsernameMatches),
            Some(("client" | "clientid", id)) => named(id, Self::ClientId, Self::ClientIdMatches),
            Some(("security_profile", name)) => name.text().map(|it| Self::Profile(it.to_owned())),
            Some(("and", parts)) => Some(Self::And(all(parts))),
            Some(("or", parts)) => Some(Self::Or(all(parts))),
            Some((tag, value)) => {
                Some(Self::Unknown(format!("{tag} {}", value.text().unwrap_or("…"))))
            }
        };
        known.unwrap_or_else(|| Self::Unknown("an unknown condition".to_owned()))
    }

    /// The ways to match it, under EMQX's security `profile` if that is known.
    pub(super) fn alternatives(&self, profile: Option<&str>) -> Vec<Alternative> {
        let (mut one, partial) =
            (Alternative::default(), Alternative { is_partial: true, ..Alternative::default() });
        match self {
            Self::All => {}
            Self::Username(name) => one.username = Some(name.clone()),
            Self::UsernameMatches(pattern) => one.selector.username_pattern = Some(pattern.clone()),
            Self::ClientId(id) if !id.contains('*') && check_client_id(id).is_ok() => {
                one.selector.client_id = Some(id.clone())
            }
            Self::ClientId(id) => match exactly(id) {
                Some(pattern) => one.selector.client_id_pattern = Some(pattern),
                None => one = partial,
            },
            Self::ClientIdMatches(pattern) => {
                one.selector.client_id_pattern = Some(pattern.clone())
            }
            Self::Profile(name) if profile == Some(name) => {}
            Self::Profile(_) if profile.is_some() => return Vec::new(),
            Self::Profile(_) | Self::Unknown(_) => one = partial,
            Self::Or(parts) => {
                return parts.iter().flat_map(|it| it.alternatives(profile)).collect();
            }
            Self::And(parts) => {
                let product = |all: Vec<Alternative>, part: &Self| {
                    let own = part.alternatives(profile);
                    let pairs =
                        all.iter().flat_map(|first| own.iter().filter_map(|it| first.and(it)));
                    (all.len() * own.len() <= ALTERNATIVES_MAX).then(|| pairs.collect())
                };
                return parts.iter().try_fold(vec![one], product).unwrap_or(vec![partial]);
            }
        }
        vec![one]
    }

    /// Whether it tests the username.
    pub(super) fn has_username(&self) -> bool {
        match self {
            Self::Username(_) | Self::UsernameMatches(_) => true,
            Self::And(parts) | Self::Or(parts) => parts.iter().any(Self::has_username),
            _ => false,
        }
    }
}

/// A pattern that matches only this name; `None` if an MqttAcl cannot hold it.
pub(super) fn exactly(name: &str) -> Option<String> {
    Some(format!("^{}$", regex::escape(name))).filter(|it| check_pattern(it).is_ok())
}

impl Alternative {
    /// `None` if no client meets both.
    fn and(&self, other: &Self) -> Option<Self> {
        let mut both = Self { is_partial: self.is_partial || other.is_partial, ..self.clone() };
        let Selector { client_id, client_id_pattern, username_pattern } = &mut both.selector;
        for (own, more, is_exact) in [
            (&mut both.username, &other.username, true),
            (client_id, &other.selector.client_id, true),
            (client_id_pattern, &other.selector.client_id_pattern, false),
            (username_pattern, &other.selector.username_pattern, false),
        ] {
            match more.as_ref().is_some_and(|it| own.get_or_insert_with(|| it.clone()) != it) {
                true if is_exact => return None,
                differs => both.is_partial |= differs,
            }
        }
        Some(both)
    }
}

impl fmt::Display for RuleSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let join =
            |parts: &[Self], word| Vec::from_iter(parts.iter().map(Self::to_string)).join(word);
        match self {
            Self::All => f.write_str("all"),
            Self::Username(name) | Self::UsernameMatches(name) => write!(f, "username {name}"),
            Self::ClientId(id) | Self::ClientIdMatches(id) => write!(f, "client ID {id}"),
            Self::Profile(name) => write!(f, "security_profile {name}"),
            Self::And(parts) => write!(f, "({})", join(parts, " and ")),
            Self::Or(parts) => write!(f, "({})", join(parts, " or ")),
            Self::Unknown(text) => f.write_str(text),
        }
    }
}
