//! Converts client records to MqttUsers, and Secrets with their password hashes.

use broker_policy::{Client, ClientIdPattern, Policy};
use operator_api::user::{Authentication, PasswordAuthentication, Quotas, X509Authentication};
use operator_api::{ClusterRef, MqttUser, MqttUserSpec, SecretKeyRef};
use operator_core::policy::{check_client_id, check_group, check_username};

use super::cluster::ANONYMOUS_GROUP;
use crate::Difference::{Gap, Note};
use crate::{Manifests, Report};
use operator_migration::object_name;

/// Hashes in one Secret. `kubectl apply` copies it into an annotation, which holds 256 KiB.
const HASHES_PER_SECRET: usize = 250;
/// Maximum number of groups per MqttUser.
const GROUPS_MAX: usize = 64;
/// Longest common name of a certificate, in characters.
const COMMON_NAME_MAX: usize = 64;

/// `has_certificates`: users without a password authenticated by certificate.
pub(super) fn import_users(
    manifests: &mut Manifests,
    policy: &Policy,
    has_certificates: bool,
    report: &mut Report,
) {
    for client in crate::roles::sorted_clients(policy) {
        let username = &client.username;
        if let Err(reason) = validate_client(client) {
            report.entry_for(Gap, "These users are omitted", format!("{username}: {reason}"));
            continue;
        }
        let name = object_name(username);
        if name != *username {
            let text = "These usernames are unchanged, but their MqttUsers have different names";
            report.entry_for(Note, text, format!("{username} is {name}"));
        }
        let groups = client.groups.iter().map(|group| group.name.clone());
        let groups = groups.filter(|group| check_group(group).is_ok() && group != ANONYMOUS_GROUP);
        let mut spec = MqttUserSpec::new(ClusterRef::new(manifests.name()));
        spec.username = (name != *username).then(|| username.clone());
        spec.authentication = authentication(manifests, client, &name, has_certificates, report);
        spec.client_ids = client.client_ids.iter().map(ToString::to_string).collect();
        spec.groups = groups.take(GROUPS_MAX).collect();
        spec.quotas = Quotas {
            connections: client.quotas.connections,
            publishes_per_second: client.quotas.publishes_per_second,
            bytes_per_second: client.quotas.bytes_per_second.map(|bytes| bytes.to_string()),
        };
        spec.suspended = client.disabled;
        let mut user = MqttUser::new(&name, spec);
        user.metadata.namespace.clone_from(&manifests.cluster.metadata.namespace);
        manifests.users.push(user);
    }
}

fn validate_client(client: &Client) -> Result<(), String> {
    check_username(&client.username)?;
    client.client_ids.iter().try_for_each(|id| match id {
        ClientIdPattern::Literal(id) if id.contains('*') => {
            Err(format!("in client ID {id:?}, * would be a wildcard"))
        }
        id => check_client_id(&id.to_string()),
    })
}

fn authentication(
    manifests: &mut Manifests,
    client: &Client,
    name: &str,
    has_certificates: bool,
    report: &mut Report,
) -> Authentication {
    let username = &client.username;
    if client.scram.is_some() {
        report.entry_for(Gap, "SCRAM credentials are not imported", username);
    }
    let Some(hash) = &client.password else {
        if has_certificates && username.chars().count() <= COMMON_NAME_MAX {
            return Authentication { password: None, x509: Some(X509Authentication::default()) };
        }
        let text =
            "No file has a password for these users. Each gets a new one in its Secret NAME-mqtt";
        report.entry_for(Gap, text, username);
        return Authentication::default();
    };
    if has_certificates {
        let text = "A user has a password or a certificate, not both. These keep their passwords";
        report.entry_for(Note, text, username);
    }
    let secret =
        format!("{}-passwords-{}", manifests.name(), manifests.users.len() / HASHES_PER_SECRET);
    manifests
        .secrets
        .entry(secret.clone())
        .or_default()
        .insert(name.to_owned(), hash.as_str().into());
    let hash_secret_ref = Some(SecretKeyRef { name: secret, key: Some(name.to_owned()) });
    let password = PasswordAuthentication { hash_secret_ref, ..PasswordAuthentication::default() };
    Authentication { password: Some(password), x509: None }
}
