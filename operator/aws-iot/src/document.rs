//! Parses a policy document. Unknown and duplicate keys are rejected: either could hide a Deny.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer, StrDeserializer};
use serde::de::{self, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use crate::arn::matches_glob;
use crate::{PolicyFile, Problem};

/// The only policy language version that AWS IoT Core accepts.
const VERSION: &str = "2012-10-17";

/// A policy with its name.
pub(crate) struct Policy {
    pub(crate) name: String,
    pub(crate) statements: Vec<Statement>,
}

/// The output of `aws iot get-policy`, which embeds the document as a string.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Envelope {
    policy_name: Option<String>,
    policy_document: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Document {
    version: Option<String>,
    #[serde(rename = "Id")]
    _id: Option<IgnoredAny>,
    statement: List<Statement>,
}

/// Whether a statement allows or denies.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
pub(crate) enum Effect {
    Allow,
    Deny,
}

/// One statement. It has one of each pair of fields.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct Statement {
    sid: Option<String>,
    /// Its number and Sid, for messages.
    #[serde(skip)]
    pub(crate) label: String,
    pub(crate) effect: Effect,
    action: Option<List<String>>,
    not_action: Option<List<String>>,
    resource: Option<List<String>>,
    not_resource: Option<List<String>>,
    #[serde(default, deserialize_with = "condition")]
    pub(crate) condition: Map<String, Value>,
}

/// The requirement in a statement's Condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Nothing,
    /// Only that the certificate is attached to the thing.
    Attached,
    Other,
}

impl Statement {
    /// Whether the statement applies to an action, such as `iot:Publish`. Case-insensitive.
    pub(crate) fn covers_action(&self, action: &str) -> bool {
        let action = action.to_ascii_lowercase();
        let names = |list: &List<String>| {
            list.0.iter().any(|named| matches_glob(&named.to_ascii_lowercase(), &action))
        };
        self.action.as_ref().is_some_and(names)
            || self.not_action.as_ref().is_some_and(|excepted| !names(excepted))
    }

    /// The actions that it lists.
    pub(crate) fn actions(&self) -> &[String] {
        self.action.as_ref().map_or(&[], |list| &list.0)
    }

    /// The resources that it lists; `None` if it lists exceptions.
    pub(crate) fn resources(&self) -> Option<&[String]> {
        self.resource.as_ref().map(|list| &*list.0)
    }

    /// Replaces each listed resource with zero or more resources.
    pub(crate) fn replace_resources(&mut self, with: impl FnMut(String) -> Vec<String>) {
        if let Some(List(resources)) = &mut self.resource {
            *resources = std::mem::take(resources).into_iter().flat_map(with).collect();
        }
    }

    pub(crate) fn condition(&self) -> Condition {
        let is_true = |value: &Value| match value.as_array().map(Vec::as_slice) {
            Some([only]) => *only == "true" || *only == true,
            _ => *value == "true" || *value == true,
        };
        let flags = self.condition.get("Bool").and_then(Value::as_object);
        let only = flags.filter(|flags| flags.len() == 1 && self.condition.len() == 1);
        match only.and_then(|flags| flags.get("iot:Connection.Thing.IsAttached")) {
            Some(value) if is_true(value) => Condition::Attached,
            _ if self.condition.is_empty() => Condition::Nothing,
            _ => Condition::Other,
        }
    }

    /// A problem with this statement.
    pub(crate) fn problem(&self, problem: impl Into<String>) -> Problem {
        Problem::Statement { statement: self.label.clone(), problem: problem.into() }
    }

    fn validate(&self) -> Result<(), Problem> {
        for (key, one, other) in [
            ("Action", &self.action, &self.not_action),
            ("Resource", &self.resource, &self.not_resource),
        ] {
            if one.as_ref().xor(other.as_ref()).is_none_or(|list| list.0.is_empty()) {
                let problem = format!("specify either {key} or Not{key}, with at least one value");
                return Err(self.problem(problem));
            }
        }
        Ok(())
    }
}

/// The policy in a file.
pub(crate) fn parse_policy(file: &PolicyFile<'_>) -> Result<Policy, Problem> {
    let text = broker_config::text_decoding::decode(file.content.to_vec());
    let unreadable = |error: serde_json::Error| Problem::Unreadable(error.to_string());
    if !text.trim_start().starts_with('{') {
        return Err(Problem::Unreadable("not a JSON object".to_owned()));
    }
    let envelope: Envelope = serde_json::from_str(&text).map_err(unreadable)?;
    let text = envelope.policy_document.unwrap_or(text);
    let document: Document = serde_json::from_str(&text).map_err(unreadable)?;
    if document.version.map_or_else(|| text.contains("${"), |version| version != VERSION) {
        return Err(Problem::Version);
    }
    let mut statements = document.statement.0;
    for (number, statement) in (1..).zip(&mut statements) {
        let sid = statement.sid.as_ref().map(|sid| format!(" {sid:?}")).unwrap_or_default();
        statement.label = format!("statement {number}{sid}");
        statement.validate()?;
    }
    let base = file.name.rsplit('/').next().unwrap_or(file.name);
    let stem = base.rsplit_once('.').map_or(base, |(stem, _)| stem);
    Ok(Policy { name: envelope.policy_name.unwrap_or_else(|| stem.to_owned()), statements })
}

/// A repeated operator or variable would replace an earlier test, and so widen an Allow.
fn condition<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Map<String, Value>, D::Error> {
    let Unique(operators) = Unique::<Unique<Value>>::deserialize(deserializer)?;
    Ok(operators.into_iter().map(|(name, Unique(tests))| (name, Value::from_iter(tests))).collect())
}

/// An object without repeated keys.
struct Unique<T>(BTreeMap<String, T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Unique<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(BTreeMap::new()))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for Unique<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = map.next_entry::<String, T>()? {
            if self.0.insert(key.clone(), value).is_some() {
                return Err(de::Error::custom(format!("duplicate key `{key}` in Condition")));
            }
        }
        Ok(self)
    }
}

/// One value, or a list of them. An untagged enum would lose the place and the cause of an error.
#[derive(Clone)]
struct List<T>(Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ListVisitor(PhantomData)).map(Self)
    }
}

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("one value or a list")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Vec<T>, E> {
        T::deserialize(StrDeserializer::<E>::new(text)).map(|one| vec![one])
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Vec<T>, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map)).map(|one| vec![one])
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Vec<T>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items))
    }
}
