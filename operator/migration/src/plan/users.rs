//! Turns users into MqttUsers, with their passwords in Secrets.

use std::collections::BTreeMap;

use broker_policy::PasswordHash;
use operator_api::{ClusterRef, MqttUser, MqttUserSpec, SecretKeyRef};
use operator_core::policy::{check_client_id, check_username};

use super::Plan;
use crate::Difference::{Different, Translated, Unsupported};
use crate::{Location, is_variable, object_name};

/// Passwords in one Secret. `kubectl apply` copies it into an annotation, which holds 256 KiB.
const PASSWORDS_PER_SECRET: usize = 250;

/// A user's password.
#[derive(Clone)]
pub enum Password {
    /// As text.
    Plain(Vec<u8>),
    /// As a hash, and whether it is fast enough to make guessing easy.
    Hash(PasswordHash, bool),
}

impl Password {
    /// With fewer PBKDF2 iterations, a hash counts as weak.
    pub const ITERATIONS_STRONG: u64 = 10_000;
    /// The report's entry for weak hashes.
    pub const WEAK_ADVICE: &str = "These passwords keep working, but their hash scheme is weak. Give the devices new passwords when you can";
}

/// A user of the source.
#[derive(Clone)]
pub struct User {
    /// The password, or why it cannot be used.
    pub password: Result<Password, String>,
    /// The only client ID that it may use.
    pub client_id: Option<String>,
    /// Its groups.
    pub groups: Vec<String>,
    /// Where it is defined.
    pub at: Location,
}

impl Plan<'_> {
    /// The users by username.
    #[must_use]
    pub const fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// Adds a user, unless it is invalid or its name is taken. Returns whether it was added.
    pub fn add_user(&mut self, username: &str, user: User) -> bool {
        let checked =
            check_username(username).and_then(|()| match (&user.password, &user.client_id) {
                _ if self.users.contains_key(username) => {
                    Err("an earlier user has this name".to_owned())
                }
                (Err(reason), _) => Err(reason.clone()),
                (Ok(Password::Plain(password)), _) if password.is_empty() => {
                    Err("the password is empty".to_owned())
                }
                (Ok(Password::Plain(password)), _)
                    if matches!(password[..], [.., b'\n' | b'\r']) =>
                {
                    Err("the password ends with a line break".to_owned())
                }
                (Ok(Password::Plain(password)), _) if is_variable(password.trim_ascii()) => {
                    Err("the password is a variable: replace it with its value".to_owned())
                }
                (_, Some(id)) if id.contains('*') => {
                    Err("* would be a wildcard in the client ID".to_owned())
                }
                (_, id) => id.as_deref().map_or(Ok(()), check_client_id),
            });
        let item = format!("{} {username}", user.at);
        if let Err(reason) = checked {
            self.has_omitted_users |= !self.users.contains_key(username);
            let text = "These users are omitted. Create MqttUsers for those that you need";
            self.report.entry_for(Unsupported, text, format!("{item}: {reason}"));
            return false;
        }
        match user.password {
            Ok(Password::Hash(_, true)) => {
                self.report.entry_for(Different, Password::WEAK_ADVICE, item)
            }
            _ => self.report.entry_for(Translated, "Users", item),
        }
        self.users.insert(username.to_owned(), user);
        true
    }

    pub(super) fn user_manifests(&mut self) -> Vec<MqttUser> {
        let mut manifests = Vec::new();
        for (username, user) in &self.users {
            let name = object_name(username);
            let secret = format!(
                "{}-passwords-{}",
                self.options.name,
                manifests.len() / PASSWORDS_PER_SECRET
            );
            let reference = Some(SecretKeyRef { name: secret.clone(), key: Some(name.clone()) });
            let mut spec = MqttUserSpec::new(ClusterRef::new(self.options.name));
            let password = spec.authentication.password.get_or_insert_default();
            let value = match &user.password {
                Ok(Password::Plain(text)) => {
                    password.secret_ref = reference;
                    text.clone()
                }
                Ok(Password::Hash(hash, _)) => {
                    password.hash_secret_ref = reference;
                    hash.as_str().into()
                }
                Err(_) => continue,
            };
            self.secrets.entry(secret).or_default().insert(name.clone(), value);
            spec.username = (name != *username).then(|| username.clone());
            spec.client_ids.extend(user.client_id.clone());
            spec.groups.clone_from(&user.groups);
            let mut manifest = MqttUser::new(&name, spec);
            manifest.metadata.namespace = self.options.namespace.map(str::to_owned);
            manifests.push(manifest);
        }
        manifests
    }
}
