//! Converts AWS IoT Core policies to MqttAcls. Pure.
//!
//! Where an MqttAcl cannot express a statement, an Allow is narrowed or omitted, and a Deny is
//! widened or rejected. The [`Report`] lists each case. Restrictions that no MqttAcl can enforce
//! are reported as [`Wider`](operator_migration::Difference::Wider).

mod acls;
mod arn;
mod connect;
mod device;
mod document;
mod pattern;
mod permissions;

use std::collections::BTreeMap;

use operator_api::MqttAcl;
use operator_migration::Report;

use acls::Grantee;
use document::Policy;

/// How much of a policy name is kept in an object name, which is limited to 63 characters.
const NAME_LENGTH_MAX: usize = 50;
/// The same for a device, whose name gets a number.
const DEVICE_NAME_LENGTH_MAX: usize = 44;

/// A file with one policy, or with the list of devices.
#[derive(Clone, Copy, Debug)]
pub struct PolicyFile<'a> {
    /// The file name. Also the policy name, unless the content specifies one.
    pub name: &'a str,
    /// A policy document, or the output of `aws iot get-policy`; UTF-8 or UTF-16.
    pub content: &'a [u8],
}

/// The result of an import.
#[derive(Debug)]
pub struct Imported {
    /// The objects, without a namespace.
    pub acls: Vec<MqttAcl>,
    /// For each policy, the group that is granted its permissions.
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
    /// The file is not a policy.
    #[error("{0}: provide a policy document, or the output of `aws iot get-policy --output json`")]
    Unreadable(String),
    /// The policy language version is not the one that AWS IoT Core uses.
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
    /// The policy exceeds an MqttAcl's rule limit.
    #[error("it has too many resources for one MqttAcl: split the policy")]
    TooLarge,
    /// Its name has no letter or digit.
    #[error("its name has no letter or digit: rename it")]
    Nameless,
    /// The device list is invalid.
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

/// Whether a file looks like a policy, even a malformed one.
#[must_use]
pub fn is_policy(content: &[u8]) -> bool {
    let text = broker_config::text_decoding::decode(content.to_vec());
    let has_key = |key| text.split(key).skip(1).any(|rest| rest.trim_start().starts_with(':'));
    text.trim_start().starts_with('{')
        && (has_key("\"Statement\"") || has_key("\"policyDocument\""))
}

/// Converts each policy to MqttAcls of `cluster` for a group named after the policy. Each device in
/// `devices` is granted the permissions of its policies under its own name.
///
/// # Errors
/// The first file that can't be imported.
pub fn import(
    files: &[PolicyFile<'_>],
    devices: Option<&PolicyFile<'_>>,
    cluster: &str,
) -> Result<Imported, Error> {
    let failed = |file: &PolicyFile<'_>, problem| Error { file: file.name.to_owned(), problem };
    let policies = files
        .iter()
        .map(|file| document::parse_policy(file).map_err(|problem| failed(file, problem)));
    let mut policies = policies.collect::<Result<Vec<_>, _>>()?;
    let mut report = Report::default();
    let of_devices = devices.map(|file| {
        device_acls(file, &policies, cluster, &mut report).map_err(|problem| failed(file, problem))
    });
    connect::expand_client_ids(&mut policies, &mut report);
    let (mut all, mut taken) = (Vec::new(), BTreeMap::<String, &str>::new());
    for (file, policy) in files.iter().zip(&policies) {
        let failed = |problem| failed(file, problem);
        let name =
            object_name(&policy.name, NAME_LENGTH_MAX).ok_or_else(|| failed(Problem::Nameless))?;
        if let Some(other) = taken.insert(name.clone(), file.name) {
            return Err(failed(Problem::SameName { name, other: other.to_owned() }));
        }
        let permissions = permissions::translate(policy, &mut report).map_err(failed)?;
        report.imported.push(format!("the policy {:?}, for the group `{name}`", policy.name));
        let holder = Grantee { group: name.clone(), name, permissions };
        all.extend(acls::build_acls(&[holder], cluster).map_err(failed)?);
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
    for device in device::parse_devices(file)? {
        let policy = device.combined_policy(policies, report)?;
        let permissions = permissions::translate(&policy, report)?;
        // No policy name has a dot and a number. The number separates `pump_1` from `pump-1`.
        let name = object_name(&policy.name, DEVICE_NAME_LENGTH_MAX).ok_or(Problem::Nameless)?;
        let number = namesakes.entry(name.clone()).or_default();
        *number += 1;
        let (group, name) = (format!("$user:{}", device.name), format!("{name}.{number}"));
        holders.push(Grantee { group, name, permissions });
    }
    report.imported.push(format!("listed devices, each under its own name: {}", holders.len()));
    acls::build_acls(&holders, cluster)
}

/// The prefix keeps an import from granting anything to a group that exists already.
fn object_name(policy: &str, length_max: usize) -> Option<String> {
    let words = policy.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut name = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    name.truncate(length_max);
    (!name.is_empty()).then(|| format!("aws-{}", name.trim_end_matches('-')))
}
