//! From policies of AWS IoT Core to MqttAcls. Pure.
//!
//! An MqttAcl can't say everything that a policy can. Such an Allow is narrowed or left out, and such
//! a Deny is widened or refused. The [`Report`] names each case. It lists as
//! [`Wider`](operator_mosquitto::Difference::Wider) the limits that no MqttAcl can impose.

mod acls;
mod arn;
mod connect;
mod document;
mod pattern;
mod rights;

use std::collections::BTreeMap;

use operator_api::MqttAcl;
use operator_mosquitto::Report;

/// Characters of a policy's name that an object's name keeps. The longest name has 63.
const NAME_LENGTH_MAX: usize = 50;

/// A file with one policy.
#[derive(Clone, Copy, Debug)]
pub struct PolicyFile<'a> {
    /// Its name. It names the policy too, unless the content does.
    pub name: &'a str,
    /// A policy document, or the output of `aws iot get-policy`; UTF-8 or UTF-16.
    pub content: &'a [u8],
}

/// The result of an import.
#[derive(Debug)]
pub struct Imported {
    /// The objects, without a namespace.
    pub acls: Vec<MqttAcl>,
    /// For each policy, the group whose members have its rights.
    pub groups: Vec<String>,
    /// The differences.
    pub report: Report,
}

/// A file that can't be imported.
#[derive(Debug, thiserror::Error)]
#[error("{file}: {problem}")]
pub struct Error {
    /// Its name.
    pub file: String,
    /// What is wrong, and what to change.
    pub problem: Problem,
}

/// What is wrong with a file.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// It is no policy.
    #[error("{0}: give a policy document, or the output of `aws iot get-policy --output json`")]
    Unreadable(String),
    /// Its language is not the one that AWS IoT Core reads.
    #[error("Version must be \"2012-10-17\", because variables are plain text in any other")]
    Version,
    /// A statement is incomplete, or denies something that can't be denied here.
    #[error("{statement}: {problem}")]
    Statement {
        /// Its number and Sid.
        statement: String,
        /// What to change.
        problem: String,
    },
    /// It needs more rules than an MqttAcl has.
    #[error("it has too many resources for one MqttAcl: split the policy")]
    TooLarge,
    /// Its name has no letter or digit.
    #[error("its name has no letter or digit: rename it")]
    Nameless,
    /// Two policies would share their objects.
    #[error("its objects would be named {name}, like those of {other}: rename one of the two")]
    SameName {
        /// The objects' name.
        name: String,
        /// The other file.
        other: String,
    },
}

/// Whether a file is meant as a policy, however broken it may be otherwise.
#[must_use]
pub fn is_policy(content: &[u8]) -> bool {
    let text = broker_mosquitto::decode(content.to_vec());
    let has_key = |key| text.split(key).skip(1).any(|rest| rest.trim_start().starts_with(':'));
    text.trim_start().starts_with('{')
        && (has_key("\"Statement\"") || has_key("\"policyDocument\""))
}

/// Turns each policy into MqttAcls of `cluster` for a group that is named after the policy.
///
/// # Errors
/// The first file that can't be imported.
pub fn import(files: &[PolicyFile<'_>], cluster: &str) -> Result<Imported, Error> {
    let (mut all, mut report) = (Vec::new(), Report::default());
    let mut taken: BTreeMap<String, &str> = BTreeMap::new();
    for file in files {
        let failed = |problem| Error { file: file.name.to_owned(), problem };
        let policy = document::read(file).map_err(failed)?;
        let name = object_name(&policy.name).ok_or_else(|| failed(Problem::Nameless))?;
        if let Some(other) = taken.insert(name.clone(), file.name) {
            return Err(failed(Problem::SameName { name, other: other.to_owned() }));
        }
        let rights = rights::of(&policy, &mut report).map_err(failed)?;
        all.extend(acls::build(&rights, &name, cluster).map_err(failed)?);
        report.carried.push(format!("the policy {:?}, for the group `{name}`", policy.name));
    }
    Ok(Imported { acls: all, groups: taken.into_keys().collect(), report })
}

/// The prefix keeps an import from granting anything to a group that exists already.
fn object_name(policy: &str) -> Option<String> {
    let words = policy.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut name = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    name.truncate(NAME_LENGTH_MAX);
    (!name.is_empty()).then(|| format!("aws-{}", name.trim_end_matches('-')))
}
