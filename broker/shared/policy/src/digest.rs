//! Record digests. Pure.
//!
//! A digest is SHA-256 over the record's fields, each encoded as tag, length and bytes. Fields with
//! default values are omitted, so adding a field with a default changes no existing digest.

pub use broker_records::{
    BUCKET_COUNT, BucketIndex, Digest, REVISION_DIGITS_SHOWN, Revision, bucket_of,
};
use sha2::{Digest as _, Sha256};

use crate::realm::RealmSettings;
use crate::record::{Client, ClientIdPattern, Group, Record, Role, Settings};
use crate::record::{Quotas, RoleAssignment, Substitution};

/// Computes the digest of a record, which should be normalised.
pub fn digest_of(record: &Record) -> Digest {
    let mut hasher = FieldHasher::new();
    match record {
        Record::Client(client) => hash_client(&mut hasher, client),
        Record::Group(group) => hash_group(&mut hasher, group),
        Record::Role(role) => hash_role(&mut hasher, role),
        Record::Settings(settings) => hash_settings(&mut hasher, settings),
        Record::Other(other) => {
            hasher.text(128, &other.kind);
            hasher.text(129, &other.name);
            hasher.text(130, &other.body);
        }
    }
    hasher.finish()
}

/// Hashes fields in an unambiguous encoding.
struct FieldHasher(Sha256);

impl FieldHasher {
    fn new() -> Self {
        Self(Sha256::new())
    }

    fn field(&mut self, tag: u8, bytes: &[u8]) {
        self.0.update([tag]);
        self.0.update((bytes.len() as u64).to_be_bytes());
        self.0.update(bytes);
    }

    fn text(&mut self, tag: u8, text: &str) {
        if !text.is_empty() {
            self.field(tag, text.as_bytes());
        }
    }

    fn flag(&mut self, tag: u8, is_set: bool) {
        if is_set {
            self.field(tag, &[]);
        }
    }

    fn number(&mut self, tag: u8, number: Option<u64>) {
        if let Some(number) = number {
            self.field(tag, &number.to_be_bytes());
        }
    }

    fn named(&mut self, tag: u8, name: &str, priority: i32) {
        self.field(tag, name.as_bytes());
        self.0.update(priority.to_be_bytes());
    }

    fn roles(&mut self, tag: u8, roles: &[RoleAssignment]) {
        for role in roles {
            self.named(tag, &role.name, role.priority);
        }
    }

    fn finish(self) -> Digest {
        <[u8; 32]>::from(self.0.finalize()).into()
    }
}

// The tags are part of the format: brokers of different versions compare the digests.
fn hash_client(hasher: &mut FieldHasher, client: &Client) {
    hasher.field(1, client.username.as_bytes());
    hasher.text(2, &client.text_name);
    hasher.text(3, &client.text_description);
    hasher.flag(4, client.disabled);
    if let Some(password) = &client.password {
        hasher.text(5, password.as_str());
    }
    hasher.flag(6, client.certificate);
    for pattern in &client.client_ids {
        match pattern {
            ClientIdPattern::Literal(literal) => hasher.field(7, literal.as_bytes()),
            ClientIdPattern::Prefix(prefix) => hasher.field(8, prefix.as_bytes()),
        }
    }
    hasher.roles(9, &client.roles);
    for group in &client.groups {
        hasher.named(10, &group.name, group.priority);
    }
    let Quotas { connections, publishes_per_second, bytes_per_second } = client.quotas;
    hasher.number(11, connections.map(u64::from));
    hasher.number(12, publishes_per_second.map(u64::from));
    hasher.number(13, bytes_per_second);
    if let Some(scram) = &client.scram {
        hasher.text(14, scram.as_str());
    }
    hasher.number(15, client.certificates_since.map(|since| since.get().into()));
    if let Some(key) = &client.pinned_key {
        hasher.field(24, key.as_bytes());
    }
    if let Some(previous) = &client.previous_password {
        hasher.text(25, previous.password.as_str());
        hasher.text(26, previous.scram.as_ref().map_or("", |it| it.as_str()));
        hasher.number(27, Some(previous.since));
        hasher.number(28, Some(previous.until));
    }
}

fn hash_group(hasher: &mut FieldHasher, group: &Group) {
    hasher.field(32, group.name.as_bytes());
    hasher.text(33, &group.text_name);
    hasher.text(34, &group.text_description);
    hasher.roles(35, &group.roles);
}

fn hash_role(hasher: &mut FieldHasher, role: &Role) {
    hasher.field(64, role.name.as_bytes());
    hasher.text(65, &role.text_name);
    hasher.text(66, &role.text_description);
    hasher.flag(67, !role.allow_wildcard_subscriptions);
    for acl in &role.acls {
        let tag = if acl.allow { 68 } else { 69 };
        hasher.field(tag, acl.acl_type.as_str().as_bytes());
        hasher.named(tag, &acl.topic, acl.priority);
        if let Some(conditions) = &acl.conditions {
            hasher.field(74, &serde_json::to_vec(conditions).unwrap_or_default());
        }
    }
    hasher.flag(70, role.substitution == Substitution::Nowhere);
    hasher.flag(71, role.substitution == Substitution::Anywhere);
    hasher.flag(72, role.extends_to_shared);
    hasher.flag(73, role.plus_covers_hash);
    for (tag, kind) in (80..).zip(crate::record::AccessKind::ALL) {
        hasher.flag(tag, role.allows_rest.is_some_and(|rest| rest.allows(kind)));
    }
}

fn hash_settings(hasher: &mut FieldHasher, settings: &Settings) {
    let access = settings.default_access;
    hasher.flag(96, access.publish_client_send);
    hasher.flag(97, !access.publish_client_receive);
    hasher.flag(98, access.subscribe);
    hasher.flag(99, !access.unsubscribe);
    if let Some(group) = &settings.anonymous_group {
        hasher.field(100, group.as_bytes());
    }
    if let Some(group) = &settings.guest_group {
        hasher.field(101, group.as_bytes());
    }
    for (realm, own) in &settings.realms {
        hash_realm(hasher, realm, own);
    }
}

fn hash_realm(hasher: &mut FieldHasher, realm: &str, own: &RealmSettings) {
    let access = own.default_access;
    hasher.field(102, realm.as_bytes());
    hasher.flag(103, access.publish_client_send);
    hasher.flag(104, !access.publish_client_receive);
    hasher.flag(105, access.subscribe);
    hasher.flag(106, !access.unsubscribe);
    if let Some(group) = &own.anonymous_group {
        hasher.field(107, group.as_bytes());
    }
    if let Some(group) = &own.guest_group {
        hasher.field(108, group.as_bytes());
    }
}
