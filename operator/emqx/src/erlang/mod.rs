//! Erlang terms, as text in `acl.conf` and in the external format in exported tables.

pub(crate) mod binary;
pub(crate) mod text;

/// Maximum nesting of a term.
const DEPTH_MAX: usize = 32;

/// An Erlang term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Term {
    /// An atom.
    Atom(String),
    /// An integer.
    Integer(i64),
    /// A string or a binary.
    Bytes(Vec<u8>),
    /// A list.
    List(Vec<Term>),
    /// A tuple.
    Tuple(Vec<Term>),
    /// A map.
    Map(Vec<(Term, Term)>),
    /// A term that no import needs, such as a float.
    Other,
}

impl Term {
    /// The text of an atom, a string or a binary.
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Atom(text) => Some(text),
            _ => str::from_utf8(self.bytes()?).ok(),
        }
    }

    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::List(items) if items.is_empty() => Some(&[]),
            _ => None,
        }
    }

    pub(crate) const fn integer(&self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(*number) } else { None }
    }

    /// A tuple's elements; empty for other terms.
    pub(crate) fn tuple(&self) -> &[Self] {
        if let Self::Tuple(elements) = self { elements } else { &[] }
    }

    /// The tag and the value of `{Tag, Value}`.
    pub(crate) fn tagged(&self) -> Option<(&str, &Self)> {
        if let [Self::Atom(tag), value] = self.tuple() { Some((tag, value)) } else { None }
    }

    /// A list's elements; any other term is its own only element.
    pub(crate) fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { std::slice::from_ref(self) }
    }

    /// A map's value.
    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        let Self::Map(entries) = self else { return None };
        entries.iter().find(|(own, _)| own.text() == Some(key)).map(|(_, value)| value)
    }
}
