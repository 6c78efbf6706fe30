//! From policies of AWS IoT Core to MqttAcls. Pure.
//!
//! An MqttAcl can't say everything that a policy can. Such an Allow is narrowed or left out, and such
//! a Deny is widened or refused. The [`Report`] names each case. It lists as
//! [`Wider`](operator_mosquitto::Difference::Wider) the limits that no MqttAcl can impose.

mod acls;
mod arn;
mod connect;
mod device;
mod document;
mod pattern;
mod rights;

use std::collections::BTreeMap;

use operator_api::MqttAcl;
use operator_mosquitto::Report;

use acls::Holder;
use document::Policy;

/// Characters of a policy's name that an object's name keeps. The longest name has 63.
const NAME_LENGTH_MAX: usize = 50;
/// The same for a device, whose name gets a number.
const DEVICE_NAME_LENGTH_MAX: usize = 44;

/// A file with one policy, or with the list of devices.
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
    /// The list of devices is wrong.
    #[error("{0}")]
    Devices(String),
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
    let text = broker_config::text::decode(content.to_vec());
    let has_key = |key| text.split(key).skip(1).any(|rest| rest.trim_start().starts_with(':'));
    text.trim_start().starts_with('{')
        && (has_key("\"Statement\"") || has_key("\"policyDocument\""))
}

/// Turns each policy into MqttAcls of `cluster` for a group that is named after the policy. Each
/// device in the list `devices` gets the rights of its policies under its own name.
///
/// # Errors
/// The first file that can't be imported.
pub fn import(
    files: &[PolicyFile<'_>],
    devices: Option<&PolicyFile<'_>>,
    cluster: &str,
) -> Result<Imported, Error> {
    let failed = |file: &PolicyFile<'_>, problem| Error { file: file.name.to_owned(), problem };
    let policies =
        files.iter().map(|file| document::read(file).map_err(|problem| failed(file, problem)));
    let mut policies = policies.collect::<Result<Vec<_>, _>>()?;
    let mut report = Report::default();
    let of_devices = devices.map(|file| {
        device_acls(file, &policies, cluster, &mut report).map_err(|problem| failed(file, problem))
    });
    connect::spell_out_listed(&mut policies, &mut report);
    let (mut all, mut taken) = (Vec::new(), BTreeMap::<String, &str>::new());
    for (file, policy) in files.iter().zip(&policies) {
        let failed = |problem| failed(file, problem);
        let name =
            object_name(&policy.name, NAME_LENGTH_MAX).ok_or_else(|| failed(Problem::Nameless))?;
        if let Some(other) = taken.insert(name.clone(), file.name) {
            return Err(failed(Problem::SameName { name, other: other.to_owned() }));
        }
        let rights = rights::of(policy, &mut report).map_err(failed)?;
        report.carried.push(format!("the policy {:?}, for the group `{name}`", policy.name));
        let holder = Holder { group: name.clone(), name, rights };
        all.extend(acls::build(&[holder], cluster).map_err(failed)?);
    }
    all.extend(of_devices.transpose()?.unwrap_or_default());
    Ok(Imported { acls: all, groups: taken.into_keys().collect(), report })
}

fn device_acls(
    file: &PolicyFile<'_>,
    policies: &[Policy],
    cluster: &str,
    report: &mut Report,
) -> Result<Vec<MqttAcl>, Problem> {
    let (mut holders, mut namesakes) = (Vec::new(), BTreeMap::<String, u32>::new());
    for device in device::read(file)? {
        let policy = device.policy(policies, report)?;
        let rights = rights::of(&policy, report)?;
        // No policy's name has a dot and a number. The number tells `pump_1` from `pump-1`.
        let name = object_name(&policy.name, DEVICE_NAME_LENGTH_MAX).ok_or(Problem::Nameless)?;
        let number = namesakes.entry(name.clone()).or_default();
        *number += 1;
        let (group, name) = (format!("$user:{}", device.name), format!("{name}.{number}"));
        holders.push(Holder { group, name, rights });
    }
    report.carried.push(format!("listed devices, each under its own name: {}", holders.len()));
    acls::build(&holders, cluster)
}

/// The prefix keeps an import from granting anything to a group that exists already.
fn object_name(policy: &str, length_max: usize) -> Option<String> {
    let words = policy.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut name = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    name.truncate(length_max);
    (!name.is_empty()).then(|| format!("aws-{}", name.trim_end_matches('-')))
}
