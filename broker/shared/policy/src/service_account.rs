//! Kubernetes ServiceAccounts, which log in as external users of a reserved provider. Pure.
//!
//! Any pod can get a token for any audience, so a valid token alone grants nothing. An account is
//! admitted only while its [`group`] has a record, and it is in no other group.

/// The name of the provider. It is not a DNS label, so no other provider has it.
pub const PROVIDER: &str = "kubernetes.io";

/// The start of every [`group`].
pub const GROUP_PREFIX: &str = "k8s:serviceaccount/";

/// The group whose only member is this account. Providers cannot assign groups with its prefix.
pub fn group(namespace: &str, name: &str) -> String {
    format!("{GROUP_PREFIX}{namespace}/{name}")
}

/// The prefix of a namespace's usernames and client IDs. Namespace names contain no dot.
pub fn prefix_of(namespace: &str) -> String {
    format!("{namespace}.")
}

/// The namespace and name in the subject of a token.
pub(crate) fn parse(subject: &str) -> Option<(&str, &str)> {
    subject.strip_prefix("system:serviceaccount:")?.split_once(':')
}
