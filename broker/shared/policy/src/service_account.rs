//! Kubernetes ServiceAccounts, which log in as external users of a reserved provider. Pure.
//!
//! Any pod can get a token for any audience, so a valid token alone grants nothing. An account is
//! admitted only while its [`group`] has a record, and it is in no other group.

/// The name of the provider. It is not a DNS label, so no other provider has it.
pub const PROVIDER: &str = "kubernetes.io";

/// The start of every [`group`].
pub const GROUP_PREFIX: &str = "k8s:serviceaccount/";

const SUBJECT_PREFIX: &str = "system:serviceaccount:";

/// The group whose only member is this account. Providers cannot assign groups with its prefix.
pub fn group(namespace: &str, name: &str) -> String {
    format!("{GROUP_PREFIX}{namespace}/{name}")
}

/// The namespace and name of the account in a [`group`].
pub fn account_of_group(group: &str) -> Option<(&str, &str)> {
    group.strip_prefix(GROUP_PREFIX)?.split_once('/')
}

/// The username of the account in a [`group`].
pub fn username_of_group(group: &str) -> Option<String> {
    account_of_group(group).map(|(namespace, name)| format!("{SUBJECT_PREFIX}{namespace}:{name}"))
}

/// The namespace and name in the subject of a token.
pub(crate) fn parse(subject: &str) -> Option<(&str, &str)> {
    subject.strip_prefix(SUBJECT_PREFIX)?.split_once(':')
}
